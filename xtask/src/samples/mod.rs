//! `cargo xtask samples`: stores what a release offers, so that the tests can hold later versions to it.
//!
//! `docs/reference/compatibility.md` lists the samples. They come from the release's programs and from its
//! commit, so an earlier release can be sampled too.
//!
//! Invariant: no sample is ever replaced, because users have what the release made.

pub(crate) mod commands;
mod data;
mod programs;
mod session;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use self::programs::Programs;
use crate::cargo::{Profile, build_programs, in_target, workspace};
use crate::console::say;
use crate::files::{create, read, remove, write};
use crate::process::execute;
use crate::{pages, tools};

/// Which release to sample.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  cargo xtask samples                                      # the version of the last commit
  cargo xtask samples --programs old/bin --commit 5db3938  # an earlier release")]
pub(crate) struct SamplesArgs {
    /// The directory with the release's programs [default: builds them]
    #[arg(long, value_name = "DIR")]
    programs: Option<PathBuf>,
    /// The release's commit
    #[arg(long, default_value = "HEAD")]
    commit: String,
}

/// Stores all samples of a release. They are made in the target directory, and copied when all exist.
///
/// # Errors
///
/// When the release has samples already, the programs are not of the commit, or one of them fails.
pub(crate) fn run(args: &SamplesArgs) -> Result<()> {
    let directory = args.programs.clone().map_or_else(|| build_programs(Profile::Release), Ok)?;
    let programs = Programs::new(&directory)?;
    let (version, work) = (&programs.version, in_target("samples")?);
    let known = workspace().join("proto/released").join(version);
    ensure!(!known.exists(), "{} exists: samples are never made again", known.display());
    remove(&work)?;
    let (source, made) = (work.join("source"), work.join("made"));
    unpack(&args.commit, &source)?;
    ensure!(
        read(source.join("Cargo.toml"))?.contains(&format!("\nversion = \"{version}\"")),
        "the programs have version {version}, but {} has another: name their commit with --commit",
        args.commit
    );
    let [proto, cli, node, web] = ["proto", "cli/tests", "orchestrator/server/tests", "web"]
        .map(|it| made.join(it).join("released").join(version));
    say(format!("sampling release {version}: protocols, configuration and commands"));
    write(
        &proto.join("descriptors.binpb"),
        fs::read(source.join("proto/src/generated/descriptors.bin"))?,
    )?;
    write(&node.join("node.toml"), every_key(&read(source.join("deploy/node.toml"))?))?;
    commands::sample(&programs, &cli)?;
    say("the exports for browsers");
    exports(&source, &web)?;
    say("a peer's session");
    session::sample(&programs, &work.join("session"), &proto, &web)?;
    say("data directories, and what the command line says about them");
    let format = Path::new("cli/tests/formats").join(programs.format.to_string());
    let sets =
        if workspace().join(&format).exists() { work.join("known") } else { made.join(format) };
    data::sample(&programs, &work.join("nodes"), &sets, &cli.join("json"))?;
    execute(Command::new("cp").arg("-rn").arg(made.join(".")).arg(workspace()))?;
    say("done: `git status` shows the new files, and the tests use them from now on");
    remove(&work)
}

fn unpack(commit: &str, into: &Path) -> Result<()> {
    let archive = into.join("source.tar");
    create(into)?;
    let mut git = Command::new("git");
    execute(git.current_dir(workspace()).args(["archive", "--output"]).arg(&archive).arg(commit))?;
    execute(Command::new("tar").arg("-xf").arg(&archive).current_dir(into))
}

/// Turns the keys that the sample configuration shows in comments into real ones.
fn every_key(sample: &str) -> String {
    let is_word = |it: &str| it.bytes().all(|it| it.is_ascii_lowercase() || it == b'_');
    let is_header = |line: &str| {
        line.starts_with('[')
            && line.split('#').next().is_some_and(|it| it.trim_end().ends_with(']'))
    };
    let lines = |paragraph| str::lines(paragraph).map(|line| line.trim_start_matches("# "));
    // A section ends with its paragraph, so the keys of the other paragraphs must come first.
    let mut paragraphs: Vec<_> = sample.split("\n\n").collect();
    paragraphs.sort_by_key(|paragraph| lines(paragraph).any(is_header));
    let mut kept: Vec<&str> = Vec::new();
    for line in paragraphs.into_iter().flat_map(lines) {
        let key = line.split_once(" = ").map(|(key, _)| key).filter(|key| is_word(key));
        let mut section = kept.iter().rev().take_while(|it| !it.starts_with('['));
        let is_new = |key| !section.any(|it| it.split(' ').next() == Some(key));
        if is_header(line) || key.is_some_and(is_new) {
            kept.push(line);
        }
    }
    format!("# Every key that the release takes. This file never changes.\n{}\n", kept.join("\n"))
}

/// Lists the exports of the release's packages, with the tools of this checkout.
fn exports(source: &Path, into: &Path) -> Result<()> {
    pages::install("web")?;
    let (web, old) = (workspace().join("web"), source.join("web"));
    std::os::unix::fs::symlink(web.join("node_modules"), old.join("node_modules"))?;
    execute(pages::npm("web", &["run", "--silent", "generate"]).current_dir(&old))?;
    create(into)?;
    execute(
        Command::new("node")
            .arg("exports.mjs")
            .args([&old, into])
            .env("PATH", tools::path())
            .current_dir(web),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_in_comments_are_taken_once_and_sentences_are_not() {
        let sample = "# Set up [tls], or x = 1.\n# a = 1\na = 2\n# [tls] is next\n# [b]  # c\n# a = 3\n\n# d = 4\n";
        let lines: Vec<_> = every_key(sample).lines().skip(1).map(str::to_owned).collect();
        assert_eq!(lines, ["d = 4", "a = 1", "[b]  # c", "a = 3"]);
    }
}

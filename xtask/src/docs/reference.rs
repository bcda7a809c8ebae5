//! Generates the reference pages for the command line, `node.toml` and the gRPC API.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::files_in;
use crate::cargo::workspace;
use crate::dist::programs;
use crate::files::{read, write};
use crate::process::output;
use crate::samples::commands::subcommands;

const CONFIGURATION: &str = "deploy/node.toml";
const PROTOS: &str = "proto/proto/espalier/v1";

/// Generates the pages, and fails if that changed any of them.
pub(crate) fn check() -> Result<()> {
    let mut stale = Vec::new();
    for (name, title, source, body) in [
        ("cli", "Command line", "--help", commands(&programs::built()?)?),
        ("configuration", "Node configuration", CONFIGURATION, configuration()?),
        ("grpc", "gRPC API", PROTOS, grpc()?),
    ] {
        let path = format!("docs/reference/{name}.md");
        let note = format!("Generated from `{source}` by `cargo xtask test --only reference`.");
        let page = format!("# {title}\n\n{note}\n{body}");
        if !read(&path).is_ok_and(|old| old == page) {
            write(&workspace().join(&path), &page)?;
            stale.push(path);
        }
    }
    ensure!(stale.is_empty(), "out of date, now regenerated: commit {}", stale.join(", "));
    Ok(())
}

/// Returns the help of every command. A group of options that repeats becomes a link to its first use.
fn commands(directory: &Path) -> Result<String> {
    let (mut page, mut first_uses) = (String::new(), BTreeMap::new());
    let mut waiting: Vec<String> = programs::NAMES.into_iter().rev().map(str::to_owned).collect();
    while let Some(command) = waiting.pop() {
        let words: Vec<&str> = command.split(' ').collect();
        // The help shows the values of environment variables, and wraps at `COLUMNS`.
        let mut program = Command::new(directory.join(words[0]));
        let help = output(program.args(&words[1..]).arg("--help").env_clear())?;
        waiting.extend(subcommands(&help).iter().rev().map(|name| format!("{command} {name}")));
        let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
        let (mut own, mut links) = (Vec::new(), Vec::new());
        for group in lines.chunk_by(|_, next| next.is_empty() || next.starts_with(' ')) {
            let anchor = words.join("-");
            let first = first_uses.entry(group.concat()).or_insert_with(|| anchor.clone());
            if *first != anchor && ["Connection:", "Logging:"].contains(&group[0]) {
                links.push(format!("[{}](#{first})", group[0].trim_end_matches(':')));
            } else {
                own.extend_from_slice(group);
            }
        }
        page += &format!("\n#{} {command}\n{}", "#".repeat(words.len()), block("text", &own));
        if !links.is_empty() {
            page += &format!("\nShared options: {}.\n", links.join(", "));
        }
    }
    Ok(page)
}

/// Returns the sample configuration, with a heading for each top-level key and table.
fn configuration() -> Result<String> {
    let mut page = String::new();
    for paragraph in read(CONFIGURATION)?.split("\n\n") {
        let lines: Vec<&str> = paragraph.lines().collect();
        let key = lines.iter().enumerate().find_map(|(index, line)| {
            let name = line.trim_start_matches("# ").split(" = ").next()?;
            (!name.contains([' ', '.'])).then_some((index, name))
        });
        if let Some((index, name)) = key {
            let (comment, code) = lines.split_at(index);
            page += &format!("\n## `{name}`\n{}{}", prose(comment), block("toml", code));
        } else {
            page += &prose(&lines);
        }
    }
    Ok(page)
}

/// Returns every service, message and enum, each below its comment.
fn grpc() -> Result<String> {
    let mut page = String::new();
    for file in files_in(Path::new(PROTOS))? {
        page += &format!("\n## {}\n", file.display());
        let text = read(Path::new(PROTOS).join(file))?;
        let lines: Vec<&str> = text.lines().collect();
        let ends_item = |line: &&str| !line.starts_with([' ', '/']) && line.ends_with(['}', ';']);
        for item in lines.split_inclusive(ends_item) {
            let comment = item.iter().take_while(|it| it.is_empty() || it.starts_with("//"));
            let (comment, code) = item.split_at(comment.count());
            let declaration = code.first().filter(|line| line.contains('{'));
            if let Some(name) = declaration.and_then(|line| line.split(' ').nth(1)) {
                page += &format!("\n### {name}\n{}{}", prose(comment), block("protobuf", code));
            } else {
                page += &prose(comment);
            }
        }
    }
    Ok(page)
}

/// Turns a comment into Markdown, escaping what would be markup outside of code spans.
fn prose(comment: &[&str]) -> String {
    let lines = comment.iter().map(|line| line.split_once(' ').map_or("", |(_marker, text)| text));
    let text = lines.collect::<Vec<_>>().join("\n");
    let mut parts: Vec<String> = text.trim().split('`').map(str::to_owned).collect();
    for part in parts.iter_mut().step_by(2) {
        *part = part.replace('*', "\\*").replace('<', "\\<");
    }
    if text.trim().is_empty() { String::new() } else { format!("\n{}\n", parts.join("`")) }
}

fn block(language: &str, lines: &[&str]) -> String {
    format!("\n```{language}\n{}\n```\n", lines.join("\n").trim_end())
}

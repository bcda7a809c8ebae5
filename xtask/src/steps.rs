//! The list of all checks, in the order in which they run. Fast checks come first.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::cargo::{cargo, programs_directory};
use crate::dist::{apps, deployment, installation, quick_start};
use crate::{docs, features, fuzz, github, pages, purity, tools};

/// A check with a name.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    /// Whether the check also runs without `--all`.
    pub(crate) always: bool,
    pub(crate) what: &'static str,
    pub(crate) action: Action,
}

/// What a check does.
pub(crate) enum Action {
    /// Installs missing tools.
    SetUp,
    /// Runs cargo with these arguments.
    Cargo(&'static [&'static str]),
    /// Runs cargo with these arguments and one environment variable.
    CargoWith(&'static [&'static str], (&'static str, &'static str)),
    /// Calls a function of xtask.
    Own(fn() -> Result<()>),
    /// Calls a function of xtask that needs root.
    AsRoot(fn() -> Result<()>),
    /// Calls a function of xtask that only works on x86-64.
    OnX86(fn() -> Result<()>),
    /// Runs npm with these arguments in a directory.
    Npm(&'static str, &'static [&'static str]),
    /// Runs cargo with these arguments. The check needs the programs of the previous release, whose
    /// directory is given by [`RELEASED`].
    CargoBesideReleased(&'static [&'static str]),
}

/// The environment variable that names the directory with the programs of the previous release.
const RELEASED: &str = "ESPALIER_RELEASED";

/// Cargo locks its target directory, so the checks that run beside others have a separate one.
const LINT_DIRECTORY: &str = "--target-dir=target/lint";

/// Selects the long tests that only add seeds and random events to those of the default run.
macro_rules! more_seeds {
    () => {
        "test(/after_many_random_events|fixed_seeds_(second|third|fourth)_part/)"
    };
}

use Action::{AsRoot, Cargo, CargoBesideReleased, CargoWith, Npm, OnX86, Own, SetUp};

#[rustfmt::skip]
pub(crate) const STEPS: &[Step] = &[
    Step { name: "tools", always: true, what: "the tools that the checks need are installed", action: SetUp },
    Step { name: "format", always: true, what: "rustfmt has nothing to change",
           action: Cargo(&["fmt", "--all", "--check"]) },
    Step { name: "purity", always: true, what: "the pure crates depend on no async runtime and no network code", action: Own(purity::check) },
    Step { name: "features", always: true, what: "no selection of packages compiles a shared dependency again",
           action: Own(features::check) },
    Step { name: "deny", always: true, what: "licences, bans and sources of every dependency",
           action: Cargo(&["deny", "--log-level=error", "check", "bans", "licenses", "sources"]) },
    Step { name: "links", always: true, what: "no link or anchor is broken, in Markdown files or in the manual's site",
           action: OnX86(docs::check_links) },
    Step { name: "workflows", always: true, what: "actionlint accepts the GitHub workflows",
           action: OnX86(github::check_workflows) },
    Step { name: "web: packages", always: true, what: "the web packages can be built, and the committed pages are up to date",
           action: Own(pages::check) },
    Step { name: "protocols", always: true, what: "the protocols are compatible with those of released programs",
           action: Npm("web", &["run", "protocols"]) },
    // Clippy checks the benchmarks. Only `cargo xtask bench` builds them.
    Step { name: "build", always: true, what: "the programs and tests can be built",
           action: Cargo(&["build", "--workspace", "--lib", "--bins", "--tests"]) },
    Step { name: "reference", always: true, what: "the generated pages in docs/reference are up to date",
           action: Own(docs::reference::check) },
    Step { name: "unit", always: true, what: "unit, property and integration tests",
           action: Cargo(&["nextest", "run", "--workspace", "--status-level=pass",
                           "--filterset", concat!("not binary(scenarios) & not ", more_seeds!())]) },
    Step { name: "doctests", always: true, what: "the examples in the documentation work",
           action: Cargo(&["test", "--workspace", "--doc"]) },
    Step { name: "web: lint", always: true, what: "TypeScript's compiler, eslint and prettier have no findings",
           action: Npm("web", &["run", "lint"]) },
    Step { name: "web: unit", always: true, what: "unit, vector and conformance tests in TypeScript",
           action: Npm("web", &["test"]) },
    Step { name: "quick start", always: true, what: "the README's first commands work with the tarball in an empty directory",
           action: Own(quick_start::check_tarball) },
    Step { name: "e2e", always: true, what: "what the README promises, with real processes",
           action: Cargo(&["nextest", "run", "--workspace", "--status-level=pass", "--test-threads=2",
                           "--filterset", "binary(scenarios) & test(/^promises::/)"]) },
    // Browsers start sessions of their own. Linux shares the CPU equally between sessions, whatever
    // the priorities within them, so the head starts must end before the browsers' checks.
    Step { name: "lint", always: true, what: "clippy has no warnings",
           action: Cargo(&["clippy", LINT_DIRECTORY, "--workspace", "--all-targets", "--", "-D", "warnings"]) },
    Step { name: "docs", always: true, what: "rustdoc has no warnings",
           action: CargoWith(&["doc", LINT_DIRECTORY, "--workspace", "--no-deps"], ("RUSTDOCFLAGS", "-D warnings")) },
    Step { name: "web: browser", always: true, what: "viewers in Chromium, in Firefox and native ones in one tree, and the player page",
           action: Npm("web", &["run", "browser"]) },
    Step { name: "web: dashboard", always: true, what: "the dashboard in Chromium",
           action: Npm("web/dashboard", &["run", "browser"]) },
    Step { name: "more seeds", always: false, what: "further seeds of the cluster simulator, and the planner's longest random test",
           action: Cargo(&["nextest", "run", "--workspace", "--status-level=pass", "--filterset", more_seeds!()]) },
    Step { name: "fuzz", always: false, what: "libFuzzer finds no input for which a parser fails or needs too much",
           action: Own(fuzz::check) },
    Step { name: "web: more", always: false, what: "all other scenarios in Chromium and Firefox",
           action: Npm("web", &["run", "browser", "--", "--others"]) },
    Step { name: "web: packager", always: false, what: "DASH players share an encrypted stream from Shaka Packager",
           action: OnX86(deployment::check_packager) },
    Step { name: "web: servers", always: false, what: "the player page with MediaMTX and nginx-rtmp",
           action: OnX86(deployment::check_servers) },
    Step { name: "setup", always: false, what: "`espalier setup` on a clean system, up to two browsers that share over HTTPS",
           action: AsRoot(installation::check_setup) },
    Step { name: "web: demo", always: false, what: "the demo of three nodes in the dashboard",
           action: Npm("web/dashboard", &["run", "demo"]) },
    Step { name: "web: installation", always: false, what: "the browser packages in a new project: from files and from git, with Vite and without",
           action: Npm("web", &["run", "installation"]) },
    Step { name: "apps", always: false, what: "libespalier's header is up to date, and a stream plays through an app's whole life, also in Java",
           action: Own(apps::check) },
    Step { name: "apps: swift", always: false, what: "an app with the Swift package feeds another viewer, on Linux",
           action: AsRoot(apps::check_swift) },
    Step { name: "apps: players", always: false, what: "the library's packages in new projects: mpv, GStreamer, the JVM and a browser in one tree",
           action: Own(apps::check_players) },
    Step { name: "apps: systems", always: false, what: "the peer and the library run under qemu and Wine, and compile for macOS, iOS and Android",
           action: OnX86(apps::check_systems) },
    Step { name: "package", always: false, what: "the container image, and the Debian package on a clean system from the installation to the purge",
           action: AsRoot(installation::check) },
    Step { name: "chart", always: false, what: "kube-apiserver accepts the chart, and its configurations form a cluster",
           action: OnX86(deployment::check_chart) },
    Step { name: "monitoring", always: false, what: "the alert rules and the dashboard's queries work in Prometheus",
           action: Own(deployment::check_monitoring) },
    Step { name: "proxies", always: false, what: "sessions last behind nginx, Traefik and Envoy",
           action: OnX86(deployment::check_proxies) },
    Step { name: "records", always: false, what: "DuckDB and ClickHouse read the records as documented, and a node keeps them in S3",
           action: OnX86(deployment::check_records) },
    Step { name: "cargo install", always: false, what: "the programs that cargo installs from the repository's address work",
           action: Own(quick_start::check_cargo_install) },
    Step { name: "e2e: more", always: false, what: "all other scenarios with real processes",
           action: Cargo(&["nextest", "run", "--workspace", "--status-level=pass", "--test-threads=2",
                           "--filterset", "binary(scenarios) & not test(/^(promises|figures|releases)::/)"]) },
    Step { name: "e2e: releases", always: false, what: "programs of the previous release and of this one: nodes in a cluster, peers in a tree",
           action: CargoBesideReleased(&["nextest", "run", "--workspace", "--status-level=pass", "--test-threads=2",
                                         "--filterset", "binary(scenarios) & test(/^releases::/)"]) },
];

impl Action {
    /// Returns the command, or `None` for checks that xtask implements itself.
    pub(crate) fn command(&self) -> Option<Command> {
        match self {
            SetUp | Own(_) | AsRoot(_) | OnX86(_) => None,
            Cargo(arguments) | CargoBesideReleased(arguments) => {
                Some(cargo(arguments.iter().copied()))
            }
            Npm(package, arguments) => {
                let mut command = pages::npm(package, arguments);
                if let Ok(programs) = programs_directory() {
                    command.env("ESPALIER_BIN_DIR", programs);
                }
                Some(command)
            }
            CargoWith(arguments, (name, value)) => {
                let mut command = cargo(arguments.iter().copied());
                command.env(name, value);
                Some(command)
            }
        }
    }

    /// Returns whether the command can run in the background of other checks.
    pub(crate) fn can_start_early(&self) -> bool {
        matches!(self, Cargo(words) | CargoWith(words, _) if words.contains(&LINT_DIRECTORY))
    }

    /// Returns whether the command is a test runner, which must run at least one test.
    pub(crate) fn runs_tests(&self) -> bool {
        matches!(
            self,
            Cargo(["nextest" | "test", ..])
                | CargoBesideReleased(_)
                | Npm(_, ["test", ..] | ["run", "browser" | "demo", ..])
        )
    }

    /// Returns the reason why the check cannot run on this machine, if there is one. The summary
    /// prints it.
    pub(crate) fn left_out(&self) -> Option<String> {
        if matches!(self, AsRoot(_)) {
            return tools::as_root("true").err().map(|why| why.to_string());
        }
        if matches!(self, OnX86(_)) && !cfg!(target_arch = "x86_64") {
            return Some("it needs x86-64".to_owned());
        }
        let there = std::env::var_os(RELEASED).is_some_and(|path| Path::new(&path).is_dir());
        (matches!(self, CargoBesideReleased(_)) && !there).then(|| {
            format!(
                "{RELEASED} does not name the directory with the programs of the previous release"
            )
        })
    }

    /// Returns the command as a person would type it.
    pub(crate) fn shown(&self, name: &str) -> String {
        match self {
            SetUp | Own(_) | AsRoot(_) | OnX86(_) => {
                format!("cargo xtask test --only '{name}'")
            }
            Cargo(arguments) => format!("cargo {}", words(arguments)),
            CargoBesideReleased(arguments) => {
                format!("{RELEASED}=DIR cargo {}", words(arguments))
            }
            Npm(package, arguments) => format!("(cd {package} && npm {})", words(arguments)),
            CargoWith(arguments, (name, value)) => {
                format!("{name}='{value}' cargo {}", words(arguments))
            }
        }
    }
}

fn words(arguments: &[&str]) -> String {
    let quoted = |word: &&str| {
        if word.contains([' ', '(']) { format!("'{word}'") } else { (*word).to_owned() }
    };
    arguments.iter().map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_tools_come_first_and_scenes_last() {
        for (index, step) in STEPS.iter().enumerate() {
            assert!(STEPS[..index].iter().all(|other| other.name != step.name));
        }
        assert_eq!(STEPS.first().map(|step| step.name), Some("tools"));
        let last = |always| STEPS.iter().rfind(|step| step.always == always);
        assert_eq!(last(true).map(|step| step.name), Some("web: dashboard"));
        assert_eq!(last(false).map(|step| step.name), Some("e2e: releases"));
    }

    #[test]
    fn a_command_can_be_typed_again() {
        let shown =
            |name: &str| STEPS.iter().find(|step| step.name == name).unwrap().action.shown(name);
        assert_eq!(shown("format"), "cargo fmt --all --check");
        assert_eq!(
            shown("docs"),
            "RUSTDOCFLAGS='-D warnings' cargo doc --target-dir=target/lint --workspace --no-deps"
        );
        assert!(shown("unit").ends_with(concat!(
            "--filterset 'not binary(scenarios) & not ",
            more_seeds!(),
            "'"
        )));
    }
}

//! The list of all checks, in the order in which they run: the default ones, and the slices.
//!
//! CI runs the default checks and one slice. So that it ends in time, a slice may take 15 minutes on
//! two slow cores, with what its checks install and build. The summary of a run prints that time.

use crate::action::Action::{
    self, AsRoot, Cargo, CargoBesideReleased, CargoWith, ForArm, Npm, OnX86, Own, Scenes, SetUp,
};
use crate::action::LINT_DIRECTORY;
use crate::cargo::WITHOUT_JEMALLOC;
use crate::dist::{apps, arm, deployment, installation, quick_start, systems};
use crate::tools::Needed;
use crate::{docs, features, fuzz, github, layers, pages, purity};

/// A check with a name.
pub(crate) struct Step {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) action: Action,
    /// The large tools that only this check and a few others need.
    more_tools: Option<Needed>,
}

/// The default checks whose output a slice uses.
pub(crate) const PREPARATIONS: [&str; 3] = ["tools", "web: packages", "build"];

/// CI takes turns with the slices up to this number. The others need Wine or a release build, and
/// have no time limit.
pub(crate) const TURNS: usize = SLICES.len() - 2;

/// Selects the scenes of the audience simulator, and the planner's longest random test.
macro_rules! audiences {
    () => {
        "(binary(audience) & not test(/^draws::/) | test(after_many_random_events))"
    };
}

/// Selects those of them that have pages.
macro_rules! pages {
    () => {
        "(binary(audience) & test(/^pages::/))"
    };
}

/// Selects the upgrade that every run does.
macro_rules! upgrade {
    () => {
        "test(=releases::a_cluster_is_upgraded_with_a_step_back_while_a_stream_plays)"
    };
}

/// Selects the scenarios in which nodes and their connections fail.
macro_rules! node_faults {
    () => {
        "test(/^others::(backup|cells|cluster|disks|lines)::/)"
    };
}

/// Returns cargo's arguments for the whole workspace, without the two simulators that take long to build.
/// Their slices build them.
macro_rules! on_workspace {
    ($($argument:expr),+) => {
        &[$($argument),+, "--workspace", "--exclude=espalier-testing-cluster-sim", "--exclude=espalier-testing-planner-sim", WITHOUT_JEMALLOC]
    };
}

/// Returns the arguments that run the tests of a filter.
macro_rules! tests {
    ($($filter:expr),+) => {
        on_workspace!("nextest", "run", "--status-level=pass", "--filterset", concat!($($filter),+))
    };
}

/// The same for scenarios with real processes.
macro_rules! scenarios {
    ($($filter:expr),+) => {
        on_workspace!("nextest", "run", "--status-level=pass", "--test-threads=2",
                      "--filterset", concat!("binary(scenarios) & ", $($filter),+))
    };
}

/// Returns the arguments that run all tests of a package.
macro_rules! tests_of {
    ($package:literal) => {
        &["nextest", "run", "--status-level=pass", concat!("--package=", $package)]
    };
}

/// The checks of every run. Fast ones come first.
#[rustfmt::skip]
pub(crate) const DEFAULT: &[Step] = &[
    step("tools", "the tools that the checks need are installed", SetUp),
    step("format", "rustfmt has nothing to change", Cargo(&["fmt", "--all", "--check"])),
    step("purity", "the pure crates depend on no async runtime and no network code", Own(purity::check)),
    step("layers", "every crate depends only on crates below it", Own(layers::check)),
    step("features", "no selection of packages compiles a shared dependency again", Own(features::check)),
    step("deny", "licences, bans and sources of every dependency",
         Cargo(&["deny", "--log-level=error", "check", "bans", "licenses", "sources"])),
    step("links", "no link or anchor is broken, in Markdown files or in the manual's site", OnX86(docs::check_links)),
    step("workflows", "actionlint accepts the GitHub workflows", OnX86(github::check_workflows)),
    step("web: packages", "the web packages can be built, and the committed pages are up to date", Own(pages::check)),
    step("protocols", "the protocols are compatible with those of released programs", Npm("web", &["run", "protocols"])),
    // Clippy checks the benchmarks. Only `cargo xtask bench` builds them.
    step("build", "the programs and tests can be built",
         Cargo(on_workspace!("build", "--profile=test", "--lib", "--bins", "--tests"))),
    step("reference", "the generated pages in docs/reference are up to date", Own(docs::reference::check)),
    step("unit", "unit, property and integration tests", Cargo(tests!("not binary(scenarios) & not ", audiences!()))),
    step("doctests", "the examples in the documentation work", Cargo(on_workspace!("test", "--doc"))),
    step("web: lint", "TypeScript's compiler, eslint and prettier have no findings", Npm("web", &["run", "lint"])),
    step("web: unit", "unit, vector and conformance tests in TypeScript", Npm("web", &["test"])),
    step("quick start", "the README's first commands work with the tarball in an empty directory", Own(quick_start::check_tarball)),
    step("upgrade", "a cluster of the previous release is upgraded node by node while a stream plays",
         CargoBesideReleased(scenarios!(upgrade!()))),
    // Browsers start sessions of their own. Linux shares the CPU equally between sessions, whatever
    // the priorities within them, so the head starts must end before the browsers' checks.
    step("lint", "clippy has no warnings",
         Cargo(&["clippy", LINT_DIRECTORY, "--workspace", WITHOUT_JEMALLOC, "--all-targets", "--", "-D", "warnings"])),
    step("docs", "rustdoc has no warnings",
         CargoWith(&["doc", LINT_DIRECTORY, "--workspace", WITHOUT_JEMALLOC, "--no-deps"], ("RUSTDOCFLAGS", "-D warnings"))),
    step("web: browser", "viewers in Chromium and native ones in one tree, and a parent that alters what it relays",
         Scenes(&["corrupt", "mixed"])),
    step("debian", "the Debian package on a clean system, and `espalier setup` up to one viewer", Scenes(&["setup-package"])),
];

/// The other checks. The first slice has the number 1.
#[rustfmt::skip]
pub(crate) const SLICES: &[&[Step]] = &[
    &[
        step("sim: cluster", "simulated clusters under faults", Cargo(tests_of!("espalier-testing-cluster-sim"))),
        step("jemalloc", "the node starts and stops with the allocator that releases have",
             Cargo(&["nextest", "run", "--package=espalier-orchestrator", "--status-level=pass", "command_line::"])),
    ],
    &[
        step("sim: audiences", "simulated audiences", Cargo(tests!(audiences!(), " & not ", pages!()))),
        step("sim: planner", "the planner alone, on very large audiences", Cargo(tests_of!("espalier-testing-planner-sim"))),
    ],
    &[
        step("e2e", "what the README promises, with real processes", Cargo(scenarios!("test(/^promises::/)"))),
        step("e2e: releases", "programs of the previous release and of this one: nodes in a cluster, peers in a tree",
             CargoBesideReleased(scenarios!("test(/^releases::/) & not ", upgrade!()))),
        step("web: releases", "native peers of the previous release below browsers", Scenes(&["released-low-latency"])),
    ],
    &[
        step("e2e: faults", "real nodes that lose their disks, connections and neighbours", Cargo(scenarios!(node_faults!()))),
    ],
    &[
        step("e2e: more", "all other scenarios with real processes",
             Cargo(scenarios!("not test(/^(promises|figures|releases)::/) & not ", node_faults!()))),
    ],
    &[
        step("web: script", "the script and its worker with any player", Scenes(&[
            "any-broadcast", "any-encrypted", "any-firefox", "any-mpd", "any-players", "any-requests", "any-sites", "any-worker",
            "one-line",
        ])),
        step("web: packager", "DASH players share an encrypted stream from Shaka Packager", Scenes(&["packager-clearkey"])),
    ],
    &[
        step("web: streams", "streams with ads, keys, tokens, renditions and troubled origins", Scenes(&[
            "apart", "budget", "cdn-troubled", "cut-segments", "encrypted", "example", "kept-tracks", "long-window", "oldest-hls",
            "origin-moves", "own-ads", "own-broadcaster", "own-bytes", "own-links", "renditions", "seek", "signed-elsewhere",
            "token-expires",
        ])),
    ],
    &[
        step("web: trees", "browsers that arrive, leave, hide, and lose their parent or node", Scenes(&[
            "churn", "flash-crowd", "full-origin", "hidden", "hidden-addresses", "hidden-without-worker", "late-links", "leaves",
            "leaves-player", "node-killed", "node-silent", "parent-killed", "regional", "rolled-back", "spares", "supporter", "tls",
            "together", "without-webrtc",
        ])),
    ],
    &[
        step("web: low latency", "streams in parts", Scenes(&[
            "low-latency", "low-latency-ads", "low-latency-any", "low-latency-apart", "low-latency-changes",
            "low-latency-encrypted", "low-latency-mixed", "low-latency-outage", "low-latency-restart",
        ])),
    ],
    &[
        step("web: pages", "the player page", Scenes(&[
            "demo", "page", "page-budget", "page-choice", "page-controls", "page-hooks", "page-iphone", "page-menu", "page-restart", "page-states",
            "public",
        ])),
        step("web: dashboard", "the dashboard in Chromium", Npm("web/dashboard", &["run", "browser"])),
        step("web: demo", "the demo of three nodes in the dashboard", Npm("web/dashboard", &["run", "demo"])),
    ],
    &[
        step("web: other browsers", "Firefox, and the Chromium of TVs", Scenes(&[
            "firefox", "firefox-crowd", "firefox-dashboard", "firefox-page", "firefox-together", "tv",
        ])),
        step("web: records", "the records of browsers", Scenes(&["records", "records-cmcd", "records-players"])),
    ],
    &[
        step("web: offices", "offices, rehearsals and the self-test", Scenes(&[
            "office", "office-exit", "rehearsal-company", "rehearsal-cpu", "rehearsal-pages", "self-test-browsers", "self-test-pair",
        ])),
    ],
    &[
        step("web: time shift", "viewers who start over, replay and watch a recording", Scenes(&["time-shift"])),
        step("web: replaced", "a recording is replaced under the same URLs", Scenes(&["replaced"])),
    ],
    &[
        step("web: servers", "the player page with MediaMTX and nginx-rtmp", Scenes(&[
            "servers-encoders", "servers-mediamtx", "servers-nginx", "servers-recordings",
        ])),
    ],
    &[
        step("web: savings", "what a few viewers save a media server", Scenes(&["servers-sessions", "servers-small-audience"])),
    ],
    &[
        step("web: shows", "a website's shows from their announcement to their replay, with two ffmpegs, and behind nginx and Apache",
             Scenes(&["servers-crowd", "servers-ladder", "servers-shows"])),
    ],
    &[
        step("web: beside", "a node under a path of nginx, Apache and Caddy, and a stream from Restreamer",
             Scenes(&["servers-path", "servers-restreamer"])),
        step("web: findings", "planted faults have a finding in `status`, the dashboard and the report", Scenes(&["findings"])),
    ],
    &[
        step("setup", "`espalier setup` on a clean system, up to two browsers that share over HTTPS", Scenes(&["setup", "setup-cargo"])),
        step("package", "all packages, the container image, and the Debian package from the installation to the purge",
             AsRoot(installation::check)),
    ],
    &[
        step("web: installation", "the browser packages in a new project: from files and from git, with Vite and without",
             Npm("web", &["run", "installation"])),
        step("chart", "kube-apiserver accepts the chart, and its configurations form a cluster", OnX86(deployment::check_chart)),
        step("monitoring", "the alert rules and the dashboard's queries work in Prometheus", Own(deployment::check_monitoring)),
        step("proxies", "sessions last behind nginx, Traefik and Envoy", OnX86(deployment::check_proxies)),
        step("records", "DuckDB and ClickHouse read the records as documented, and a node keeps them in S3", OnX86(deployment::check_records)),
    ],
    &[
        step("apps", "libespalier's header is up to date, and a stream plays through an app's whole life, also in Java",
             Own(apps::check)).with(Needed::Apps),
    ],
    &[
        step("apps: players", "the library's packages in new projects: mpv, GStreamer, the JVM and a browser in one tree",
             Own(apps::check_players)).with(Needed::Apps),
    ],
    &[
        step("apps: swift", "an app with the Swift package feeds another viewer, on Linux", AsRoot(apps::check_swift)),
    ],
    &[
        step("apps: arm", "the peer and the library run on ARM, under qemu", OnX86(systems::check_arm)).with(Needed::Cross),
    ],
    &[
        step("apps: ios", "the library compiles for iOS", OnX86(systems::check_ios)).with(Needed::Cross),
    ],
    &[
        step("apps: macos, android", "the peer and the library pass `cargo check` for macOS and Android",
             OnX86(systems::check_macos_and_android)),
    ],
    &[
        step("fuzz", "libFuzzer finds no input for which a parser fails or needs too much", Own(fuzz::check)),
    ],
    &[
        step("sim: draws", "3,000 drawn CDNs, streams and viewers, with Espalier and alone", Cargo(&[
            "run", "--profile=test", "--package=espalier-testing-audience-sim", "--example=draws", "--",
            "--first=1001", "--seeds=3000", "--tolerate=20",
        ])),
    ],
    &[
        step("sim: pages", "simulated pages, held to what real browsers do", Cargo(tests!(pages!()))),
    ],
    &[
        step("sim: page draws", "40 draws in which most viewers have pages, and the others native peers", Cargo(&[
            "run", "--profile=test", "--package=espalier-testing-audience-sim", "--example=draws", "--",
            "--first=1", "--seeds=40", "--pages=80",
        ])),
    ],
    &[
        step("package: arm", "the demo runs from the Debian package for ARM64, under qemu", ForArm(arm::check)),
    ],
    // CI has no turns for these two.
    &[
        step("apps: windows", "the peer and the library run under Wine", OnX86(systems::check_windows)).with(Needed::Windows),
    ],
    &[
        step("cargo install", "the programs that cargo installs from the repository's address work", Own(quick_start::check_cargo_install)),
    ],
];

/// Returns all checks.
pub(crate) fn all() -> impl Iterator<Item = &'static Step> {
    DEFAULT.iter().chain(SLICES.iter().copied().flatten())
}

const fn step(name: &'static str, what: &'static str, action: Action) -> Step {
    Step { name, what, action, more_tools: None }
}

impl Step {
    const fn with(self, tools: Needed) -> Self {
        Self { more_tools: Some(tools), ..self }
    }

    /// Returns the number of its slice, or `None` for a default check.
    pub(crate) fn slice(&self) -> Option<usize> {
        let has_it = |slice: &&[Step]| slice.iter().any(|step| step.name == self.name);
        SLICES.iter().position(has_it).map(|index| index + 1)
    }

    /// Returns the kinds of tools that it needs.
    pub(crate) fn tools(&self) -> impl Iterator<Item = Needed> {
        let of_slices = self.slice().map(|_| Needed::Slices);
        [Some(Needed::Test), of_slices, self.more_tools].into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::cargo::workspace;
    use crate::files::list;

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<&str> = all().map(|step| step.name).collect();
        assert_eq!(names.len(), all().count());
    }

    #[test]
    fn only_wine_and_the_release_build_have_no_turn() {
        let names: Vec<&str> =
            SLICES[TURNS..].iter().copied().flatten().map(|step| step.name).collect();
        assert_eq!(names, ["apps: windows", "cargo install"]);
    }

    /// The scenes named `figures-…` are benchmarks.
    #[test]
    fn each_scene_is_played_by_one_check() {
        let files = list(&workspace().join("testing/browser/scenes")).unwrap();
        let names = files.iter().map(|file| file.trim_end_matches(".mjs"));
        let mut scenes: Vec<&str> = names.filter(|name| !name.starts_with("figures-")).collect();
        let played_by = |step: &Step| if let Scenes(names) = step.action { names } else { &[] };
        let mut played: Vec<&str> = all().flat_map(played_by).copied().collect();
        scenes.sort_unstable();
        played.sort_unstable();
        assert_eq!(played, scenes);
    }
}

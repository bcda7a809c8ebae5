//! The list of tools that the checks need in addition to Rust, and their installation.

mod debian;
mod wheels;

pub(crate) use debian::as_root;
pub(crate) use wheels::{conda_program, from_conda_forge, from_pypi};

use std::collections::BTreeSet;
use std::env;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::console::say;
use crate::process::{execute, output};

/// A program with its source and the checks that need it.
struct Tool {
    program: &'static str,
    from: Origin,
    needed: Needed,
    why: &'static str,
}

enum Origin {
    /// A Debian package.
    Debian(&'static str),
    /// A Python wheel that `wheels.txt` lists.
    Wheel,
    /// A Python module from one of these wheels.
    Module,
    /// Node.js from conda-forge. Debian's is too old.
    NodeJs,
    /// A component of the Rust toolchain.
    Toolchain(&'static str),
}

/// The purpose that requires a tool. Large tools have their own, so that a slice installs only what it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Needed {
    /// Every run of checks.
    Test,
    /// Every slice, and the benchmarks.
    Slices,
    /// The checks of libespalier with players and on the JVM.
    Apps,
    /// The builds for ARM and for Apple's systems.
    Cross,
    /// The build for Windows.
    Windows,
}

impl Needed {
    pub(crate) const FOR_BENCHMARKS: [Self; 3] = [Test, Slices, Apps];
}

use Needed::{Apps, Cross, Slices, Test, Windows};
use Origin::{Debian, Module, NodeJs, Toolchain, Wheel};

/// The oldest version of Node.js that can build the web packages.
const NODE: (u32, u32) = (26, 0);

const WHEEL: &str = "/usr/lib/python3/dist-packages/wheel/__init__.py";
const JNA: &str = "/usr/share/java/jna.jar";
const ARM_LIBC: &str = "/usr/aarch64-linux-gnu/include/stdio.h";
const FUZZING: &str = "fuzzing the parsers with libFuzzer";

#[rustfmt::skip]
const TOOLS: &[Tool] = &[
    Tool { program: "make", from: Debian("make"), needed: Test, why: "building the allocator of a node's memory" },
    Tool { program: "ffmpeg", from: Debian("ffmpeg"), needed: Test, why: "the live streams of the end-to-end tests" },
    Tool { program: "ffprobe", from: Debian("ffmpeg"), needed: Test, why: "the player of the end-to-end tests" },
    Tool { program: "nginx", from: Debian("nginx-light"), needed: Test, why: "the CDN of the end-to-end tests" },
    Tool { program: "ip", from: Debian("iproute2"), needed: Test, why: "network namespaces for slow links" },
    Tool { program: "tc", from: Debian("iproute2"), needed: Test, why: "the rates of slow links" },
    Tool { program: "ss", from: Debian("iproute2"), needed: Test, why: "finding and cutting the connections of a node" },
    Tool { program: "nft", from: Debian("nftables"), needed: Slices, why: "the NATs of viewers at home" },
    Tool { program: "miniupnpd", from: Debian("miniupnpd-nftables"), needed: Slices, why: "routers that map ports" },
    Tool { program: "WebKitWebDriver", from: Debian("webkit2gtk-driver"), needed: Slices, why: "the self-test in WebKit" },
    Tool { program: "Xvfb", from: Debian("xvfb"), needed: Slices, why: "a display for WebKit" },
    Tool { program: "ping", from: Debian("iputils-ping"), needed: Slices, why: "round-trip times in testing/compare" },
    Tool { program: "strace", from: Debian("strace"), needed: Slices, why: "a node whose disk is slow" },
    Tool { program: "etcd", from: Debian("etcd-server"), needed: Slices, why: "the comparison with the nodes' commits" },
    Tool { program: "prometheus", from: Debian("prometheus"), needed: Slices, why: "the alert rules and the dashboard" },
    Tool { program: "openssl", from: Debian("openssl"), needed: Test, why: "the certificates of the ACME server and the proxies" },
    Tool { program: "debootstrap", from: Debian("debootstrap"), needed: Test, why: "a clean system to install the package in" },
    Tool { program: "strip", from: Debian("binutils"), needed: Test, why: "programs without symbols in the packages" },
    Tool { program: "busybox", from: Debian("busybox"), needed: Slices, why: "the shell of the container image" },
    Tool { program: "systemd-analyze", from: Debian("systemd"), needed: Test, why: "checking the systemd unit" },
    Tool { program: "dpkg-shlibdeps", from: Debian("dpkg-dev"), needed: Test, why: "the dependencies of the Debian package" },
    Tool { program: "systemd-nspawn", from: Debian("systemd-container"), needed: Test, why: "booting that system" },
    Tool { program: "pebble", from: Debian("pebble"), needed: Test, why: "the ACME server for that system" },
    Tool { program: "certutil", from: Debian("libnss3-tools"), needed: Test, why: "a browser that trusts this server" },
    Tool { program: "/usr/lib/nginx/modules/ngx_rtmp_module.so", from: Debian("libnginx-mod-rtmp"), needed: Slices, why: "a media server" },
    Tool { program: "/usr/sbin/apache2", from: Debian("apache2-bin"), needed: Slices, why: "a web server in front of a website" },
    Tool { program: "yq", from: Debian("yq"), needed: Slices, why: "the commands in compose.yaml" },
    Tool { program: "mpv", from: Debian("mpv"), needed: Apps, why: "a player for apps" },
    Tool { program: "/usr/include/mpv/client.h", from: Debian("libmpv-dev"), needed: Apps, why: "the example in C" },
    Tool { program: "pkg-config", from: Debian("pkg-config"), needed: Apps, why: "the example in C" },
    Tool { program: "/usr/lib/python3/dist-packages/gi/__init__.py", from: Debian("python3-gi"), needed: Apps, why: "the example in Python" },
    Tool { program: "/usr/share/doc/gir1.2-gstreamer-1.0/copyright", from: Debian("gir1.2-gstreamer-1.0"), needed: Apps, why: "the example in Python" },
    Tool { program: "/usr/share/doc/gstreamer1.0-plugins-bad/copyright", from: Debian("gstreamer1.0-plugins-bad"), needed: Slices, why: "video in WebKit and GStreamer" },
    Tool { program: "/usr/share/doc/gstreamer1.0-libav/copyright", from: Debian("gstreamer1.0-libav"), needed: Slices, why: "video in WebKit and GStreamer" },
    Tool { program: WHEEL, from: Debian("python3-wheel"), needed: Slices, why: "the library's wheel" },
    Tool { program: JNA, from: Debian("libjna-java"), needed: Slices, why: "the wrapper for Kotlin" },
    Tool { program: "/usr/share/java/proguard.jar", from: Debian("libproguard-java"), needed: Apps, why: "the AAR's rules for shrinking" },
    Tool { program: "aapt2", from: Debian("aapt"), needed: Apps, why: "the AAR's manifest and resources" },
    Tool { program: "/usr/share/android-framework-res/framework-res.apk", from: Debian("android-framework-res"), needed: Apps, why: "the AAR's manifest and resources" },
    Tool { program: "clang", from: Debian("clang"), needed: Cross, why: "the library for iOS" },
    Tool { program: "llvm-nm", from: Debian("llvm"), needed: Cross, why: "the library for iOS" },
    Tool { program: "aarch64-linux-gnu-gcc", from: Debian("gcc-aarch64-linux-gnu"), needed: Cross, why: "programs for ARM" },
    Tool { program: ARM_LIBC, from: Debian("libc6-dev-arm64-cross"), needed: Cross, why: "programs for ARM" },
    Tool { program: "qemu-aarch64", from: Debian("qemu-user"), needed: Cross, why: "running them" },
    Tool { program: "x86_64-w64-mingw32-gcc", from: Debian("gcc-mingw-w64-x86-64-win32"), needed: Windows, why: "programs for Windows" },
    Tool { program: "wine", from: Debian("wine"), needed: Windows, why: "running them" },
    Tool { program: "script", from: Debian("bsdutils"), needed: Test, why: "a terminal for commands that ask" },
    Tool { program: "setpriv", from: Debian("util-linux"), needed: Test, why: "child processes that end with their test" },
    Tool { program: "unshare", from: Debian("util-linux"), needed: Test, why: "network namespaces without root" },
    Tool { program: "nsenter", from: Debian("util-linux"), needed: Test, why: "programs inside network namespaces" },
    Tool { program: "chromium", from: Debian("chromium"), needed: Test, why: "viewers and the dashboard in a browser" },
    Tool { program: "chromium-headless-shell", from: Debian("chromium-headless-shell"), needed: Slices, why: "a crowd of browsers" },
    Tool { program: "firefox-esr", from: Debian("firefox-esr"), needed: Test, why: "viewers in another browser" },
    Tool { program: "/usr/lib/python3/dist-packages/PyQt5/QtWebEngineWidgets.abi3.so", from: Debian("python3-pyqt5.qtwebengine"), needed: Slices, why: "viewers in Chromium 87" },
    Tool { program: "node", from: NodeJs, needed: Test, why: "the packages for browsers" },
    Tool { program: "npm", from: NodeJs, needed: Test, why: "the dependencies of the packages for browsers" },
    Tool { program: "cargo-nextest", from: Wheel, needed: Test, why: "the test runner" },
    Tool { program: "cargo-deny", from: Wheel, needed: Test, why: "the check of licences, bans and sources" },
    Tool { program: "cargo-fuzz", from: Wheel, needed: Slices, why: FUZZING },
    Tool { program: "g++", from: Debian("g++"), needed: Slices, why: FUZZING },
    Tool { program: "grpc_reflection", from: Module, needed: Test, why: "the integrator's client in Python" },
    Tool { program: "cargo-fmt", from: Toolchain("rustfmt"), needed: Test, why: "the formatting check" },
    Tool { program: "cargo-clippy", from: Toolchain("clippy"), needed: Test, why: "the lints" },
];

/// Installs the missing tools for these purposes, after printing what is missing and why it is needed.
///
/// # Errors
///
/// When a tool is missing and cannot be installed. The error contains the command that installs it,
/// if there is one.
pub(crate) fn set_up(purposes: &BTreeSet<Needed>) -> Result<()> {
    install(TOOLS.iter().filter(|tool| purposes.contains(&tool.needed)))
}

/// Fails on other processors than x86-64, for which some tools are not available.
pub(crate) fn require_x86() -> Result<()> {
    ensure!(cfg!(target_arch = "x86_64"), "it needs x86-64");
    Ok(())
}

/// Does the same as [`set_up`] for the named tools.
pub(crate) fn set_up_only(programs: &[&str]) -> Result<()> {
    install(programs.iter().map(|program| {
        let tool = TOOLS.iter().find(|tool| tool.program == *program);
        tool.expect("invariant: TOOLS lists every tool")
    }))
}

/// Installs pip if it is missing.
fn set_up_pip() -> Result<()> {
    let has_pip = output(Command::new("python3").args(["-m", "pip", "--version"])).is_ok();
    if has_pip { Ok(()) } else { debian::install(&["python3-pip"]) }
}

fn install(needed: impl Iterator<Item = &'static Tool>) -> Result<()> {
    let (there, missing): (Vec<&Tool>, Vec<&Tool>) = needed.partition(|tool| tool.is_there());
    if missing.is_empty() {
        say(format!("all {} tools are installed", there.len()));
        return Ok(());
    }
    let mut packages = Vec::new();
    for tool in &missing {
        let from = match tool.from {
            Debian(name) => format!("Debian package {name}"),
            Wheel | Module => "a wheel from PyPI".to_owned(),
            NodeJs => format!("Node.js {} from conda-forge", NODE.0),
            Toolchain(name) => format!("toolchain component {name}"),
        };
        say(format!("missing: {} ({from}), for {}", tool.program, tool.why));
        if let Debian(name) = tool.from
            && !packages.contains(&name)
        {
            packages.push(name);
        }
    }
    debian::install(&packages)?;
    if missing.iter().any(|tool| matches!(tool.from, Wheel | Module)) {
        wheels::install()?;
    }
    if missing.iter().any(|tool| matches!(tool.from, NodeJs)) {
        wheels::install_node(NODE.0)?;
    }
    for tool in &missing {
        if let Toolchain(name) = tool.from {
            execute(Command::new("rustup").args(["component", "add", name]))?;
        }
    }
    for tool in missing {
        ensure!(tool.is_there(), "{} was installed, but is still missing", tool.program);
    }
    Ok(())
}

/// Installs make if it is missing. Apart from Rust and a C compiler, the build needs no other tool.
///
/// # Errors
///
/// When make cannot be installed. The error contains the command that installs it, if there is one.
pub(crate) fn set_up_build() -> Result<()> {
    if find("make").is_none() {
        debian::install(&["make"])?;
    }
    Ok(())
}

/// Installs the tools that `cargo xtask dist` needs, if they are missing.
///
/// # Errors
///
/// When they cannot be installed. The error contains the command that installs them, if there is
/// one.
pub(crate) fn set_up_packaging() -> Result<()> {
    set_up_only(&["strip", "dpkg-shlibdeps", "busybox", "systemd-analyze"])
}

/// Does the same for libespalier's packages.
pub(crate) fn set_up_app_packaging() -> Result<()> {
    set_up_only(&[WHEEL, JNA])
}

/// Does the same for the packages for ARM64.
pub(crate) fn set_up_arm_packaging() -> Result<()> {
    set_up_only(&[
        "aarch64-linux-gnu-gcc",
        ARM_LIBC,
        "qemu-aarch64",
        "dpkg-shlibdeps",
        "systemd-analyze",
    ])
}

/// Returns whether ffmpeg is installed. The demo also works without it.
pub(crate) fn has_ffmpeg() -> bool {
    find("ffmpeg").is_some()
}

/// Returns whether npm is installed, and a version of Node.js that can build the pages.
pub(crate) fn has_npm() -> bool {
    has_node() && find("npm").is_some()
}

/// Returns the `PATH` for programs that the checks start. It begins with the programs that
/// are installed in `target`.
pub(crate) fn path() -> OsString {
    let own = [wheels::node_directory().join("bin"), wheels::directory()].into_iter();
    let path = env::var_os("PATH").unwrap_or_default();
    env::join_paths(own.chain(env::split_paths(&path))).unwrap_or(path)
}

/// Returns the path of a cargo subcommand that is installed in `target/tools`.
pub(crate) fn subcommand(name: &str) -> Option<PathBuf> {
    let program = wheels::directory().join(format!("cargo-{name}"));
    program.is_file().then_some(program)
}

impl Tool {
    fn is_there(&self) -> bool {
        match self.from {
            // rustup also provides programs with these names for components that are not installed.
            // So the program must run successfully.
            Toolchain(_) => output(Command::new(self.program).arg("--version")).is_ok(),
            NodeJs => has_npm(),
            Module => wheels::has_module(self.program),
            Wheel | Debian(_) => find(self.program).is_some(),
        }
    }
}

fn has_node() -> bool {
    let printed = find("node").and_then(|node| output(Command::new(node).arg("--version")).ok());
    printed.and_then(|text| version_in(&text)) >= Some(NODE)
}

/// Parses the major and the minor version number from text such as `v20.19.1`.
fn version_in(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.trim().strip_prefix('v')?.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

/// Searches for a program in `PATH` and in Debian's directories for administrator programs.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    env::split_paths(&path())
        .chain(["/usr/sbin", "/sbin"].map(PathBuf::from))
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tool_has_a_unique_name_and_a_reason() {
        for (index, tool) in TOOLS.iter().enumerate() {
            assert!(!tool.why.is_empty());
            assert!(TOOLS[..index].iter().all(|other| other.program != tool.program));
        }
    }

    #[test]
    fn programs_are_found() {
        assert!(find("sh").is_some());
        assert!(find("no-such-program-anywhere").is_none());
    }

    #[test]
    fn versions_are_compared_as_numbers() {
        let table = [
            ("v20.19.1\n", Some((20, 19))),
            ("v9.2.0", Some((9, 2))),
            ("20.19.1", None),
            ("v", None),
        ];
        for (text, version) in table {
            assert_eq!(version_in(text), version, "{text}");
        }
        assert!(version_in("v9.2.0").unwrap() < NODE);
        assert!(version_in("v100.0.0").unwrap() > NODE);
    }
}

//! Builds the Swift package with its XCFramework. This needs a Mac with Xcode.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::VERSION;
use super::foreign::Package;
use crate::cargo::workspace;
use crate::files::{copy, create};
use crate::process::{execute, output};

const ARCHIVE: &str = "libespalier.a";

/// Xcode's name of each platform, with its Rust targets.
const PLATFORMS: [(&str, &[&str]); 3] = [
    ("iOS", &["aarch64-apple-ios"]),
    ("iOS Simulator", &["aarch64-apple-ios-sim", "x86_64-apple-ios"]),
    ("macOS", &["aarch64-apple-darwin", "x86_64-apple-darwin"]),
];

/// The oldest systems, as in `Package.swift`.
pub(super) const DEPLOYMENT: [(&str, &str); 2] =
    [("IPHONEOS_DEPLOYMENT_TARGET", "13.0"), ("MACOSX_DEPLOYMENT_TARGET", "11.0")];

/// Writes `swift-espalier-VERSION.tar.gz` to `target/dist`.
pub(crate) fn package() -> Result<()> {
    output(Command::new("xcodebuild").arg("-version")).context("this needs a Mac with Xcode")?;
    let package = Package::new(format!("swift-espalier-{VERSION}"))?;
    let content = package.content();
    copy(&workspace().join("peer/library/swift"), &content)?;
    package.write_licences("aarch64-apple-darwin", &content)?;
    let mut xcodebuild = Command::new("xcodebuild");
    xcodebuild.arg("-create-xcframework");
    for (platform, triples) in PLATFORMS {
        xcodebuild.arg("-library").arg(universal_library(&package, platform, triples)?);
    }
    execute(xcodebuild.arg("-output").arg(content.join("EspalierLibrary.xcframework")))?;
    check(&package)?;
    package.finish()
}

fn universal_library(package: &Package, platform: &str, triples: &[&str]) -> Result<PathBuf> {
    let mut lipo = Command::new("lipo");
    for triple in triples {
        let built = package.build_library(triple, |cargo| {
            cargo.arg("--crate-type=staticlib").envs(DEPLOYMENT);
        })?;
        lipo.arg(built.join(ARCHIVE));
    }
    let directory = package.staging.join(platform);
    create(&directory)?;
    execute(lipo.args(["-create", "-output"]).arg(directory.join(ARCHIVE)))?;
    Ok(directory.join(ARCHIVE))
}

/// Builds a copy of the package for each platform, and links the test app for this Mac.
fn check(package: &Package) -> Result<()> {
    let (swift, app) = (package.staging.join("swift"), package.staging.join("tests/swift-app"));
    copy(&package.content(), &swift)?;
    copy(&workspace().join("peer/library/tests/swift-app"), &app)?;
    for (platform, _) in PLATFORMS {
        let mut xcodebuild = Command::new("xcodebuild");
        xcodebuild.args(["-scheme", "Espalier", "CODE_SIGNING_ALLOWED=NO", "-destination"]);
        execute(xcodebuild.arg(format!("generic/platform={platform}")).current_dir(&swift))?;
    }
    execute(Command::new("swift").arg("build").current_dir(app))
}

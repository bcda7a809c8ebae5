//! Builds the AAR, as a Maven repository. This needs Android's SDK and NDK, Gradle and the internet.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::VERSION;
use super::foreign::Package;
use super::library::FILE;
use crate::cargo::workspace;
use crate::files::copy;
use crate::process::{execute, output};

/// Each ABI with its Rust target and its compiler. 24 is the Gradle module's `minSdk`, and the first
/// API level with `getifaddrs`.
const ABIS: [(&str, &str, &str); 3] = [
    ("arm64-v8a", "aarch64-linux-android", "aarch64-linux-android24-clang"),
    ("armeabi-v7a", "armv7-linux-androideabi", "armv7a-linux-androideabi24-clang"),
    ("x86_64", "x86_64-linux-android", "x86_64-linux-android24-clang"),
];

/// Google Play requires 16 KB pages, which are the NDK's default only since r28.
const LINKING: &str =
    "-Clink-arg=-Wl,-z,max-page-size=16384,-z,common-page-size=16384,-soname,libespalier.so";

/// Writes `maven-espalier-android-VERSION.tar.gz` to `target/dist`.
pub(crate) fn package() -> Result<()> {
    let ndk = ndk_programs()?;
    output(Command::new("gradle").arg("--version")).context("install Gradle 8.11")?;
    let package = Package::new(format!("maven-espalier-android-{VERSION}"))?;
    for sources in ["android", "kotlin"] {
        copy(&workspace().join("peer/library").join(sources), &package.staging.join(sources))?;
    }
    let module = package.staging.join("android");
    for (abi, triple, compiler) in ABIS {
        let library = build(&package, triple, &ndk.join(compiler))?;
        copy(&library, &module.join("src/main/jniLibs").join(abi).join(FILE))?;
    }
    package.write_licences(ABIS[0].1, &module.join("src/main/resources/META-INF/espalier"))?;
    let version = format!("-Pversion={VERSION}");
    execute(
        Command::new("gradle").args(["--no-daemon", &version, "publish"]).current_dir(&module),
    )?;
    copy(&module.join("build/repository"), &package.content())?;
    let aar = format!("espalier/espalier-android/{VERSION}/espalier-android-{VERSION}.aar");
    ensure!(package.content().join(&aar).is_file(), "Gradle did not publish {aar}");
    package.finish()
}

fn ndk_programs() -> Result<PathBuf> {
    let ndk = env::var_os("ANDROID_NDK_HOME").context("set ANDROID_NDK_HOME to Android's NDK")?;
    let host = if cfg!(target_os = "macos") { "darwin-x86_64" } else { "linux-x86_64" };
    let programs = Path::new(&ndk).join("toolchains/llvm/prebuilt").join(host).join("bin");
    programs.canonicalize().with_context(|| format!("the NDK lacks {}", programs.display()))
}

fn build(package: &Package, triple: &str, compiler: &Path) -> Result<PathBuf> {
    let linker = format!("CARGO_TARGET_{}_LINKER", triple.to_uppercase().replace('-', "_"));
    let built = package.build_library(triple, |cargo| {
        cargo.args(["--", "-Cstrip=symbols", LINKING]).env(linker, compiler);
        cargo.env("TARGET_CC", compiler).env("TARGET_AR", compiler.with_file_name("llvm-ar"));
    })?;
    Ok(built.join(FILE))
}

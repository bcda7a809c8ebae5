//! Asks the linker for a smaller program.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if can_pack_relocations() {
        // This makes the program 1.4 MB smaller.
        println!("cargo:rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
    if std::env::var("TARGET").as_deref() == Ok("x86_64-unknown-linux-gnu") && uses_default_linker()
    {
        // Rust links this target with lld, which can keep one copy of identical functions: 0.4 MB.
        println!("cargo:rustc-link-arg-bins=-Wl,--icf=all");
    }
}

fn uses_default_linker() -> bool {
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    std::env::var_os("RUSTC_LINKER").is_none() && !flags.contains("link")
}

/// Returns whether the program is built for this machine, and its glibc loads packed relocations.
fn can_pack_relocations() -> bool {
    let asked = std::process::Command::new("getconf").arg("GNU_LIBC_VERSION").output();
    let version = asked.ok().and_then(|it| String::from_utf8(it.stdout).ok()).unwrap_or_default();
    let minor = version.trim().strip_prefix("glibc 2.").and_then(|it| it.parse::<u32>().ok());
    minor >= Some(36) && std::env::var_os("HOST") == std::env::var_os("TARGET")
}

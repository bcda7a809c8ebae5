//! Compresses the pages that the node embeds, and has the node built again when they change. The
//! compiler alone does not notice new files.
//!
//! The result is a list of files in Rust, which `src/pages.rs` includes.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use flate2::{Compression, GzBuilder};

fn main() -> io::Result<()> {
    let out = std::env::var_os("OUT_DIR")
        .map(PathBuf::from)
        .ok_or_else(|| io::Error::other("cargo sets OUT_DIR"))?;
    let mut list = String::new();
    for page in ["dashboard", "player"] {
        let root = Path::new("../../web").join(page).join("dist");
        println!("cargo:rerun-if-changed={}", root.display());
        let compressed = out.join(page);
        fs::create_dir_all(&compressed)?;
        let name = page.to_uppercase();
        list += &format!("const {name}_FILES: &[File] = &[\n");
        for (number, file) in files(&root)?.iter().enumerate() {
            let copy = compressed.join(number.to_string());
            compress(file, &copy)?;
            let path = file.strip_prefix(&root).map_err(io::Error::other)?;
            writeln!(list, "    ({path:?}, include_bytes!({copy:?})),")
                .map_err(io::Error::other)?;
        }
        list += "];\n";
    }
    fs::write(out.join("pages.rs"), list)
}

/// Returns the files in a folder and in its subfolders, in a fixed order.
fn files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        match path.is_dir() {
            true => files.extend(self::files(&path)?),
            false => files.push(path),
        }
    }
    files.sort();
    Ok(files)
}

/// Writes a compressed copy. It has no time in its header, so that the same pages always make the
/// same program.
fn compress(from: &Path, to: &Path) -> io::Result<()> {
    let mut file = GzBuilder::new().write(File::create(to)?, Compression::best());
    io::copy(&mut File::open(from)?, &mut file)?;
    file.finish().map(drop)
}

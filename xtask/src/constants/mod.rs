//! Generates the TypeScript constants that are defined in Rust, and checks that they are up to date.
//!
//! The imports decide what is generated. If a file of the client imports `TARGET` from
//! `constants/core/uplink.js`, that module gets the value of `TARGET` in `peer/core/src/uplink.rs`.
//! So the Rust code needs no marks, and no generated constant is unused.

mod imports;
mod rust_module;
mod value;

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use self::imports::Imports;
use self::rust_module::RustModule;
use crate::cargo::workspace;
use crate::files;

const GENERATED: &str = "web/client/src/constants";
const IMPORTING: [&str; 2] = ["web/client/src", "web/client/test"];
const REGENERATE: &str = "ESPALIER_GENERATE=write cargo nextest run -p xtask constants";

/// The folders of the crates whose constants can be imported. An import names the last part.
const CRATES: [&str; 5] = ["libs/media", "libs/model", "peer/agent", "peer/core", "peer/proxy"];

/// The contents of files, by their paths.
type Texts = BTreeMap<PathBuf, String>;

#[test]
fn the_generated_constants_are_up_to_date() -> Result<()> {
    let folder = workspace().join(GENERATED);
    let expected = generate(&folder)?;
    if env::var("ESPALIER_GENERATE").is_ok_and(|mode| mode == "write") {
        files::remove(&folder)?;
        expected.iter().try_for_each(|(path, text)| files::write(path, text))?;
    }
    let found = typescript_in(&folder)?;
    let paths = expected.keys().chain(found.keys());
    let stale: BTreeSet<&PathBuf> =
        paths.filter(|path| expected.get(*path) != found.get(*path)).collect();
    ensure!(stale.is_empty(), "out of date: {stale:#?}\nto fix it: {REGENERATE}");
    Ok(())
}

fn generate(folder: &Path) -> Result<Texts> {
    let mut imports = Imports::default();
    for importing in IMPORTING {
        for (path, text) in typescript_in(&workspace().join(importing))? {
            imports.add(&text).with_context(|| path.display().to_string())?;
        }
    }
    let mut texts = Texts::new();
    for (module, names) in &imports.by_module {
        let text = module_text(module, names).with_context(|| format!("constants/{module}.js"))?;
        texts.insert(folder.join(format!("{module}.ts")), text);
    }
    Ok(texts)
}

fn module_text(module: &str, names: &BTreeSet<String>) -> Result<String> {
    let source = rust_file(module)?;
    let constants = RustModule::parse(&files::read(&source)?)?.to_typescript(names)?;
    Ok(format!("// Generated from {source}. Durations are in ms.\n// {REGENERATE}\n{constants}"))
}

/// Returns the file that defines a module such as `core/engine/links`.
fn rust_file(module: &str) -> Result<String> {
    let (name, path) = module.split_once('/').context("name a crate and one of its modules")?;
    let folder = CRATES.iter().find(|folder| Path::new(folder).ends_with(name));
    let folder = folder.with_context(|| format!("{name} is none of {CRATES:?}"))?;
    let candidates = [format!("{folder}/src/{path}.rs"), format!("{folder}/src/{path}/mod.rs")];
    let file = candidates.into_iter().find(|file| workspace().join(file).exists());
    file.with_context(|| format!("{folder} has no module {path}"))
}

fn typescript_in(path: &Path) -> Result<Texts> {
    let mut texts = Texts::new();
    if path.is_dir() {
        for name in files::list(path)? {
            texts.extend(typescript_in(&path.join(name))?);
        }
    } else if path.extension().is_some_and(|extension| extension == "ts") {
        texts.insert(path.to_owned(), files::read(path)?);
    }
    Ok(texts)
}

//! The licences of everything from other projects that the programs contain. Most of them demand
//! that their text is passed on with the programs.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use super::bill::Components;
use crate::cargo::metadata;
use crate::files::{list, read};

/// The name of the file in the packages.
pub(super) const FILE: &str = "licences.txt";

/// The licences of the npm packages in the pages that the orchestrator embeds.
const PAGES: [&str; 2] =
    ["web/player/dist/assets/licences.txt", "web/dashboard/dist/assets/licences.txt"];

/// Returns the licences of the components, each text once, below the names of its crates.
///
/// # Errors
///
/// When cargo cannot list the packages, or a file cannot be read.
pub(super) fn texts(components: &Components) -> Result<String> {
    let metadata = metadata("--locked")?;
    let mut names = BTreeMap::<String, Vec<String>>::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let of = |key: &str| package[key].as_str().unwrap_or_default();
        let (name, version) = (of("name"), of("version"));
        if !components.contains_key(&format!("pkg:cargo/{name}@{version}")) {
            continue;
        }
        let directory = Path::new(of("manifest_path")).parent();
        let named = format!("{name} {version}: {}", of("license"));
        let texts = licences_in(directory.context("a manifest is in a directory")?)?;
        for text in texts {
            names.entry(text).or_default().push(named.clone());
        }
    }
    let mut parts: Vec<String> = names
        .into_iter()
        .map(|(text, crates)| format!("{}\n\n{text}\n", crates.join("\n")))
        .collect();
    parts.sort();
    for page in PAGES {
        parts.push(read(page)?);
    }
    Ok(parts.join(&format!("\n{}\n\n", "-".repeat(80))))
}

/// Returns the texts of a crate's licences and notices. A crate without any has Apache's licence,
/// or one that does not ask for its text.
fn licences_in(directory: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for name in list(directory)? {
        let path = directory.join(&name);
        if path.is_file() && is_licence(&name) {
            let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
            let text = String::from_utf8_lossy(&text).replace("\r\n", "\n");
            texts.push(text.trim().to_owned());
        }
    }
    if texts.is_empty() {
        texts.push(read("LICENSE-APACHE")?.trim().to_owned());
    }
    Ok(texts)
}

fn is_licence(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let beginnings = ["licen", "copying", "copyright", "notice", "unlicen"];
    beginnings.iter().any(|beginning| name.starts_with(beginning)) && !name.ends_with(".rs")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::cargo;
    use crate::process::output;
    use serde_json::json;

    #[test]
    fn files_with_licences_are_recognized() {
        for (name, expected) in [
            ("LICENSE-MIT", true),
            ("LICENCE.txt", true),
            ("COPYING", true),
            ("NOTICE", true),
            ("license.rs", false),
            ("README.md", false),
        ] {
            assert_eq!(is_licence(name), expected, "{name}");
        }
    }

    #[test]
    fn every_component_has_a_licence_and_each_text_occurs_once() {
        let components = ["anyhow", "serde_json"].map(|name| {
            let tree = output(&mut cargo([
                "tree",
                "--locked",
                "--depth=0",
                "--prefix=none",
                "--package",
                name,
            ]));
            let tree = tree.unwrap();
            let version =
                tree.split_whitespace().nth(1).unwrap().trim_start_matches('v').to_owned();
            (format!("pkg:cargo/{name}@{version}"), json!({}))
        });
        let texts = texts(&components.into()).unwrap();
        assert!(texts.contains("\nserde_json "), "{texts}");
        assert_eq!(
            texts.matches("\nanyhow ").count() + usize::from(texts.starts_with("anyhow ")),
            2
        );
        assert_eq!(
            texts.matches("Permission is hereby granted, free of charge, to any\nperson").count(),
            1
        );
        assert!(texts.contains("hls.js"), "the pages' licences are missing");
    }
}

//! The bill of materials: everything from other projects that the programs contain.
//!
//! It has the crates that are linked into the programs, and the npm packages in the pages that
//! every node serves. It does not have what only the build uses: procedural macros, build scripts,
//! tools.
//!
//! Format: <https://cyclonedx.org/docs/1.5/json/>

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};

use super::VERSION;
use crate::cargo::{PROGRAMS, cargo};
use crate::files::read_json;
use crate::process::output;

/// The lock files of the pages that the orchestrator embeds.
const PAGES: [&str; 2] = ["web/package-lock.json", "web/dashboard/package-lock.json"];

/// Components by their package URLs.
pub(super) type Components = BTreeMap<String, Value>;

/// Returns everything from other projects that the programs contain.
///
/// # Errors
///
/// When cargo cannot list the dependencies, or a lock file is missing.
pub(super) fn components(triple: &str) -> Result<Components> {
    // `cargo metadata` also lists optional dependencies that are not compiled.
    let words = ["tree", "--locked", "--no-dedupe", "--prefix=none"];
    let mut tree = cargo(words);
    tree.args(["--edges=normal,no-proc-macro", "--format={p}|{l}"])
        // This package only chooses features, and has no code.
        .args(["--prune=espalier-unified-dependencies", "--target", triple])
        .args(PROGRAMS.iter().flat_map(|package| ["--package", package]));
    let mut components = crates(&output(&mut tree)?);
    for lock in PAGES {
        components.extend(npm_packages(&read_json(lock.as_ref())?));
    }
    Ok(components)
}

/// Returns the bill of materials in CycloneDX's JSON format.
pub(super) fn of_materials(components: &Components) -> String {
    let bill = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": {
            "type": "application",
            "name": "espalier",
            "version": VERSION,
            "licenses": [{ "expression": "MIT OR Apache-2.0" }],
        }},
        "components": components.values().collect::<Vec<_>>(),
    });
    format!("{bill:#}\n")
}

/// Returns the crates in lines such as `bytes v1.12.0|MIT`. Espalier's own crates are left out:
/// cargo prints their directories behind the version.
fn crates(tree: &str) -> Components {
    let lines = tree.lines().filter_map(|line| line.split_once('|'));
    let named = lines.filter_map(|(package, licence)| {
        let (name, version) = package.split_once(" v")?;
        // Old manifests separate alternatives with a slash, which SPDX expressions do not have.
        let alternatives: Vec<&str> = licence.split('/').map(str::trim).collect();
        let reference = format!("pkg:cargo/{name}@{version}");
        let component = component(name, version, &reference, &alternatives.join(" OR "));
        (!version.contains(' ')).then_some((reference, component))
    });
    named.collect()
}

/// Returns the packages in a lock file that do not only serve development.
fn npm_packages(lock: &Value) -> Components {
    let packages = lock["packages"].as_object().into_iter().flatten();
    let shipped = packages.filter(|(_, package)| package["dev"] != true && package["link"] != true);
    let named = shipped.filter_map(|(path, package)| {
        let name = path.rsplit_once("node_modules/")?.1;
        let version = package["version"].as_str()?;
        // In a package URL, the `@` of a scope is escaped.
        let reference = format!("pkg:npm/{}@{version}", name.replace('@', "%40"));
        let licence = package["license"].as_str().unwrap_or_default();
        let component = component(name, version, &reference, licence);
        Some((reference, component))
    });
    named.collect()
}

fn component(name: &str, version: &str, reference: &str, licence: &str) -> Value {
    let mut component = json!({
        "type": "library",
        "bom-ref": reference,
        "name": name,
        "version": version,
        "purl": reference,
    });
    if !licence.is_empty() {
        component["licenses"] = json!([{ "expression": licence }]);
    }
    component
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crates_of_others_are_listed_once() {
        let tree = "espalier-cli v0.2.0 (/src/cli)|MIT OR Apache-2.0\n\
                    bytes v1.12.0|MIT\nold v0.1.0|Apache-2.0 / MIT\nbytes v1.12.0|MIT\n\n";
        let components = crates(tree);
        let references: Vec<&String> = components.keys().collect();
        assert_eq!(references, ["pkg:cargo/bytes@1.12.0", "pkg:cargo/old@0.1.0"]);
        let licence = &components["pkg:cargo/old@0.1.0"]["licenses"][0]["expression"];
        assert_eq!(licence, "Apache-2.0 OR MIT");
    }

    #[test]
    fn npm_packages_for_development_are_left_out() {
        let lock = json!({ "packages": {
            "": { "version": "1.0.0" },
            "player": { "version": "1.0.0" },
            "node_modules/@espalier/player": { "link": true },
            "node_modules/@scope/page": { "version": "2.0.0", "license": "MIT" },
            "node_modules/linter": { "version": "3.0.0", "dev": true },
        }});
        let references: Vec<String> = npm_packages(&lock).into_keys().collect();
        assert_eq!(references, ["pkg:npm/%40scope/page@2.0.0"]);
    }
}

//! Checks that cargo builds shared dependencies with the same features for every selection of
//! packages.
//!
//! Cargo compiles a dependency with all features that the selected packages ask for. A different
//! selection can therefore compile the dependency, and everything that depends on it, again. The
//! package `espalier-unified-dependencies` asks for the features that the whole workspace needs, and every
//! other package depends on it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cargo::{PROGRAMS, cargo, metadata};
use crate::console::say;
use crate::process::output;

/// The command that fixes the findings of the check.
const MEND: &str = "cargo install --locked cargo-hakari && cargo hakari generate";

/// A compiled library: its description (package, kind and optimization level) and its features.
type Unit = (String, String);

/// Compares what cargo compiles for each package alone with what it compiles for the workspace.
///
/// # Errors
///
/// When dependencies would be compiled again, or when cargo cannot list what it compiles. The error
/// names the dependencies.
pub(crate) fn check() -> Result<()> {
    let all = units(&["--workspace", "--lib", "--bins", "--tests"])?;
    let programs = PROGRAMS.iter().flat_map(|package| ["--package", *package]);
    let mut offences = BTreeMap::new();
    let mut compare = |what: &str, selection: &[&str]| -> Result<()> {
        for (dependency, features) in units(selection)?.difference(&all) {
            offences
                .entry(format!("{dependency} with [{features}]"))
                .or_insert_with(|| what.to_owned());
        }
        Ok(())
    };
    compare("the demo", &programs.collect::<Vec<_>>())?;
    for package in packages()? {
        compare(&package, &["--package", &package, "--bins", "--tests", "--all-features"])?;
    }
    let shown: Vec<String> =
        offences.iter().map(|(unit, package)| format!("{package} alone builds {unit}")).collect();
    ensure!(
        shown.is_empty(),
        "dependencies would be compiled again:\n{}\nto fix it: {MEND}",
        shown.join("\n")
    );
    say(
        "each package builds the shared dependencies with the same features as the whole workspace",
    );
    Ok(())
}

/// Returns the names of the workspace's packages.
fn packages() -> Result<Vec<String>> {
    let metadata = metadata("--no-deps")?;
    let packages = metadata["packages"].as_array().context("no packages")?;
    let names = packages.iter().filter_map(|package| package["name"].as_str());
    Ok(names.map(str::to_owned).collect())
}

/// Returns the libraries that cargo would compile for a selection of packages. Test builds of
/// libraries are left out.
fn units(selection: &[&str]) -> Result<BTreeSet<Unit>> {
    let words = ["build", "--unit-graph", "-Zunstable-options"];
    // `--unit-graph` is unstable. `RUSTC_BOOTSTRAP` makes a stable cargo accept it.
    let printed = output(cargo(words).args(selection).env("RUSTC_BOOTSTRAP", "1"))?;
    let graph: Value = serde_json::from_str(&printed)
        .context("the output of cargo build --unit-graph is not JSON")?;
    let units = graph["units"].as_array().context("no units")?;
    let libraries =
        units.iter().filter(|unit| unit["mode"] == "build" && unit["target"]["kind"][0] != "bin");
    libraries.map(unit).collect()
}

fn unit(unit: &Value) -> Result<Unit> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let package = text(&unit["pkg_id"]).context("a package")?;
    let package = package.rsplit_once('#').map_or(&*package, |(_, name)| name);
    let kind = text(&unit["target"]["kind"][0]).context("a kind")?;
    // Build scripts and procedural macros are not optimized. The level tells their dependencies
    // from those of the programs.
    let level = text(&unit["profile"]["opt_level"]).context("a level")?;
    let features = unit["features"].as_array().context("features")?;
    let features: Vec<&str> = features.iter().filter_map(Value::as_str).collect();
    Ok((format!("{package} ({kind}, level {level})"), features.join(", ")))
}

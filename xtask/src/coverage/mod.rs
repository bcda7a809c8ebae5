//! Measures which lines of the viewer's engines the cases in `proto/conformance` run, in both ports.
//!
//! Other tests do not count, because only these cases show that the ports behave alike.

mod report;
mod rust;
mod typescript;

use anyhow::Result;

use self::report::Report;
use crate::cargo::in_target;
use crate::console::say;
use crate::files;

/// An engine, with the tests that play its cases.
struct Engine {
    name: &'static str,
    rust: rust::Port,
    typescript: typescript::Port,
}

const ENGINES: [Engine; 2] = [
    Engine {
        name: "relay",
        rust: rust::Port {
            package: "espalier-peer-core",
            sources: "peer/core/src",
            program: "--test=engine",
            tests: &["the_engine_passes_the_conformance_cases"],
        },
        typescript: typescript::Port {
            sources: &["client/src/engine"],
            shells: &[],
            tests: "client/test/conformance.test.ts",
        },
    },
    Engine {
        name: "proxy",
        rust: rust::Port {
            package: "espalier-peer-proxy",
            sources: "peer/proxy/src",
            program: "--lib",
            tests: &["conformance", "the_shared_cases"],
        },
        typescript: typescript::Port {
            sources: &["client/src/membership", "client/src/players"],
            shells: &[
                "admission_client",
                "figures",
                "lookup",
                "meter",
                "playback",
                "requests",
                "supply",
            ],
            tests: "_conformance.test.ts",
        },
    },
];

#[derive(Debug, clap::Args)]
pub(crate) struct CoverageArgs {
    /// The engine to measure [default: all]
    #[arg(value_parser = ENGINES.map(|engine| engine.name))]
    engine: Option<String>,
}

/// Prints the coverage of each port, and writes the lines that no case runs to `target/coverage`.
///
/// # Errors
///
/// When a tool cannot be installed, or a case fails.
pub(crate) fn run(args: &CoverageArgs) -> Result<()> {
    let is_chosen = |engine: &&Engine| args.engine.as_ref().is_none_or(|name| name == engine.name);
    let directory = in_target("coverage")?;
    let mut summaries = Vec::new();
    for engine in ENGINES.iter().filter(is_chosen) {
        let own = directory.join(engine.name);
        files::create_empty(&own)?;
        let rust = engine.rust.measure(&own.join("rust"))?;
        let typescript = engine.typescript.measure(&own.join("typescript"))?;
        files::write(&own.join("missed.txt"), rust.missed_lines()? + &typescript.missed_lines()?)?;
        summaries.push(summary(engine.name, "Rust", &rust));
        summaries.push(summary(engine.name, "TypeScript", &typescript));
    }
    say(summaries.concat());
    say(format!("the lines that no case runs are in {}/*/missed.txt", directory.display()));
    Ok(())
}

fn summary(engine: &str, language: &str, report: &Report) -> String {
    format!("\n{engine} engine in {language}: {}\n{}", report.total(), report.worst_files())
}

//! Runs `proto/conformance/relay.json`, which defines the behaviour of a relay engine as data. The
//! engine for browsers runs the same file (`web/client/test/conformance.test.ts`), so that both
//! behave alike.
//!
//! With `ESPALIER_CONFORMANCE=write`, the test writes the file again from the cases in this folder
//! and the commands of this engine.

mod bypass;
mod cases;
mod epochs;
mod helpers;
mod joins;
mod late;
mod limits;
mod mesh;
mod noise;
mod overdue;
mod parts;
mod player;
mod reads;
mod replaced;
mod replay;
mod schedule;
mod script;
mod seeks;
mod shift;
mod stripes;
mod switches;
mod unread;
mod waits;
mod whole;

use std::path::PathBuf;

use serde_json::Value;

fn path() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../proto/conformance/relay.json")
}

#[test]
fn the_engine_passes_the_conformance_cases() {
    if std::env::var("ESPALIER_CONFORMANCE").is_ok_and(|mode| mode == "write") {
        let written = replay::fill(cases::all());
        let text = serde_json::to_string_pretty(&written).expect("JSON");
        std::fs::write(path(), text + "\n").expect("written");
    }
    let text = std::fs::read_to_string(path()).expect("the suite");
    let suite: Value = serde_json::from_str(&text).expect("JSON");
    let cases = suite["cases"].as_array().expect("cases");
    assert!(cases.len() >= 10, "{} cases", cases.len());
    for case in cases {
        let name = case["name"].as_str().expect("a name");
        let (outputs, figures) = replay::play(&suite, case);
        for (step, outputs) in case["steps"].as_array().expect("steps").iter().zip(outputs) {
            assert_eq!(step["expect"], Value::from(outputs), "{name}: {step}");
        }
        let expected = case.get("figures");
        assert!(expected.is_none_or(|it| *it == figures), "{name}: {figures}");
    }
}

#[test]
fn the_conformance_file_is_up_to_date() {
    let text = std::fs::read_to_string(path()).expect("the suite");
    let suite: Value = serde_json::from_str(&text).expect("JSON");
    assert!(suite == replay::fill(cases::all()), "run these tests with ESPALIER_CONFORMANCE=write");
}

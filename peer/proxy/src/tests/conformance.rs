//! Runs the cases that the proxy engine of browsers runs too.

mod stream;
mod viewer;

use espalier_peer_core::Event::PlayerMeasured;
use serde_json::{Value, json};

use self::viewer::Viewer;

#[test]
fn the_engine_answers_as_the_shared_cases_say() {
    let suite: Value =
        serde_json::from_str(include_str!("../../../../proto/conformance/proxy.json")).unwrap();
    let cases = suite["cases"].as_object().unwrap();
    let failed = cases.iter().filter_map(|(name, case)| Some((name, run(case).err()?)));
    let failures: Vec<_> = failed.map(|(name, error)| format!("{name}: {error}")).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_recording_may_become_shorter_but_a_live_playlist_that_does_so_is_outdated() {
    for (is_recording, listed) in [(true, 2), (false, 3)] {
        let mut viewer = Viewer::new(&json!({ "is_recording": is_recording }));
        viewer.playlist(0);
        viewer.stream.listed.pop();
        viewer.now += stream::SEGMENT;
        assert_eq!(viewer.playlist(0).matches("#EXTINF").count(), listed);
    }
}

#[test]
fn a_new_relay_engine_learns_how_fast_the_players_last_download_was() {
    let mut viewer = Viewer::new(&json!({}));
    assert_eq!(viewer.play(&json!({ "signed": "never" }))["answer"], "cdn");
    let told = viewer.restart_agent();
    assert!(told.iter().any(|event| matches!(event, PlayerMeasured { .. })), "{told:?}");
}

fn run(case: &Value) -> Result<(), String> {
    let mut viewer = Viewer::new(case);
    for step in case["steps"].as_array().unwrap() {
        for _ in 0..step["count"].as_u64().unwrap_or(1) {
            for (key, found) in viewer.play(step).as_object().unwrap() {
                let expected = step["native"].get(key).or(step.get(key));
                if expected.is_some_and(|expected| expected != found) {
                    return Err(format!("{key} is {found} in {step}"));
                }
            }
        }
        if viewer.finding() != step["finding"].as_str() {
            return Err(format!("the finding is {:?} after {step}", viewer.finding()));
        }
    }
    Ok(())
}

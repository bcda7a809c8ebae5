//! Runs the cases that pages run too, and tests what only apps decide.

use std::time::Duration;

use espalier_media::TrackKind;
use serde_json::{Value, json};

use super::obstacle::Gates;
use super::startup::Startup;
use super::*;

const SECOND: Duration = Duration::from_secs(1);
const TARGET: Duration = Duration::from_secs(2);

fn cases(section: &str) -> Value {
    let text = include_str!("../../../../proto/conformance/membership.json");
    serde_json::from_str::<Value>(text).unwrap()[section].take()
}

fn millis(value: &Value) -> Option<Duration> {
    value.as_u64().map(Duration::from_millis)
}

fn has(list: &Value, word: &str) -> bool {
    list.as_array().is_some_and(|words| words.contains(&json!(word)))
}

fn name_of(unused: Unused) -> &'static str {
    match unused {
        Unused::Idle => "idle",
        Unused::Useless => "useless",
        Unused::Late => "late",
    }
}

#[test]
fn a_start_ends_as_the_shared_cases_say() {
    for case in cases("startup").as_array().unwrap() {
        let startup = Startup {
            began_at: Duration::ZERO,
            is_buffered: case["is_buffered"] == true,
            quiet_since: millis(&case["quiet_since_ms"]),
        };
        assert_eq!(
            case["has_ended"],
            startup.has_ended(millis(&case["now_ms"]).unwrap()),
            "{case}"
        );
    }
}

/// Makes a player's request. The tree delivers only while the viewer is in it.
fn request(participation: &mut Participation, player: &str, is_in_tree: bool, now: Duration) {
    participation.requested_at = Some(now);
    if player == "reads_other" {
        return;
    }
    participation.matched(now);
    participation.linger((player == "is_shifted").then_some(now));
    if is_in_tree && player != "misses" {
        participation.timed(now, 1_000, player == "is_late");
        participation.taken(now);
    }
}

/// Polls each second. Returns the seconds at which the phase changes, with the new phase.
fn changes(case: &Value) -> Vec<String> {
    let segment = case["segment_s"].as_u64().unwrap_or(2);
    let mut participation = Participation::default();
    participation.segment = Duration::from_secs(segment);
    let mut changes = Vec::new();
    let mut unused = None;
    let mut first = 1;
    for step in case["steps"].as_array().unwrap() {
        let player = step["player"].as_str().unwrap();
        let last = step["until_s"].as_u64().unwrap();
        if step["discontinuity"] == true {
            participation.changed(Duration::from_secs(first));
        }
        for second in (first..=last).filter(|_| player != "sleeps") {
            let now = Duration::from_secs(second);
            if second % segment == 0 && player != "pauses" {
                request(&mut participation, player, unused.is_none(), now);
            }
            let before = unused;
            unused = participation.poll(now, before.is_none());
            if unused != before {
                changes.push(format!("{second} {}", unused.map_or("in", name_of)));
            }
        }
        first = last + 1;
    }
    changes
}

#[test]
fn a_viewer_leaves_and_returns_as_the_shared_cases_say() {
    for (name, case) in cases("participation").as_object().unwrap() {
        assert_eq!(json!(changes(case)), case["changes"], "{name}");
    }
}

#[test]
fn the_first_obstacle_is_that_of_the_shared_cases() {
    for case in cases("obstacles").as_array().unwrap() {
        let gates = Gates {
            is_absent: has(&case["gates"], "absent"),
            is_watermarked: has(&case["gates"], "watermarked"),
            unused: has(&case["gates"], "late").then_some(Unused::Late),
            is_waiting: has(&case["gates"], "waiting"),
            is_needed: has(&case["gates"], "needed"),
        };
        let name = gates.obstacle().map(|obstacle| match obstacle {
            Obstacle::Absent => "absent",
            Obstacle::Watermarked => "watermarked",
            Obstacle::Unused(unused) => name_of(unused),
            Obstacle::Waiting => "waiting",
            Obstacle::NotNeeded => "not_needed",
        });
        assert_eq!(name, case["obstacle"].as_str(), "{case}");
    }
}

#[test]
fn a_refused_viewer_pauses_as_the_shared_cases_say() {
    for case in cases("refusals").as_array().unwrap() {
        let pause = Setback::Refused.pause(case["random"].as_f64().unwrap());
        assert_eq!(Some(pause), millis(&case["pause_ms"]));
    }
}

fn visitor(step: &Value) -> Visitor {
    let is = |word| has(&step["is"], word);
    let consent = match step["consent"].as_str() {
        Some("off") => Consent::Off,
        Some("receive") => Consent::Receive,
        _ => Consent::Share,
    };
    Visitor {
        offer: Offer { consent, upload_bps: 5_000_000, is_mobile: is("mobile") },
        is_known: is("known"),
        is_watching: !is("idle"),
        has_session: is("in_session"),
        is_paused: is("paused"),
        obstacle: is("watermarked").then_some("marked_per_viewer"),
        bytes_from_cdn: 0,
        download_bps: 0,
    }
}

/// A step without an answer gets one that counts the viewer, and `null` means that none comes.
fn answer(step: &Value) -> Option<Verdict> {
    let usual = json!({ "again_ms": 5_000, "needed": true });
    let answer = step.get("answer").unwrap_or(&usual);
    Some(Verdict {
        again: millis(&answer["again_ms"])?,
        is_needed: answer["needed"] == true,
        place: answer["place"].as_u64().unwrap_or(0).try_into().unwrap(),
    })
}

#[test]
fn a_viewer_checks_in_as_the_shared_cases_say() {
    for (name, steps) in cases("check_ins").as_object().unwrap() {
        let mut admission = Admission::default();
        for step in steps.as_array().unwrap() {
            let check_in = admission.check_in(&visitor(step));
            assert_eq!(check_in.is_none(), step["says"].is_null(), "{name}: {step}");
            let Some(check_in) = check_in else { continue };
            let said = json!({
                "agreed": check_in.agreed,
                "upload_bps": check_in.upload_bps,
                "admitted": check_in.admitted,
                "place": check_in.place,
                "in_tree": check_in.in_tree,
                "outside": check_in.outside,
            });
            for (field, expected) in step["says"].as_object().unwrap() {
                assert_eq!(&said[field], expected, "{name}: {field} in {step}");
            }
            let verdict = admission.answered(answer(step));
            if let Some(interval) = millis(&step["looks_after_ms"]) {
                assert_eq!(admission.poll_interval(), interval, "{name}: {step}");
            }
            if let Some(shares) = step["shares"].as_bool() {
                assert_eq!(verdict.shares(), shares, "{name}: {step}");
            }
        }
    }
}

fn welcome_app() -> App {
    App {
        consent: Consent::Share,
        is_paused: false,
        is_changed: false,
        has_agent: false,
        is_watermarked: false,
        verdict: Some(Verdict { again: Duration::ZERO, is_needed: true, place: 0 }),
        retry: Retry::default(),
    }
}

#[test]
fn a_starting_player_has_the_connection_and_a_silent_one_leaves() {
    let at = |ms: u64| Duration::from_millis(100_000 + ms);
    let mut presence = Presence::default();
    let outside = welcome_app();
    assert_eq!(outside.review(&mut presence, at(0)), Step::Wait);
    presence.requested(TARGET, at(0));
    let steps = [3_900, 4_000].map(|ms| outside.review(&mut presence, at(ms)));
    assert_eq!(steps, [Step::Wait, Step::Join]);
    presence.loaded(at(500));
    let steps = [600, 700].map(|ms| outside.review(&mut presence, at(ms)));
    assert_eq!(steps, [Step::Wait, Step::Join]);
    let inside = App { has_agent: true, ..outside };
    let steps = [9_900, 10_100].map(|ms| inside.review(&mut presence, at(ms)));
    assert_eq!(steps, [Step::Stay, Step::Leave(Departure::Obstacle(Obstacle::Absent))]);
}

#[test]
fn an_app_leaves_a_tree_with_other_bytes_for_ever_longer_whatever_the_node_says() {
    let mut presence = Presence::default();
    let mut app = welcome_app();
    let mut left_at = None;
    let mut pauses = Vec::new();
    for now in (0..250).map(|number| TARGET * number) {
        presence.requested(TARGET, now);
        app.retry.admitted();
        match app.review(&mut presence, now) {
            Step::Join => {
                app.has_agent = true;
                pauses.extend(left_at.map(|left_at: Duration| (now - left_at).as_secs()));
            }
            Step::Leave(departure) => {
                assert_eq!(departure, Departure::Obstacle(Obstacle::Unused(Unused::Useless)));
                app.has_agent = false;
                left_at = Some(now);
            }
            Step::Stay | Step::Wait => {}
        }
    }
    assert_eq!(pauses, [8, 16, 32, 64, 120, 120]);
}

#[test]
fn a_node_can_end_the_pause_after_a_refusal_but_not_that_after_a_failed_start() {
    let mut presence = Presence::default();
    presence.requested(TARGET, Duration::ZERO);
    for (setback, then) in [(Setback::Refused, Step::Join), (Setback::NotStarted, Step::Wait)] {
        let mut app = App { retry: Retry::after(setback, 0.5, Duration::ZERO), ..welcome_app() };
        assert_eq!(app.review(&mut presence, SECOND * 5), Step::Wait);
        app.retry.admitted();
        assert_eq!(app.review(&mut presence, SECOND * 5), then);
    }
}

#[test]
fn the_end_of_an_ad_break_brings_a_viewer_back() {
    let zero = Duration::from_secs(100);
    let mut presence = Presence::default();
    (0..7).for_each(|number| presence.requested(TARGET, zero + TARGET * number));
    assert!(presence.is_useless(zero + SECOND * 12));
    presence.entered(TrackKind::Variant, 1, zero + SECOND * 12);
    assert!(!presence.is_useless(zero + SECOND * 12));
}

//! Runs with real relay engines: the same seed gives the same run, and the planner's invariants
//! hold throughout.

use super::without_timings;
use espalier_planner_bench::{Engine, PlannerRun, Report, RunError, Scenario, Subject};

fn run(name: &str, peers: u32, seed: u64, engine: Engine) -> PlannerRun {
    let mut scenario = Scenario::load(name).unwrap().with_peers(peers);
    (scenario.past_seconds, scenario.warm_seconds) = (10_000, 30);
    scenario.seconds = 60;
    if let Some(loss) = &mut scenario.loss {
        loss.at_seconds = 10;
    }
    PlannerRun {
        scenario,
        seed,
        subject: Subject::Planner,
        engine,
        check_every: Some(20),
        replay_from_snapshot: false,
    }
}

fn play(name: &str, peers: u32, seed: u64, engine: Engine) -> Report {
    run(name, peers, seed, engine).play(|_| {}).unwrap()
}

#[test]
fn the_same_seed_is_the_same_run_to_the_last_byte() {
    let play = |seed| play("steady", 16, seed, Engine::Relay);
    let (one, again, other) = (play(5), play(5), play(6));
    assert_eq!(one.findings, Vec::<String>::new());
    assert_eq!(without_timings(&one), without_timings(&again));
    assert_ne!(one.state_hash, other.state_hash);
}

/// Runs a scenario with real relay engines and checks the planner's invariants on the way.
fn is_played_by_real_engines(name: &str) {
    let report = play(name, 36, 2, Engine::Relay);
    assert_eq!(report.findings, Vec::<String>::new());
    let relay = report.relay.as_ref().unwrap();
    assert_eq!(relay.corrupt_chunks, 0);
    assert!(relay.received_bytes > 0 && report.averages.offload > 0.5, "{report:?}");
}

#[test]
fn real_engines_play_the_steady_scenario() {
    is_played_by_real_engines("steady");
}

#[test]
fn real_engines_play_several_renditions() {
    is_played_by_real_engines("abr");
}

#[test]
fn real_engines_play_through_the_loss_of_a_region() {
    is_played_by_real_engines("region-loss");
}

#[test]
fn real_engines_play_behind_hostile_nats() {
    is_played_by_real_engines("nat-hostile");
}

#[test]
fn too_many_for_real_engines_are_refused() {
    let refused = run("steady", 1_000_000, 1, Engine::Relay).play(|_| {});
    assert!(matches!(refused, Err(RunError::TooMany { peers: 1_000_000 })));
}

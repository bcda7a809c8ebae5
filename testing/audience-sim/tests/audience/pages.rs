//! Holds simulated pages to what real browsers do, and lets them meet native peers.

use espalier_testing_audience_sim::FrontEnd;
use espalier_testing_audience_sim::audience::{Delivery, Figures, Scene};

use crate::scene;

/// The speed of the computer on whose one core `hd` and `wifi` ran, by the encoder's CPU time.
const SLOW: f64 = 0.73;
/// The speed of the one that ran `visits` in sixteen homes. It is fitted.
const CROWDED: f64 = 0.76;

/// Checks the median of three seeds against that of real browsers. `docs/internals/simulators.md` has the commands
/// that measure them. A change to the engines needs new measurements.
fn resembles_browsers(scene: Scene, offload: fn(&Figures) -> f64, real: f64, points: f64) {
    let mut simulated = [1, 2, 3].map(|seed| offload(&scene.run(seed, Delivery::Espalier)));
    simulated.sort_by(f64::total_cmp);
    eprintln!("{}: {simulated:.1?} beside {real}", scene.name);
    assert!((simulated[1] - real).abs() <= points, "{simulated:.1?} instead of {real}");
}

#[test]
fn short_visits_with_cpu_time_to_spare() {
    resembles_browsers(scene("visits"), Figures::total_offload, 70.7, 10.0);
}

#[test]
fn short_visits_on_a_full_cpu() {
    let crowd = scene("visits").with_homes(16).with_speed(CROWDED);
    resembles_browsers(crowd, Figures::total_offload, 8.5, 10.0);
}

#[test]
fn hd_with_cpu_time_to_spare() {
    resembles_browsers(scene("browsers-hd"), Figures::offload, 74.8, 5.0);
}

#[test]
fn hd_on_a_full_cpu() {
    let overloaded = scene("browsers-hd").with_cores(1).with_speed(SLOW);
    resembles_browsers(overloaded, Figures::offload, 1.8, 5.0);
}

#[test]
fn wifi_with_cpu_time_to_spare() {
    resembles_browsers(scene("browsers-wifi"), Figures::offload, 73.9, 5.0);
}

#[test]
fn wifi_on_a_full_cpu() {
    let overloaded = scene("browsers-wifi").with_cores(1).with_speed(SLOW);
    resembles_browsers(overloaded, Figures::offload, -5.8, 5.0);
}

#[test]
fn pages_go_on_sharing_when_their_cpu_is_just_full() {
    let crowd = scene("visits").with_cores(1).run_all(&(1..4), Delivery::Espalier);
    assert!(crowd.cores_busy() > 0.9, "{}", crowd.cores_busy());
    assert!(crowd.total_offload() > 45.0, "{}", crowd.total_offload());
}

#[test]
fn a_seed_gives_the_same_run_of_pages_again() {
    let run = || scene("visits").with_homes(3).run(1, Delivery::Espalier);
    assert_eq!(run(), run());
}

#[test]
fn pages_with_the_script_and_native_peers_form_one_tree() {
    let mixed = scene("wired").with_homes(4).with_pages(50).with_front_end(FrontEnd::Script);
    let offload = mixed.run(1, Delivery::Espalier).offload();
    assert!(offload > 73.0, "{offload}");
}

#[test]
fn a_page_and_a_native_peer_open_further_connections_against_loss() {
    // One such connection carries a quarter of the stream, and a pair can save 50 %.
    let figures = scene("hd-far-lossy").with_homes(2).with_pages(50).run(1, Delivery::Espalier);
    assert!(figures.offload() > 40.0, "{}", figures.offload());
}

#[test]
fn pages_follow_the_waiting_room() {
    let refusing =
        scene("budget").with_homes(6).with_origin(15).with_consent(0).with_wider_uplink();
    let figures = refusing.with_pages(100).run(1, Delivery::Espalier);
    assert!(figures.waiting() >= 2.0, "{}", figures.waiting());
    assert!(figures.load() <= 15.0, "{}", figures.load());
}

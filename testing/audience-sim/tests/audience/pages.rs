//! Holds simulated pages to what real browsers do, and lets them meet native peers.

use espalier_testing_audience_sim::FrontEnd;
use espalier_testing_audience_sim::audience::{Delivery, Figures, Scene};

use crate::scene;

/// The speeds of the computers that had no CPU time to spare, relative to those that had. The first follows from the
/// measured costs of operations, and both from the encoder's CPU time.
const SLOW_FOR_HD: f64 = 0.42;
const SLOW_FOR_VISITS: f64 = 0.59;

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
fn short_visits_on_a_cpu_that_is_just_full() {
    // The hypervisor took a twentieth of the real run's time.
    let crowd = scene("visits").with_homes(16).with_speed(0.95);
    resembles_browsers(crowd, Figures::total_offload, 26.2, 10.0);
}

#[test]
fn short_visits_on_a_full_cpu() {
    let crowd = scene("visits").with_homes(16).with_speed(SLOW_FOR_VISITS);
    resembles_browsers(crowd, Figures::total_offload, -2.6, 10.0);
}

#[test]
fn hd_with_cpu_time_to_spare() {
    resembles_browsers(scene("browsers-hd"), Figures::offload, 74.8, 5.0);
}

#[test]
fn hd_on_a_full_cpu() {
    let slow = scene("browsers-hd").with_speed(SLOW_FOR_HD);
    resembles_browsers(slow, Figures::total_offload, 0.1, 5.0);
    resembles_browsers(slow.with_cores(1), Figures::total_offload, -3.6, 5.0);
}

#[test]
fn wifi_with_cpu_time_to_spare() {
    resembles_browsers(scene("browsers-wifi"), Figures::offload, 73.9, 5.0);
}

#[test]
fn wifi_on_a_full_cpu() {
    let slow = scene("browsers-wifi").with_speed(SLOW_FOR_HD);
    resembles_browsers(slow, Figures::total_offload, -0.8, 5.0);
    resembles_browsers(slow.with_cores(1), Figures::total_offload, -5.9, 5.0);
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

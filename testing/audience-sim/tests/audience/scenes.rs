//! Holds a few seeds of the simulated audiences to what the same viewers see with the CDN alone.
//!
//! Figures are judged over the seeds from 1 on, so that nobody picks good ones. A test with another seed
//! keeps a case that once failed.

use std::ops::RangeInclusive;
use std::thread;
use std::time::Duration;

use espalier_testing_audience_sim::audience::{Delivery, Figures, Scene};

use crate::scene;

/// Returns the figures with Espalier and those of the control. Checks that Espalier stalls no longer,
/// and that everybody starts.
fn compare_seeds(scene: Scene, seeds: RangeInclusive<u64>) -> (Figures, Figures) {
    let [with, control]: [Figures; 2] = [Delivery::Espalier, Delivery::Cdn]
        .map(|delivery| seeds.clone().map(|seed| scene.run(seed, delivery)).sum());
    let name = scene.name;
    assert!(with.stalled <= control.stalled, "{name}: {:?}, {:?}", with.stalled, control.stalled);
    assert_eq!(with.never_started, 0, "{name}");
    (with, control)
}

fn compare(name: &str, seeds: u64) -> (Figures, Figures) {
    compare_seeds(scene(name), 1..=seeds)
}

#[test]
fn a_seed_gives_the_same_run_again() {
    let run = || scene("wifi").run(1, Delivery::Espalier);
    assert_eq!(run(), run());
}

#[test]
fn viewers_on_narrow_lines_start_as_with_the_cdn_alone() {
    for (name, seeds) in [("alone-9", 4), ("alone-12", 4), ("tight", 2), ("hd-slow", 1)] {
        let (with, control) = compare(name, seeds);
        let ratio = with.first_picture().div_duration_f64(control.first_picture());
        assert!(ratio <= 1.1, "{name}: {ratio}");
        assert!(with.received_twice() <= 2.0, "{name}: {}", with.received_twice());
    }
}

#[test]
fn on_good_lines_the_cdn_feeds_one_viewer() {
    for (name, possible) in [
        ("hd", 75.0),
        ("hd-parts", 75.0),
        ("busy-page", 75.0),
        ("no-ranges", 75.0),
        ("no-ranges-parts", 75.0),
        ("low-latency-home", 87.5),
        ("family", 50.0),
    ] {
        let (with, _) = compare(name, 1);
        assert!(with.offload() > possible - 2.0, "{name}: {}", with.offload());
        assert!(with.received_twice() <= 2.0, "{name}: {}", with.received_twice());
    }
}

#[test]
fn the_delays_of_wifi_cost_little_offload() {
    let [wired, wifi] = ["wired", "wifi"].map(|name| compare(name, 2).0.offload());
    assert!(wired > 65.0 && wifi > wired - 5.0, "{wired}, {wifi}");
}

#[test]
fn distance_and_loss_cost_little_offload() {
    let (with, _) = compare("hd-far-lossy", 1);
    assert!(with.offload() >= 60.0, "{}", with.offload());
}

#[test]
fn a_viewer_with_a_busy_processor_stalls_nobody() {
    let (with, _) = compare("busy-processor", 2);
    // The others still share one copy.
    assert!(with.offload() >= 48.0, "{}", with.offload());
}

#[test]
fn an_office_plays_behind_a_line_of_three_streams() {
    for (name, seeds) in [("office", 2), ("office-wifi", 3)] {
        let (with, control) = compare(name, seeds);
        assert!(
            with.starts.iter().all(|start| *start < Duration::from_secs(20)),
            "{:?}",
            with.starts
        );
        assert!(with.stalled < Duration::from_secs(3 * seeds), "{name}: {:?}", with.stalled);
        assert_eq!(with.later_stalls, 0);
        assert!(!with.office_percents.is_empty());
        assert!(
            with.office_percents.iter().all(|percent| (80..=120).contains(percent)),
            "{:?}",
            with.office_percents
        );
        assert!(control.later_stalls > 0);
    }
}

#[test]
fn newcomers_leave_a_small_offices_line_to_the_viewer_that_feeds_them() {
    let (with, _) = compare("small-office", 6);
    assert!(with.stalled < Duration::from_secs(2), "{:?}", with.stalled);
}

#[test]
fn viewers_in_an_office_with_a_wide_line_keep_their_parents() {
    let (with, _) = compare("wide-office", 2);
    assert!(with.changes_per_hour() < 20.0, "{}", with.changes_per_hour());
}

#[test]
fn an_origin_that_carries_three_viewers_serves_twenty() {
    let (with, control) = compare("narrow-origin", 2);
    assert!(with.stalled * 10 < control.stalled, "{:?}, {:?}", with.stalled, control.stalled);
}

/// Checks a crowd's stalls in the median seed and in the worst one, in seconds. The limits are about twice
/// what the crowds reach. With the CDN alone, they stall for 2,400 s.
fn crowd_stalls_at_most(scene: Scene, seeds: RangeInclusive<u64>, median: u64, worst: u64) {
    let with: Figures = seeds.map(|seed| scene.run(seed, Delivery::Espalier)).sum();
    let stalled = [50, 100].map(|percent| with.stalled_in_run(percent));
    assert!(stalled[0] <= Duration::from_secs(median), "{stalled:?}");
    assert!(stalled[1] <= Duration::from_secs(worst), "{stalled:?}");
    assert_eq!(with.never_started, 0);
    assert!(with.total_offload() > 84.0, "{}", with.total_offload());
}

#[test]
fn a_crowd_plays_from_a_server_that_carries_a_fifth_of_it() {
    // An unlimited CDN stalls them for 2.6 s in the median, because of their Wi-Fi.
    crowd_stalls_at_most(scene("small-server"), 1..=8, 6, 25);
}

#[test]
fn a_crowd_plays_while_the_planner_learns_the_servers_capacity() {
    crowd_stalls_at_most(scene("small-server").without_capacity(), 1..=8, 14, 60);
}

#[test]
fn a_crowd_plays_although_its_first_viewers_can_upload_little() {
    crowd_stalls_at_most(scene("small-server"), 13..=13, 70, 70);
}

#[test]
fn neighbours_bridge_the_pauses_of_a_viewers_cdn() {
    let (with, control) = compare("hiccups", 2);
    assert!(with.stalled * 12 < control.stalled, "{:?}, {:?}", with.stalled, control.stalled);
}

#[test]
fn the_others_play_on_and_share_again_when_half_of_the_audience_leaves() {
    let (with, _) = compare("half-leave", 2);
    assert!(with.offload() > 70.0, "{}", with.offload());
}

#[test]
fn short_outages_rarely_cost_a_link() {
    let (with, _) = compare("outages", 2);
    assert!(with.offload() > 85.0, "{}", with.offload());
    assert!(with.lost_links * 5 < with.outages, "{} of {}", with.lost_links, with.outages);
}

#[test]
fn a_household_keeps_its_ping_and_its_upload() {
    let (with, control) = compare("house", 2);
    assert!(with.offload() > 25.0, "{}", with.offload());
    assert!(with.ping() < control.ping() + Duration::from_millis(50), "{:?}", with.ping());
    assert!(with.own_uploads.iter().min() >= Some(&85), "{:?}", with.own_uploads);
}

#[test]
fn the_trees_stay_consistent_while_viewers_come_and_go() {
    // One outage can decide the stalls of a single seed, so several are summed.
    let (with, _) = compare("homes", 7);
    // Without suppliers it is 71.5 %.
    assert!(with.offload() >= 72.0, "{}", with.offload());
}

#[test]
fn a_child_can_take_its_parents_position() {
    // That happens with this seed. The run checks the planner's invariants.
    assert_eq!(scene("homes").run(119, Delivery::Espalier).never_started, 0);
}

#[test]
fn viewers_behind_symmetric_nats_are_fed_over_ipv6() {
    // One outage can decide the stalls of a single seed, so several are summed.
    let with = compare("ipv6", 6).0.offload();
    let without = scene("homes").run_all(&(1..7), Delivery::Espalier).offload();
    assert!(with > without + 3.0, "{with}, {without}");
}

#[test]
fn a_viewer_in_an_office_stays_in_the_tree_after_a_very_late_ping() {
    let scene = scene("office-wifi");
    // With this seed, Wi-Fi makes an uplink look exhausted. Reading alone would fill the office's line.
    let with = scene.run(2_021, Delivery::Espalier);
    assert!(with.offload() > 90.0, "{}", with.offload());
}

#[test]
fn homes_and_offices_share_with_tokens_and_as_guests() {
    for (name, seeds, least) in [("homes", 12, 70.0), ("office", 2, 95.0)] {
        let offload = |scene| compare_seeds(scene, 1..=seeds).0.offload();
        // Each audience takes minutes, so they run at the same time.
        let (tokens, guests) = thread::scope(|scope| {
            let guests = scope.spawn(|| offload(scene(name).public(0, None)));
            (offload(scene(name)), guests.join().unwrap())
        });
        // A few seeds differ by more than the mean of many does.
        assert!(tokens >= least && guests > tokens - 3.0, "{name}: {guests}, {tokens}");
    }
}

#[test]
fn faulty_guests_cost_the_others_little() {
    let scene = scene("two-hundred");
    // There is one with each fault.
    let run = |faulty, delivery| -> Figures {
        (1..=3).map(|seed| scene.with_homes(50).public(faulty, None).run(seed, delivery)).sum()
    };
    let [without, with] = [0, 8].map(|faulty| run(faulty, Delivery::Espalier));
    // Until the planner has found them out, they do cause stalls.
    let stalled = (with.steady_stalled, run(0, Delivery::Cdn).steady_stalled);
    assert!(stalled.0 <= stalled.1, "{stalled:?}");
    assert!(with.offload() > without.offload() - 5.0, "{}, {}", with.offload(), without.offload());
    assert_eq!((with.quarantined, with.never_started), (0, 0));
}

#[test]
fn viewers_of_a_recording_feed_those_behind_them() {
    let (with, control) = compare("small-replay", 1);
    assert!(with.offload() >= 80.0, "{}", with.offload());
    assert!(with.first_picture() <= control.first_picture().mul_f64(1.2));
}

#[test]
fn a_hundred_viewers_who_come_and_go_share_a_recording() {
    let (with, control) = compare_seeds(scene("replay").with_homes(100), 1..=1);
    assert!(with.offload() >= 84.0, "{}", with.offload());
    assert!(with.first_picture() <= control.first_picture().mul_f64(1.2));
}

/// Checks the load in any ten seconds, the stalls beside an unlimited CDN's, and the time watched.
fn keeps_its_budget(scene: Scene, watched_percent: f64) {
    let [with, unlimited]: [Figures; 2] = [Delivery::Espalier, Delivery::UnlimitedCdn]
        .map(|delivery| (1..=3).map(|seed| scene.run(seed, delivery)).sum());
    assert!(with.peak_load_percent <= 110, "{}", with.peak_load_percent);
    assert!(with.stalled <= unlimited.stalled * 2, "{:?}, {:?}", with.stalled, unlimited.stalled);
    assert!(with.watched_of_possible() >= watched_percent, "{}", with.watched_of_possible());
    assert_eq!(with.never_started, 0);
}

#[test]
fn an_origin_keeps_its_budget_although_most_viewers_refuse_to_share() {
    keeps_its_budget(scene("budget").with_consent(30).with_wider_uplink(), 87.0);
}

#[test]
fn an_origin_whose_budget_is_its_uplink_carries_those_whom_it_lets_in() {
    keeps_its_budget(scene("budget").with_consent(60), 90.0);
}

#[test]
fn nobody_shares_or_waits_while_the_origin_has_room() {
    let [with, control] = [Delivery::Espalier, Delivery::Cdn]
        .map(|delivery| scene("budget").with_homes(5).run(1, delivery));
    assert_eq!((with.joined, with.waited), (0, Duration::ZERO));
    assert!(with.first_picture() <= control.first_picture().mul_f64(1.05));
}

//! Holds drawn CDNs, streams and viewers to the properties. The slices `sim: draws` and `sim: page draws` run more.

use std::ops::RangeInclusive;

use espalier_testing_audience_sim::FrontEnd;
use espalier_testing_audience_sim::draws::{
    Act, Ads, Draw, Format, Outage, Property, SecondCdn, Token, Visit,
};

/// The draws that still violate a property. `docs/internals/simulators.md` describes their kinds.
const KNOWN_FAULTS: [(u64, Property); 4] = [
    (15, Property::SharingComesBack),
    (42, Property::SharingComesBack),
    (65, Property::SharingComesBack),
    (189, Property::NoLater),
];

fn check(draw: &Draw) {
    assert_eq!(draw.check(), [], "{draw}");
}

fn check_seeds(seeds: RangeInclusive<u64>) {
    for seed in seeds {
        let draw = Draw::new(seed);
        let violations = draw.check();
        let known =
            KNOWN_FAULTS.iter().filter(|(known, _)| *known == seed).map(|(_, property)| property);
        assert!(violations.iter().all(|violation| violation.kind.is_some()), "{violations:?}");
        let found = violations.iter().map(|violation| &violation.property);
        assert!(found.eq(known), "seed {seed}: {draw}: {violations:?}");
    }
}

/// Returns a plain stream whose four viewers come within two seconds. `acts` gets the number of each.
fn audience(acts: impl Fn(u64) -> Vec<(u64, Act)>) -> Draw {
    let visit = |number| Visit { start_ms: number * 500, acts: acts(number), ..Visit::default() };
    Draw { visits: (0..4).map(visit).collect(), ..Draw::default() }
}

fn watching() -> Draw {
    audience(|_| Vec::new())
}

#[test]
fn the_first_hundred_draws_have_only_the_known_faults() {
    check_seeds(1..=100);
}

#[test]
fn the_second_hundred_draws_have_only_the_known_faults() {
    check_seeds(101..=200);
}

#[test]
fn a_plain_stream_is_shared() {
    check(&watching());
}

#[test]
fn a_plain_stream_is_shared_by_the_adapter_the_script_and_native_peers() {
    let mut draw = watching();
    draw.visits[0].page = Some(FrontEnd::Adapter);
    draw.visits[2].page = Some(FrontEnd::Script);
    check(&draw);
}

#[test]
fn pages_keep_a_watermark_and_a_regional_programme() {
    let marked = Draw { token: Token::Cookie, is_watermarked: true, ..watching() };
    let regional = Draw { token: Token::Query, regional: Some(26..42), ..watching() };
    for mut draw in [marked, regional] {
        draw.visits.truncate(2);
        draw.visits[0].page = Some(FrontEnd::Adapter);
        draw.visits[1].page = Some(FrontEnd::Script);
        let violations = draw.check();
        assert!(violations.iter().all(|violation| violation.kind.is_some()), "{violations:?}");
    }
}

#[test]
fn players_see_their_cdn_fail_in_time_although_the_other_signs_differently() {
    let outage = Some(Outage { time: 20..u64::MAX, hangs: false });
    check(&Draw { second_cdn: Some(SecondCdn::SignedApart), outage, ..watching() });
}

#[test]
fn a_token_gets_its_regional_programme_from_a_cdn_without_ranges() {
    for token in [Token::Query, Token::Path, Token::Signed] {
        check(&Draw { token, ignores_ranges: true, regional: Some(26..42), ..watching() });
    }
}

#[test]
fn viewers_who_join_in_a_break_share_the_programme_behind_it() {
    check(&Draw { ads: Some(Ads { time: -10..10, have_common_names: true }), ..watching() });
}

#[test]
fn viewers_who_scrub_cost_no_more_than_alone() {
    let jump = |viewer: u64, number: u64| {
        (8 + viewer + number * 6, Act::Seek(200 + (viewer * 7 + number * 13).pow(2) % 1_500))
    };
    let scrubbing = audience(|viewer| (0..10).map(|number| jump(viewer, number)).collect());
    check(&Draw { is_recording: true, ..scrubbing });
}

#[test]
fn sessions_at_a_cdn_without_ranges_are_shared_or_reported() {
    check(&Draw { has_sessions: true, ignores_ranges: true, ..watching() });
}

#[test]
fn a_viewer_shares_again_after_its_sleep() {
    for seconds in [5, 8, 12, 50] {
        let mut draw =
            audience(|viewer| Vec::from_iter((viewer == 1).then_some((20, Act::Sleep(seconds)))));
        draw.visits.truncate(2);
        check(&draw);
    }
}

#[test]
fn a_watermark_by_a_token_that_the_player_adds_is_kept() {
    check(&Draw { token: Token::ByPlayer, is_watermarked: true, ..watching() });
}

#[test]
fn viewers_of_a_delayed_playlist_wait_for_the_tree_to_reach_them() {
    check(&Draw { delay: 18, ..watching() });
}

#[test]
fn a_root_finds_its_own_signed_urls_of_parts_in_time() {
    check(&Draw { token: Token::Signed, format: Format::Parts, ..watching() });
}

#[test]
fn a_regional_programme_at_the_start_is_no_watermark_for_long() {
    // The signer reads nothing for the second viewer of a pair, so the first one has to try again.
    for (token, viewers, end) in [(Token::Path, 4, 16), (Token::Query, 2, 10)] {
        let mut draw = Draw { token, regional: Some(-14..end), ..watching() };
        draw.visits.truncate(viewers);
        check(&draw);
    }
}

/// In these draws, a waking viewer waited for a preview's download, fetched the signer's ad, or was kept apart
/// from its only neighbour.
#[test]
fn viewers_who_wake_up_are_no_worse_off() {
    [1530, 1906, 3973].map(Draw::new).iter().for_each(check);
}

/// In these draws, a rewound player waited for a relay engine that stayed with its live preview. Its buffer was
/// then too small for an outage of the CDN.
#[test]
fn a_rewound_player_does_not_wait_beside_a_live_one() {
    [1760, 2551, 2613].map(Draw::new).iter().for_each(check);
}

#[test]
fn a_newcomer_with_credentials_relies_on_the_audiences_proof() {
    for token in [Token::Cookie, Token::Header, Token::Path, Token::Query, Token::Signed] {
        let mut draw = Draw { token, ..watching() };
        draw.visits.push(Visit { start_ms: 40_300, ..Visit::default() });
        check(&draw);
        assert!(draw.segments_read_by_last_viewer() <= 3, "{draw}");
    }
}

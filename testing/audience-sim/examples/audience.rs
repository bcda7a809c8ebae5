//! Prints what simulated audiences see with Espalier, and with the CDN alone.

use std::io::Write as _;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use espalier_peer_core::Reason;
use espalier_testing_audience_sim::FrontEnd;
use espalier_testing_audience_sim::audience::{Delivery, Fault, Figures, scenes};

/// Prints what simulated audiences see with Espalier, and with the CDN alone (the control)
#[derive(Parser)]
#[command(
    after_help = "Examples:\n  audience --seeds 10 office tight\n  audience --first 7 --seeds 1 homes\n  audience --pages 50 --speed 25 homes\n  ESPALIER_TRACE=1 audience --seeds 1 --homes 12 visits"
)]
struct Arguments {
    /// The scenes to run [default: all with up to 100 viewers]
    #[arg(value_parser = PossibleValuesParser::new(scenes().iter().map(|scene| scene.name)))]
    scenes: Vec<String>,
    /// The number of seeds
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u32,
    /// Leaves out the runs without Espalier
    #[arg(long)]
    no_controls: bool,
    /// Runs only the control with an unlimited CDN
    #[arg(long, conflicts_with = "no_controls")]
    unlimited: bool,
    /// The number of viewers at home [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=8_000))]
    homes: Option<u16>,
    /// The origin's uplink in Mbit/s [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    origin: Option<u64>,
    /// Does not tell the node the origin's budget
    #[arg(long)]
    no_capacity: bool,
    /// Makes the origin's uplink much wider than its budget
    #[arg(long, conflicts_with = "no_capacity")]
    wider: bool,
    /// Sets the policy's `share_when_needed`
    #[arg(long)]
    when_needed: bool,
    /// The percentage of viewers who agree to share, or several with commas [default: the scene's own]
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u64).range(..=100))]
    consent: Vec<u64>,
    /// Lets the scene go on for so many more minutes
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=120))]
    longer: u64,
    /// Makes the viewers guests of a public channel, and adds so many faulty ones, which the figures leave out
    #[arg(long, value_name = "FAULTY", value_parser = clap::value_parser!(u16).range(..=1_000))]
    guests: Option<u16>,
    /// What the faulty guests do [default: each of these in turn]
    #[arg(long, requires = "guests", value_parser = Fault::ALL.map(|entry| entry.0))]
    fault: Option<String>,
    /// The percentage of viewers with pages; the others have native peers [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u64).range(..=100))]
    pages: Option<u64>,
    /// Gives the pages the script for any player instead of the adapter for hls.js
    #[arg(long)]
    script: bool,
    /// The speed of the pages' CPUs, in percent of the usual one
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    speed: u16,
    /// The cores of the computer that the pages of `visits` and `browsers-*` share [default: 2]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    cores: Option<u32>,
}

fn main() -> std::io::Result<()> {
    let Arguments {
        scenes: names,
        seeds,
        first,
        no_controls,
        unlimited,
        no_capacity,
        wider,
        when_needed,
        consent,
        homes,
        origin,
        longer,
        guests,
        fault,
        pages,
        script,
        speed,
        cores,
    } = Arguments::parse();
    let fault =
        Fault::ALL.into_iter().find(|entry| Some(entry.0) == fault.as_deref()).map(|entry| entry.1);
    let mut out = std::io::stdout();
    let seeds = u64::from(first)..u64::from(first) + seeds;
    writeln!(out, "| scene | delivery | {} |", COLUMNS.map(|column| column.0).join(" | "))?;
    writeln!(out, "{}|", "|---".repeat(COLUMNS.len() + 2))?;
    let consents =
        if consent.is_empty() { vec![None] } else { Vec::from_iter(consent.into_iter().map(Some)) };
    let cases = scenes().into_iter().flat_map(|scene| consents.iter().map(move |it| (scene, *it)));
    for (scene, consent) in cases {
        if names.is_empty() && !scene.is_large() || names.iter().any(|name| name == scene.name) {
            let scene = homes.map_or(scene, |homes| scene.with_homes(homes.into()));
            let scene = origin.map_or(scene, |origin| scene.with_origin(origin));
            let scene = guests.map_or(scene, |faulty| scene.public(faulty.into(), fault));
            let scene = if no_capacity { scene.without_capacity() } else { scene };
            let scene = if wider { scene.with_wider_uplink() } else { scene };
            let scene = if when_needed { scene.when_needed() } else { scene };
            let scene = consent.map_or(scene, |consent| scene.with_consent(consent));
            let scene = pages.map_or(scene, |pages| scene.with_pages(pages));
            let scene = if script { scene.with_front_end(FrontEnd::Script) } else { scene };
            let scene = cores.map_or(scene, |cores| scene.with_cores(cores));
            let scene = scene.with_speed(f64::from(speed) / 100.0).longer(longer);
            let count = if no_controls { 1 } else { 2 + usize::from(scene.has_small_origin()) };
            for (name, delivery) in &DELIVERIES[if unlimited { 2..3 } else { 0..count }] {
                let figures = scene.run_all(&seeds, *delivery);
                let cells = COLUMNS.map(|(_, digits, of)| cell(of(&figures), digits));
                let cells = cells.join(" | ");
                let share =
                    consent.map(|percent| format!(", {percent}% share")).unwrap_or_default();
                writeln!(out, "| {}{share} | {name} | {cells} |", scene.name)?;
            }
        }
    }
    Ok(())
}

/// Rounds a figure. Zero has no sign, and a figure that does not apply is a dash.
fn cell(value: f64, digits: usize) -> String {
    if value.is_nan() {
        return "–".to_owned();
    }
    let zero = format!("{:.digits$}", 0.0);
    if format!("{:.digits$}", value.abs()) == zero { zero } else { format!("{value:.digits$}") }
}

/// A column's title, its decimal places, and its value.
type Column = (&'static str, usize, fn(&Figures) -> f64);

const DELIVERIES: [(&str, Delivery); 3] = [
    ("Espalier", Delivery::Espalier),
    ("CDN", Delivery::Cdn),
    ("unlimited CDN", Delivery::UnlimitedCdn),
];

const COLUMNS: [Column; 36] = [
    ("stalled, s", 1, |run| run.stalled.as_secs_f64()),
    ("in the median seed, s", 1, |run| run.stalled_in_run(50).as_secs_f64()),
    ("in the worst seed, s", 1, |run| run.stalled_in_run(100).as_secs_f64()),
    ("stalled in the steady part, s", 1, |run| run.steady_stalled.as_secs_f64()),
    ("stalls", 0, |run| run.stalls as f64),
    ("stalls after 20 s", 0, |run| run.later_stalls as f64),
    ("stalls without an outage", 0, |run| run.stalls_without_outage as f64),
    ("gave up", 0, |run| run.gave_up as f64),
    ("never started", 0, |run| run.never_started as f64),
    ("first frame, s", 2, |run| run.first_picture().as_secs_f64()),
    ("first frame p90, s", 2, |run| run.start(90).as_secs_f64()),
    ("slowest start, s", 1, |run| run.start(100).as_secs_f64()),
    ("bitrate, Mbit/s", 2, Figures::bitrate),
    ("peak load, % of budget", 0, |run| run.peak_load_percent as f64),
    ("watched, % of possible", 1, Figures::watched_of_possible),
    ("waited, s", 0, |run| run.waited.as_secs_f64()),
    ("joined", 0, |run| run.joined as f64),
    ("ping p95, ms", 0, |run| run.ping().as_secs_f64() * 1_000.0),
    ("own upload, %", 0, |run| {
        run.own_uploads.iter().sum::<u64>() as f64 / run.own_uploads.len() as f64
    }),
    ("offload, %", 1, Figures::offload),
    ("possible, %", 1, Figures::possible_offload),
    ("with starts, %", 1, Figures::total_offload),
    ("fed by peers p50, s", 1, |run| run.fed_after(50).as_secs_f64()),
    ("p90, s", 1, |run| run.fed_after(90).as_secs_f64()),
    ("parent changes per hour", 0, Figures::changes_per_hour),
    ("duplicate bytes, %", 1, Figures::received_twice),
    ("office copies", 2, |run| {
        run.office_percents.iter().max().map_or(f64::NAN, |percent| *percent as f64 / 100.0)
    }),
    ("outages", 0, |run| run.outages as f64),
    ("links lost", 0, |run| run.lost_links as f64),
    ("quarantined", 0, |run| run.quarantined as f64),
    ("from the CDN as planned, %", 1, |run| run.from_cdn(Reason::Planned)),
    ("urgent, %", 1, |run| run.from_cdn(Reason::Urgent)),
    ("only source, %", 1, |run| run.from_cdn(Reason::OnlySource)),
    ("others late, %", 1, |run| run.from_cdn(Reason::OthersLate)),
    ("connections of a page", 1, Figures::links_per_visit),
    ("cores busy", 2, Figures::cores_busy),
];

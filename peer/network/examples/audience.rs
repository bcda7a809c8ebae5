//! Prints what simulated audiences see with Espalier, and with the CDN alone.

use std::io::Write as _;
use std::ops::Range;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use espalier_peer_network::audience::{Delivery, Fault, Figures, Scene, scenes};

/// Prints what simulated audiences see with Espalier, and with the CDN alone (in brackets)
#[derive(Parser)]
#[command(
    after_help = "Examples:\n  audience --seeds 10 office tight\n  audience --first 7 --seeds 1 --scale 1 homes"
)]
struct Arguments {
    /// The scenes to run [default: all with up to 100 viewers]
    #[arg(value_parser = PossibleValuesParser::new(scenes().iter().map(|scene| scene.name)))]
    scenes: Vec<String>,
    /// The number of seeds
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u32,
    /// Divides the stream and all lines [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=20))]
    scale: Option<u64>,
    /// The number of viewers at home [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=8_000))]
    homes: Option<u16>,
    /// The origin's uplink in Mbit/s [default: the scene's own]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    origin: Option<u64>,
    /// Lets the scene go on for so many more minutes
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=120))]
    longer: u64,
    /// Makes the viewers guests of a public channel, and adds so many faulty ones, which the figures leave out
    #[arg(long, value_name = "FAULTY", value_parser = clap::value_parser!(u16).range(..=1_000))]
    guests: Option<u16>,
    /// What the faulty guests do [default: each of these in turn]
    #[arg(long, requires = "guests", value_parser = Fault::ALL.map(|it| it.0))]
    fault: Option<String>,
}

fn main() -> std::io::Result<()> {
    let Arguments { scenes: names, seeds, first, scale, homes, origin, longer, guests, fault } =
        Arguments::parse();
    let fault = Fault::ALL.into_iter().find(|it| Some(it.0) == fault.as_deref()).map(|it| it.1);
    let (mut out, seeds) = (std::io::stdout(), u64::from(first)..u64::from(first) + seeds);
    writeln!(
        out,
        "| scene | stalled, s | in the steady part, s | stalls | after 20 s | never started | first picture, s | latest, s | offload, % | with starts, % | fed by peers p50 / p90, s | changes of parent an hour | twice, % | ping p95, ms | other |"
    )?;
    writeln!(out, "{}|", "|---".repeat(15))?;
    for scene in scenes() {
        if names.is_empty() && !scene.is_large() || names.iter().any(|name| name == scene.name) {
            let scene = scale.map_or(scene, |scale| scene.scaled(scale));
            let scene = homes.map_or(scene, |homes| scene.with_homes(homes.into()));
            let scene = origin.map_or(scene, |origin| scene.with_origin(origin));
            let scene = guests.map_or(scene, |faulty| scene.public(faulty.into(), fault));
            let scene = scene.longer(longer);
            let [with, control] =
                [Delivery::Espalier, Delivery::Cdn].map(|it| run(&scene, &seeds, it));
            writeln!(out, "| {} | {} |", scene.name, row(&with, &control).join(" | "))?;
        }
    }
    Ok(())
}

fn run(scene: &Scene, seeds: &Range<u64>, delivery: Delivery) -> Figures {
    let count = std::thread::available_parallelism().map_or(1, usize::from);
    let share =
        |n| seeds.clone().skip(n).step_by(count).map(|seed| scene.run(seed, delivery)).sum();
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|n| scope.spawn(move || share(n))).collect();
        threads
            .into_iter()
            .map(|it| -> Figures { it.join().expect("invariant: no run fails") })
            .sum()
    })
}

fn row(with: &Figures, control: &Figures) -> Vec<String> {
    let both = |digits, of: fn(&Figures) -> f64| {
        format!("{:.digits$} ({:.digits$})", of(with), of(control))
    };
    let other = if let Some(most) = with.office_percents.iter().max() {
        format!("at most {:.2} copies on an office's line", *most as f64 / 100.0)
    } else if with.own_uploads.is_empty() {
        let Figures { outages, lost_links, quarantined, .. } = with;
        format!("{outages} outages, {lost_links} links lost, {quarantined} quarantined")
    } else {
        let mean =
            |it: &Figures| it.own_uploads.iter().sum::<u64>() as f64 / it.own_uploads.len() as f64;
        format!("own upload {} %", both(0, mean))
    };
    vec![
        both(1, |it| it.stalled.as_secs_f64()),
        both(1, |it| it.steady_stalled.as_secs_f64()),
        both(0, |it| it.stalls as f64),
        both(0, |it| it.later_stalls as f64),
        both(0, |it| it.never_started as f64),
        both(2, |it| it.first_picture().as_secs_f64()),
        both(1, |it| it.starts.iter().max().map_or(0.0, |latest| latest.as_secs_f64())),
        format!("{:.1}", with.offload()),
        format!("{:.1}", with.total_offload()),
        [50, 90].map(|it| format!("{:.1}", with.fed_after(it).as_secs_f64())).join(" / "),
        format!("{:.0}", with.changes_per_hour()),
        format!("{:.1}", with.received_twice()),
        both(0, |it| it.ping().as_secs_f64() * 1_000.0),
        other,
    ]
}

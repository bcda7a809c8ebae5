//! `espalier setup`: prepares one machine to take a stream from OBS and to serve its audience.
//!
//! MediaMTX takes the stream, and Caddy gets the certificate and stands in front of it and of the node.
//!
//! Invariant: the only existing file that changes is Caddy's own, which gets one line.

mod channel;
mod configuration;
mod faults;
mod machine;
mod plan;
mod site;

use std::io::{IsTerminal as _, stdin};
use std::path::{Path, PathBuf};

use espalier_process::{Failure, OrFail as _};
use url::Url;

use self::plan::Plan;
use self::site::{Site, acme_directory, capacity, host_name, stream_address};
use crate::args::channel_id;
use crate::output::{print, say};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  sudo espalier setup tv.example.org              # prints the URL and key for OBS, and the link to share
  sudo espalier setup tv.example.org --dry-run    # only shows what would change
  sudo espalier setup tv.example.org --origin http://127.0.0.1:8080/hls/stream.m3u8       # a media server of your own
  sudo espalier setup tv.example.org --origin 'http://127.0.0.1:8888/{name}/index.m3u8'   # all of its streams
  sudo espalier setup --undo

It needs Caddy, and MediaMTX unless you give --origin. You can repeat it: the key stays, and only services whose
settings change are restarted. Everybody who has the link can watch, until you run
`espalier channel update stream --private`. A private channel stays private.")]
pub(crate) struct SetupArgs {
    /// This machine's DNS name
    #[arg(value_parser = host_name, required_unless_present = "undo")]
    name: Option<String>,
    /// The channel's name, which is the last part of the link
    #[arg(long, value_parser = channel_id, default_value = "stream")]
    channel: String,
    /// The playlist or MPD at your own media server; with {name}, channels are created on demand
    #[arg(long, value_name = "URL", value_parser = stream_address)]
    origin: Option<Url>,
    /// Stay about 2 s behind live instead of 7. Viewers then share less
    #[arg(long, conflicts_with = "origin")]
    low_latency: bool,
    /// What the server can send to viewers, in Mbit/s; 0 removes the setting [default: as before]
    #[arg(long, value_name = "MBPS", value_parser = capacity)]
    capacity: Option<u32>,
    /// Replace the stream key for OBS
    #[arg(long, conflicts_with = "origin")]
    new_key: bool,
    /// The directory URL of an ACME server [default: Caddy's, Let's Encrypt first]
    #[arg(long, value_name = "URL", value_parser = acme_directory)]
    acme: Option<Url>,
    /// Only write the configurations to this folder, for containers and machines without systemd
    #[arg(long, value_name = "DIR")]
    files: Option<PathBuf>,
    /// Remove what this command has set up, including its channel and the stream key
    #[arg(long, conflicts_with_all = ["origin", "files", "capacity"])]
    undo: bool,
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

pub(crate) async fn run(args: SetupArgs) -> Result<(), Failure> {
    if args.files.is_none() {
        machine::check_systemd()?;
    }
    let Some(name) = args.name.clone().filter(|_| !args.undo) else {
        return undo(&args).await;
    };
    let mut site = Site::new(name, &args).await;
    match &args.files {
        Some(folder) => write_files(&mut site, folder, &args),
        None => install(&mut site, &args).await,
    }
}

async fn install(site: &mut Site, args: &SetupArgs) -> Result<(), Failure> {
    let mediamtx = machine::check(site)?;
    mediamtx.as_deref().and_then(faults::of_program).into_iter().for_each(say);
    let channel = match site.pattern() {
        Some(pattern) => format!("make the streams at {pattern} public"),
        None => format!(
            "make {} the channel `{}`, which is public if it is new",
            site.source(),
            site.channel
        ),
    };
    let planner = |site: &Site| Plan::install(site, mediamtx.as_deref());
    let Some(plan) = agreed_plan(site, args, planner, &channel)? else { return Ok(()) };
    plan.apply()?;
    if channel::publish(site).await? == Some(false) {
        say(format!(
            "the channel stays private: `espalier channel update {} --public` opens it",
            site.channel
        ));
    }
    say(format!("waiting for the certificate of {}", site.name));
    machine::await_https(&site.name).await?;
    plan.check_services()?;
    print(site.instructions())
}

async fn undo(args: &SetupArgs) -> Result<(), Failure> {
    if !Path::new(plan::FOLDER).exists() {
        return print("Nothing is set up.");
    }
    let plan = Plan::undo()?;
    if ask(&format!("{plan}  delete the channels that it has created"), args, false)? != Answer::Yes
    {
        return Ok(());
    }
    plan.apply()?;
    channel::withdraw().await?;
    std::fs::remove_dir_all(plan::FOLDER).or_fail(format!("cannot remove {}", plan::FOLDER))?;
    print("The set-up is undone. The records of viewers and Caddy's certificate are kept.")
}

fn write_files(site: &mut Site, folder: &Path, args: &SetupArgs) -> Result<(), Failure> {
    let Some(plan) = agreed_plan(site, args, |site| Plan::files(site, folder), "")? else {
        return Ok(());
    };
    plan.apply()?;
    say(format!(
        "Run these in {}:\n  espalier-orchestrator --config node.toml\n  caddy run --config Caddyfile",
        folder.display()
    ));
    if site.origin.is_none() {
        say(format!("  {} mediamtx mediamtx.yml", configuration::MEDIAMTX_ENVIRONMENT));
        faults::of_program(Path::new("mediamtx")).into_iter().for_each(say);
    } else if site.pattern().is_none() {
        let (channel, source) = (&site.channel, site.source());
        say(format!(
            "  ESPALIER_TOKEN=$(cat data/admin.token) espalier channel create {channel} --public --origin '{source}'"
        ));
    }
    print(site.instructions())
}

/// Returns the plan to apply, or `None` in a dry run. If a person enters a capacity, it is made anew.
fn agreed_plan(
    site: &mut Site,
    args: &SetupArgs,
    planner: impl Fn(&Site) -> Result<Plan, Failure>,
    last_step: &str,
) -> Result<Option<Plan>, Failure> {
    loop {
        let plan = planner(site)?;
        let lacks_capacity = site.serves_stream() && site.capacity_mbps.is_none();
        match ask(format!("{plan}  {last_step}").trim_end(), args, lacks_capacity)? {
            Answer::Yes => return Ok(Some(plan)),
            Answer::DryRun => return Ok(None),
            Answer::Capacity(mbps) => site.capacity_mbps = Some(mbps),
        }
    }
}

#[derive(PartialEq)]
enum Answer {
    Yes,
    DryRun,
    Capacity(u32),
}

/// Shows the changes. A person is asked whether to make them. The question about the capacity shares that
/// prompt, because scripts answer only once.
fn ask(changes: &str, args: &SetupArgs, lacks_capacity: bool) -> Result<Answer, Failure> {
    if args.dry_run {
        return print(format!("This would:\n{changes}")).map(|()| Answer::DryRun);
    }
    say(format!("This will:\n{changes}"));
    if args.yes || !stdin().is_terminal() {
        return Ok(Answer::Yes);
    }
    if lacks_capacity {
        say(
            "How many Mbit/s can this server send? Enter the number first, such as 1000, so that a",
        );
        say(
            "crowd does not overload it. Without one, Espalier learns the limit from slow downloads.",
        );
    }
    say("Continue? [Y/n]");
    let mut answer = String::new();
    let length = stdin().read_line(&mut answer).or_fail("cannot read the answer")?;
    let refusal = Failure::failed("nothing was changed");
    match answer.trim().to_lowercase().as_str() {
        "" | "y" | "yes" if length > 0 => Ok(Answer::Yes),
        text if lacks_capacity && text.starts_with(char::is_numeric) => {
            capacity(text).map(Answer::Capacity).map_err(|reason| refusal.because(reason))
        }
        _ => Err(refusal),
    }
}

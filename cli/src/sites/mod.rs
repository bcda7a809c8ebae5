//! `espalier sites`: manages the named sites of a company.

mod file;

use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use espalier_process::{Failure, OrFail as _};
use espalier_proto::v1;
use ipnet::IpNet;
use serde_json::json;

use crate::args::RecordFormat;
use crate::connection::{Answer as _, ConnectionArgs};
use crate::output;

/// The largest file that is read, in MB.
const MAX_FILE: u64 = 16;
/// How many wrong rows are named.
const MAX_NAMED: usize = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum SitesCommand {
    /// Replace all sites by those of a CSV file in the format of Microsoft eCDN
    #[command(after_help = "\
The file:
  Group Id,Subnets,P2P
  Oslo,10.1.0.0/16 10.2.0.0/16,On
  Oslo,10.1.200.0/22,Leech
  VPN,10.99.0.0/16,Off

Examples:
  espalier sites import subnets.csv --dry-run
  espalier sites import subnets.csv                          # the nodes are inside the company
  espalier sites import subnets.csv --exit 203.0.113.0/28    # they are outside")]
    Import {
        /// The file
        file: PathBuf,
        /// The company's public addresses. Viewers that come from them are assigned to a site by
        /// their local address
        #[arg(long, value_name = "SUBNETS", value_delimiter = ',', value_parser = file::subnet)]
        exit: Vec<IpNet>,
        /// Show what the file contains, and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        owner: OwnerArgs,
    },
    /// List the subnets of all sites
    #[command(after_help = "Examples:\n  espalier sites list --customer sport")]
    List {
        #[arg(long, value_enum, default_value_t)]
        format: RecordFormat,
        #[command(flatten)]
        owner: OwnerArgs,
    },
    /// Remove all sites
    #[command(after_help = "Examples:\n  espalier sites clear")]
    Clear(OwnerArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct OwnerArgs {
    /// The customer whose sites these are [default: that of your API token]
    #[arg(long, value_name = "NAME")]
    customer: Option<String>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) async fn run(command: SitesCommand) -> Result<(), Failure> {
    match command {
        SitesCommand::Import { file, exit, dry_run, owner } => {
            let sites = v1::Sites {
                subnets: read(&file)?,
                exits: exit.iter().map(IpNet::to_string).collect(),
            };
            if dry_run { output::print(table(&sites)) } else { set(owner, sites).await }
        }
        SitesCommand::List { format, owner } => {
            let request = v1::GetSitesRequest { customer: owner.customer.unwrap_or_default() };
            let listed = owner.connection.connect().await?.sites().get_sites(request).await;
            let sites = listed.or_refused("the sites cannot be listed")?;
            let record = |it: &v1::SiteSubnet| json!({ "site": it.site, "subnet": it.subnet, "mode": mode(it) });
            let subnets: Vec<_> = sites.subnets.iter().map(record).collect();
            output::show(format, &json!({ "subnets": subnets, "exits": sites.exits }), |_| {
                table(&sites)
            })
        }
        SitesCommand::Clear(owner) => set(owner, v1::Sites::default()).await,
    }
}

fn read(path: &Path) -> Result<Vec<v1::SiteSubnet>, Failure> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path)
        .and_then(|it| it.take(MAX_FILE * 1_000_000 + 1).read_to_end(&mut bytes));
    if read.or_usage(format!("cannot read {}", path.display()))? as u64 > MAX_FILE * 1_000_000 {
        return Err(Failure::usage(format!("{} has more than {MAX_FILE} MB", path.display())));
    }
    file::parse(&bytes).map_err(|mistakes| {
        for mistake in mistakes.iter().take(MAX_NAMED) {
            output::say(espalier_process::one_line(mistake));
        }
        let failure = Failure::usage(format!(
            "nothing was changed; mistakes in {}: {}",
            path.display(),
            mistakes.len()
        ));
        failure.next("`espalier sites import --help` shows the format")
    })
}

async fn set(owner: OwnerArgs, sites: v1::Sites) -> Result<(), Failure> {
    let request =
        v1::SetSitesRequest { customer: owner.customer.unwrap_or_default(), sites: Some(sites) };
    let set = owner.connection.connect().await?.sites().set_sites(request).await;
    output::print(totals(&set.or_refused("the sites were not changed")?))
}

fn mode(subnet: &v1::SiteSubnet) -> String {
    subnet.mode().as_str_name().trim_start_matches("SITE_MODE_").to_lowercase()
}

fn table(sites: &v1::Sites) -> String {
    let mut rows: Vec<_> =
        sites.subnets.iter().map(|it| [it.site.clone(), it.subnet.clone(), mode(it)]).collect();
    rows.sort_by(|one, other| one[0].cmp(&other[0]));
    format!("{}\n\n{}", output::table(["SITE", "SUBNET", "MODE"], rows.into_iter()), totals(sites))
}

fn totals(sites: &v1::Sites) -> String {
    let names: BTreeSet<_> = sites.subnets.iter().map(|it| &it.site).collect();
    let exits = if sites.exits.is_empty() { "none".to_owned() } else { sites.exits.join(", ") };
    format!("Sites: {}. Subnets: {}. Exits: {exits}.", names.len(), sites.subnets.len())
}

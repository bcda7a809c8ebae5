//! Samples the data directories that the nodes of a release leave behind, together with what the
//! command line says about them. `cli/tests/program/formats.rs` opens them.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::programs::{Api, Programs, Running, text_of};
use crate::files::{read, write};
use crate::process::{eventually, execute};

const POLICY: &str = "target_roots = 1\nmax_depth = 6\nmax_children = 3\ncdn_lease = \"8mbit\"\n\
                      stripes = 1\nlearn_upload = false\n";
const PRICES: &str = "currency = \"EUR\"\ncdn = [{ per_gb = 0.08 }]\n";
const SITES: &str = "Group Id,Subnets,P2P\nOslo,10.1.0.0/16,On\nVPN,10.9.0.0/16,Off\n";
/// The fields that are stored. Others, such as the audience, are gone after a restart.
const OF_A_CHANNEL: [&str; 8] =
    ["name", "origin", "signer", "policy", "public_keys", "create_time", "etag", "labels"];
const OF_A_PEER: [&str; 5] = ["peer", "track", "stripe", "source", "depth"];
const VIEWERS: usize = 4;

/// Makes the sets of data in `sets`, and samples of the JSON output in `output`.
pub(super) fn sample(programs: &Programs, work: &Path, sets: &Path, output: &Path) -> Result<()> {
    for (name, count) in
        [("one-node-stopped", 1), ("one-node-killed", 1), ("three-nodes-killed", 3)]
    {
        let (homes, set) = (work.join(name), sets.join(name));
        let (mut nodes, api) = start(programs, &homes, count)?;
        let viewers = fill(&api, work, &set)?;
        // The tracks are a sample of their own, because only a channel with an origin has them.
        let mut channel = api.json("channel get live")?;
        for (name, printed) in [
            ("channel-tracks", std::mem::replace(&mut channel["tracks"], json!([]))),
            ("channel-get", channel),
            ("channel-tree", api.json("channel tree live")?),
            ("cluster-status", api.json("cluster status")?),
        ] {
            write(&output.join(name).with_extension("json"), format!("{printed:#}\n"))?;
        }
        write(&set.join("channels.json"), with_only(&api.json("channel list")?, &OF_A_CHANNEL))?;
        write(&set.join("tree.json"), with_only(&api.tree_of(VIEWERS)?, &OF_A_PEER))?;
        if name.ends_with("stopped") {
            nodes.drain(..).try_for_each(Running::stop)?;
        }
        drop((nodes, viewers));
        let mut tar = Command::new("tar");
        tar.args(["--owner=root:0", "--group=root:0", "-czf"]).arg(set.join("data.tar.gz"));
        execute(tar.args((1..=count).map(|node| format!("n{node}"))).current_dir(homes))?;
    }
    Ok(())
}

/// Starts the nodes in the folders `n1` and following. The first gets the admin's token.
fn start<'a>(programs: &'a Programs, homes: &Path, count: u32) -> Result<(Vec<Running>, Api<'a>)> {
    let first = homes.join("n1");
    if count == 1 {
        let nodes = vec![programs.node(&first, 1, "")?];
        let api = programs.api(1, &first.join("data/admin.token"))?;
        write(&first.join("admin.token"), read(first.join("data/admin.token"))?)?;
        return Ok((nodes, api));
    }
    text_of(programs.command("espalier cluster init --dir").arg(&first))?;
    let address = |node| format!("{}:7301", programs.host(10 + node));
    let founders: Vec<_> = (1..=count).map(address).collect();
    let node = |node| {
        let (home, own) = (homes.join(format!("n{node}")), address(node));
        let cluster = format!(
            "[cluster]\nkey_file = \"../n1/cluster.key\"\nlisten = {own:?}\nadvertise = {own:?}\n\
             public_uri = \"http://{}:7300\"\nbetween_nodes = \"plain\"\nbootstrap = {founders:?}\n",
            programs.host(10 + node)
        );
        programs.node(&home, 10 + node, &cluster)
    };
    let nodes = (1..=count).map(node).collect::<Result<_>>()?;
    Ok((nodes, programs.api(11, &first.join("admin.token"))?))
}

/// Stores something of every kind that the format has. Returns the viewers of the channel `live`.
fn fill(api: &Api<'_>, work: &Path, set: &Path) -> Result<Vec<Running>> {
    let (origin, policy) = (&api.programs.origin, work.join("policy.toml"));
    write(&policy, POLICY)?;
    eventually("the channel exists", || {
        api.run(&format!("channel create live --origin {origin} --policy {}", policy.display()))
    })?;
    for number in 1..=5 {
        api.run(&format!("channel create other-{number} --origin {origin}"))?;
    }
    api.run("channel delete other-5")?;
    api.run("channel update other-1 --rollout 10")?;
    api.run("auth create reader --can channels:read")?;
    let [token, revoked] = [(); 2].map(|()| api.run("token issue --channel live --ttl 30d"));
    let (token, revoked) = (token?, revoked?);
    api.run(&format!("token revoke {revoked}"))?;
    write(&set.join("viewer.token"), &token)?;
    write(&set.join("revoked.token"), revoked)?;
    let mut questions = vec!["auth list".to_owned()];
    if api.programs.format >= 3 {
        questions.extend(fill_platform(api, work, &token)?);
    }
    if api.programs.format >= 4 {
        let sites = work.join("sites.csv");
        write(&sites, SITES)?;
        api.run(&format!("sites import {}", sites.display()))?;
        api.run("channel update other-4 --public")?;
        questions.push("sites list".to_owned());
    }
    let answer = |words: String| Ok(json!({ "answer": api.json(&words)?, "command": words }));
    let answers: Value = questions.into_iter().map(answer).collect::<Result<_>>()?;
    write(&set.join("answers.json"), format!("{answers:#}\n"))?;
    let join = |count| {
        let viewer = api.viewer(&api.address, &token)?;
        api.tree_of(count).map(|_| viewer)
    };
    (1..=VIEWERS).map(join).collect()
}

/// Stores what format 3 has added. Returns the commands that show it.
fn fill_platform(api: &Api<'_>, work: &Path, token: &str) -> Result<Vec<String>> {
    let prices = work.join("prices.toml");
    write(&prices, PRICES)?;
    api.run(&format!("prices live --set {}", prices.display()))?;
    api.run("customer create acme --max-channels 7")?;
    api.run("channel update other-3 --label team=sport")?;
    api.run("experiment start other-2 --share 30")?;
    let viewer = api.playing_viewer(token)?;
    eventually("the viewer has reported", || {
        ensure!(
            api.json("channel get live")?["audience"]["bytes_from_cdn"].as_u64() > Some(0),
            "no bytes"
        );
        Ok(())
    })?;
    viewer.stop()?;
    let end = eventually("the viewer is in the records", || {
        let report = api.json("report live")?;
        ensure!(report["total"]["sessions"] == 1, "{report}");
        Ok(report["end_time"].clone())
    })?;
    let end = end.as_str().unwrap_or_default();
    Ok(vec!["customer list".to_owned(), format!("report live --to {end} --only player,money")])
}

/// Returns a list of records with only some of their fields.
fn with_only(list: &Value, names: &[&str]) -> String {
    let mut list = list.clone();
    let records = list.as_array_mut().into_iter().flatten().filter_map(Value::as_object_mut);
    records.for_each(|record| record.retain(|name, _| names.contains(&name.as_str())));
    format!("{list:#}\n")
}

//! Shows the cells of a channel as text and as JSON. Scripts depend on the JSON.

use espalier_proto::v1;
use serde::Serialize;

/// The most cells that the text lists.
const MAX_LINES: usize = 12;

#[derive(Debug, Clone, Serialize)]
pub(crate) struct CellRecord {
    cell: u32,
    /// Whom the cell is for. Null: any.
    region: Option<String>,
    asn: Option<u32>,
    site: Option<u32>,
    state: String,
    peers: u32,
    shard: String,
}

impl From<v1::Cell> for CellRecord {
    fn from(wire: v1::Cell) -> Self {
        Self {
            cell: wire.number,
            region: Some(wire.region).filter(|region| !region.is_empty()),
            asn: Some(wire.asn).filter(|asn| *asn > 0),
            site: Some(wire.site).filter(|site| *site > 0),
            state: wire.state,
            peers: wire.peers,
            shard: wire.shard.trim_start_matches("shards/").to_owned(),
        }
    }
}

/// Returns a line for each of the first cells, and one for all others.
pub(super) fn lines(cells: &[CellRecord]) -> Vec<String> {
    let line = |it: &CellRecord| {
        let (asn, site) =
            (it.asn.map(|it| format!("AS{it}")), it.site.map(|it| format!("site {it}")));
        let area: Vec<_> = [it.region.clone(), asn, site].into_iter().flatten().collect();
        let area = if area.is_empty() { "everywhere".to_owned() } else { area.join(" ") };
        format!("{}: {} peers, {}, {area}, shard {}", it.cell, it.peers, it.state, it.shard)
    };
    let more = cells.len().checked_sub(MAX_LINES).filter(|more| *more > 0);
    let more = more.map(|more| format!("and {more} more: --format json lists all"));
    cells.iter().take(MAX_LINES).map(line).chain(more).collect()
}

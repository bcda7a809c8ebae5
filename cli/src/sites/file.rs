//! Reads the subnet mapping of Microsoft eCDN: a table with the columns `Group Id`, `Subnets` and `P2P`.
//!
//! Spreadsheets differ in their separators, and people put titles above the table. A
//! file without a heading has these three columns first. Further columns are ignored.

use std::collections::BTreeMap;
use std::net::IpAddr;

use csv::{ReaderBuilder, StringRecord, Trim};
use espalier_proto::convert::{MAX_SITE_SUBNETS, check_site_name};
use espalier_proto::v1::{SiteMode, SiteSubnet};
use ipnet::IpNet;
use unicode_normalization::UnicodeNormalization as _;

/// The names that each of the three columns may have, in lower case and without punctuation.
const COLUMNS: [&[&str]; 3] = [&["groupid", "site"], &["subnets", "subnet"], &["p2p", "mode"]];

/// With these first characters, a name looks like a comment or a formula. A `'` before it makes it text.
pub(super) const MARKS: [char; 8] = ['#', ';', '/', '=', '+', '-', '@', '\''];

/// A record, which has several lines if a quoted cell has.
struct Row<'a> {
    line: usize,
    text: &'a str,
    cells: StringRecord,
}

/// The subnets so far, and the sites by their names in lower case. Each has its first line.
#[derive(Default)]
struct Mapping {
    subnets: BTreeMap<IpNet, (usize, SiteSubnet)>,
    names: BTreeMap<String, (usize, String)>,
}

/// Returns the subnets of a file, or all its mistakes.
pub(super) fn parse(text: &str) -> Result<Vec<SiteSubnet>, Vec<String>> {
    let is_visible = |it: &char| !"\u{ad}\u{200b}\u{200e}\u{200f}\u{2060}\u{feff}".contains(*it);
    let text: String = text.chars().filter(is_visible).nfc().collect();
    let found = b",;\t|".iter().find_map(|separator| table(&text, *separator));
    let (rows, columns) = found
        .ok_or_else(|| vec!["no line names the columns Group Id, Subnets and P2P".to_owned()])?;
    let (mut all, mut mistakes) = (Mapping::default(), Vec::new());
    for row in &rows {
        mistakes
            .extend(add(&mut all, row, columns).err().map(|it| format!("line {}: {it}", row.line)));
    }
    let subnets = all.subnets;
    if rows.is_empty() {
        mistakes.push("the table has no rows: `espalier sites clear` removes all sites".to_owned());
    } else if subnets.len() > MAX_SITE_SUBNETS {
        mistakes.push(format!("there are {} subnets, more than {MAX_SITE_SUBNETS}", subnets.len()));
    }
    if mistakes.is_empty() {
        Ok(subnets.into_values().map(|(_, it)| it).collect())
    } else {
        Err(mistakes)
    }
}

/// Finds the rows and the places of the three columns, if the text has this separator.
fn table(text: &str, separator: u8) -> Option<(Vec<Row<'_>>, [usize; 3])> {
    let mut rows = rows(text, separator);
    let headed = rows.iter().find_map(|row| Some((row.line, heading(&row.cells)?)));
    let is_data = |row: &Row<'_>| row.cells.get(2).and_then(mode).is_some();
    let (first, columns) = headed.or_else(|| rows.iter().any(is_data).then_some((0, [0, 1, 2])))?;
    rows.retain(|row| {
        let has_subnet = row.cells.get(columns[1]).is_some_and(|it| words(it).any(is_subnet));
        let has_mode = row.cells.get(columns[2]).and_then(mode).is_some();
        let is_remark = row.line < first && !has_mode || row.cells[0].starts_with('#');
        let is_skipped = row.cells[0].starts_with("# ")
            || is_remark && !has_subnet && !looks_like_row(row.text)
            || heading(&row.cells) == Some(columns);
        !is_skipped || hides_rows(row, columns)
    });
    Some((rows, columns))
}

fn rows(text: &str, separator: u8) -> Vec<Row<'_>> {
    let mut reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .trim(Trim::All)
        .delimiter(separator)
        .from_reader(text.as_bytes());
    let (mut rows, mut cells, mut start, mut line) = (Vec::new(), StringRecord::new(), 0, 1);
    while let Ok(true) = reader.read_record(&mut cells) {
        let end = usize::try_from(reader.position().byte()).unwrap_or(text.len());
        let read = text.get(start..end).unwrap_or_default();
        if cells.iter().any(|cell| !cell.is_empty()) {
            let empty = read.bytes().take_while(|it| *it == b'\n').count();
            rows.push(Row { line: line + empty, text: read.trim(), cells: cells.iter().collect() });
        }
        (start, line) = (end, line + read.matches('\n').count());
    }
    rows
}

/// Whether an open quote has swallowed lines. The reader accepts that, up to the next quote or the end.
fn hides_rows(row: &Row<'_>, columns: [usize; 3]) -> bool {
    let own = usize::from(row.cells.get(columns[2]).and_then(mode).is_some());
    row.text.contains('\n')
        && (row.text.matches('"').count() % 2 == 1
            || row.text.lines().filter(|it| looks_like_row(it)).count() > own)
}

fn looks_like_row(line: &str) -> bool {
    words(line).any(is_subnet) && words(line).any(|it| mode(it).is_some())
}

fn is_subnet(word: &str) -> bool {
    word.parse::<IpNet>().is_ok()
        || word.split('/').next().is_some_and(|it| it.parse::<IpAddr>().is_ok())
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| it.is_whitespace() || ",;|\"".contains(it)).filter(|it| !it.is_empty())
}

fn heading(row: &StringRecord) -> Option<[usize; 3]> {
    let [site, subnets, mode] = COLUMNS
        .map(|names| names.iter().find_map(|name| row.iter().position(|cell| word(cell) == *name)));
    // Translations of the heading keep the word P2P, and the order.
    let is_translated = mode == Some(2) && !row.iter().flat_map(words).any(is_subnet);
    let usual = |place| is_translated.then_some(place);
    Some([site.or(usual(0))?, subnets.or(usual(1))?, mode?])
}

fn word(cell: &str) -> String {
    cell.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

fn mode(cell: &str) -> Option<SiteMode> {
    match word(cell).trim_start_matches("p2p") {
        "on" | "share" => Some(SiteMode::Share),
        "leech" | "receive" => Some(SiteMode::Receive),
        "off" => Some(SiteMode::Off),
        _ => None,
    }
}

/// Parses a subnet, or a single address.
pub(super) fn subnet(text: &str) -> Result<IpNet, String> {
    let parsed = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
    let parsed: IpNet =
        parsed.ok_or_else(|| format!("`{text:.60}` is not a subnet such as 10.1.0.0/16"))?;
    // Routers show a subnet with their own address, such as 10.1.255.254/16. No company has more than a
    // /8, so a shorter prefix after such an address has lost a digit, and would let strangers into the site.
    if parsed.prefix_len() < 8 && parsed != parsed.trunc() {
        return Err(format!("`{text}` would mean {}: check its prefix length", parsed.trunc()));
    }
    Ok(parsed.trunc())
}

fn site_name(cell: &str) -> Result<String, String> {
    if cell.starts_with(['#', ';', '/']) {
        return Err("begin a comment with `# `, or put ' before such a name".to_owned());
    }
    let cell = cell.strip_prefix('\'').filter(|it| it.starts_with(MARKS)).unwrap_or(cell);
    let site = cell.split_whitespace().collect::<Vec<_>>().join(" ");
    check_site_name(&site).map_err(|problem| format!("the Group Id {problem}"))?;
    // Excel writes a question mark for each letter that its encoding lacks, which would join sites.
    if site.contains("??") || site.contains(char::REPLACEMENT_CHARACTER) {
        return Err(format!("`{site}` has lost letters: save the original as CSV UTF-8"));
    }
    Ok(site)
}

/// Adds the subnets of a row.
fn add(all: &mut Mapping, row: &Row<'_>, columns: [usize; 3]) -> Result<(), String> {
    if hides_rows(row, columns) {
        return Err("a quote is not closed".to_owned());
    }
    let [site, subnets, p2p] = columns.map(|column| row.cells.get(column).unwrap_or_default());
    let (line, site) = (row.line, site_name(site)?);
    let (first, known) =
        all.names.entry(site.to_lowercase()).or_insert_with(|| (line, site.clone()));
    if *known != site {
        return Err(format!("`{site}` is spelled `{known}` in line {first}"));
    }
    let mode = mode(p2p).ok_or_else(|| match subnet(p2p) {
        Ok(_) => "put several subnets in quotes, or separate them by spaces".to_owned(),
        Err(_) => format!("P2P is `{p2p:.60}`, but must be On, Leech or Off"),
    })?;
    let texts: Vec<_> = words(subnets).collect();
    if texts.is_empty() {
        return Err("the subnets are missing".to_owned());
    }
    for text in texts {
        // Otherwise a forgotten length, or a mask after the address, would give single addresses.
        let subnet = subnet(text).and_then(|it| {
            text.contains('/')
                .then_some(it)
                .ok_or_else(|| format!("`{text}` lacks its prefix length, such as /24"))
        })?;
        let entry =
            SiteSubnet { subnet: subnet.to_string(), site: site.clone(), mode: mode.into() };
        let (first, known) = all.subnets.entry(subnet).or_insert_with(|| (line, entry.clone()));
        if *known != entry {
            return Err(format!("{subnet} has another site or mode in line {first}"));
        }
    }
    Ok(())
}

//! Reads the subnet mapping of Microsoft eCDN: a table with the columns `Group Id`, `Subnets` and `P2P`.
//!
//! Spreadsheets differ in their encodings and separators, and people put titles above the table. A
//! file without a heading has these three columns first. Further columns are ignored.

use std::collections::BTreeMap;
use std::net::IpAddr;

use csv::{ReaderBuilder, StringRecord, Trim};
use encoding_rs::{UTF_8, WINDOWS_1252};
use espalier_proto::convert::{MAX_SITE_SUBNETS, check_site_name};
use espalier_proto::v1::{SiteMode, SiteSubnet};
use ipnet::IpNet;

/// The names that each of the three columns may have, in lower case and without punctuation.
const COLUMNS: [&[&str]; 3] = [&["groupid", "site"], &["subnets", "subnet"], &["p2p", "mode"]];

/// The rows below the heading with their line numbers, and the places of the three columns.
type Table = (Vec<(usize, StringRecord)>, [usize; 3]);

/// Returns the subnets of a file, or all its mistakes.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<SiteSubnet>, Vec<String>> {
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(vec!["this is a spreadsheet's own format: save it as CSV".to_owned()]);
    }
    // A byte order mark overrides this encoding.
    let encoding = if std::str::from_utf8(bytes).is_ok() { UTF_8 } else { WINDOWS_1252 };
    let text = encoding.decode(bytes).0.replace("\r\n", "\n").replace('\r', "\n");
    let found = b",;\t|".iter().find_map(|separator| table(&text, *separator));
    let (rows, columns) = found
        .ok_or_else(|| vec!["no line names the columns Group Id, Subnets and P2P".to_owned()])?;
    let (mut subnets, mut mistakes) = (BTreeMap::new(), Vec::new());
    for (line, row) in &rows {
        let cells = columns.map(|column| row.get(column).unwrap_or_default());
        mistakes.extend(
            add(&mut subnets, *line, cells).err().map(|problem| format!("line {line}: {problem}")),
        );
    }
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

/// Finds the table, if the text has this separator.
fn table(text: &str, separator: u8) -> Option<Table> {
    let reader = ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .trim(Trim::All)
        .delimiter(separator)
        .from_reader(text.as_bytes());
    // A record's position is before the empty lines above it.
    let line = |row: &StringRecord| {
        let at = row.position()?;
        let empty =
            text.get(usize::try_from(at.byte()).ok()?..)?.bytes().take_while(|it| *it == b'\n');
        Some(usize::try_from(at.line()).ok()? + empty.count())
    };
    let rows =
        reader.into_records().flatten().filter(|row| row.iter().any(|cell| !cell.is_empty()));
    let mut rows: Vec<_> = rows.map(|row| (line(&row).unwrap_or(0), row)).collect();
    let headed = rows.iter().enumerate().find_map(|(at, (_, row))| Some((at, heading(row)?)));
    let is_data = |(_, row): &(usize, StringRecord)| row.get(2).and_then(mode).is_some();
    let (first, columns) = headed.or_else(|| rows.iter().any(is_data).then_some((0, [0, 1, 2])))?;
    rows.drain(..first);
    // A site's name may begin with `#` too, but then the row has a subnet.
    let is_comment = |row: &StringRecord| {
        row[0].starts_with('#') && !row.get(columns[1]).is_some_and(|it| it.contains('/'))
    };
    rows.retain(|(_, row)| heading(row) != Some(columns) && !is_comment(row));
    Some((rows, columns))
}

fn heading(row: &StringRecord) -> Option<[usize; 3]> {
    let [site, subnets, mode] = COLUMNS
        .map(|names| names.iter().find_map(|name| row.iter().position(|cell| word(cell) == *name)));
    Some([site?, subnets?, mode?])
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
    parsed
        .map(|it| it.trunc())
        .ok_or_else(|| format!("`{text:.60}` is not a subnet such as 10.1.0.0/16"))
}

/// Adds the subnets of a row.
fn add(
    all: &mut BTreeMap<IpNet, (usize, SiteSubnet)>,
    line: usize,
    [site, subnets, p2p]: [&str; 3],
) -> Result<(), String> {
    let site = site.split_whitespace().collect::<Vec<_>>().join(" ");
    check_site_name(&site).map_err(|problem| format!("the Group Id {problem}"))?;
    let mode = mode(p2p).ok_or_else(|| match subnet(p2p) {
        Ok(_) => "put several subnets in quotes, or separate them by spaces".to_owned(),
        Err(_) => format!("P2P is `{p2p:.60}`, but must be On, Leech or Off"),
    })?;
    let texts: Vec<_> = subnets
        .split(|it: char| it.is_whitespace() || ",;".contains(it))
        .filter(|it| !it.is_empty())
        .collect();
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
        let (first, known) = all.entry(subnet).or_insert_with(|| (line, entry.clone()));
        if *known != entry {
            return Err(format!("{subnet} has another site or mode in line {first}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str =
        "Group Id,Subnets,P2P\nZürich,10.1.0.0/16 10.2.0.0/16,On\nVPN,10.9.0.0/16,Off\n";

    #[test]
    fn files_of_spreadsheets_and_people_give_the_same_subnets() {
        let utf16 = format!("\u{feff}{}", PLAIN.replace(',', "\t"))
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        let texts = [
            PLAIN.to_owned(),
            format!("\u{feff}{}", PLAIN.replace('\n', "\r\n")),
            format!("sep=;\nOur subnets;;\n;;\n{};;\n", PLAIN.replace(',', ";")),
            format!("{PLAIN}{PLAIN}").replace('\n', "\r"),
            "Label,p2p,SUBNETS,Group ID\nx,on,\"10.1.0.1/16,\n10.2.0.0/16\", Zürich\n,OFF,10.9.0.0/16,VPN".to_owned(),
            "# ours\nZürich,10.1.0.0/16 10.2.0.0/16,p2p-on,wan-off\nVPN,10.9.0.0/16,p2p-off".to_owned(),
        ];
        for bytes in texts
            .map(String::into_bytes)
            .into_iter()
            .chain([utf16, WINDOWS_1252.encode(PLAIN).0.into_owned()])
        {
            let read = parse(&bytes).unwrap();
            let read: Vec<_> =
                read.iter().map(|it| (it.site.as_str(), it.subnet.as_str(), it.mode())).collect();
            let expected = [
                ("Zürich", "10.1.0.0/16", SiteMode::Share),
                ("Zürich", "10.2.0.0/16", SiteMode::Share),
                ("VPN", "10.9.0.0/16", SiteMode::Off),
            ];
            assert_eq!(read, expected, "{}", String::from_utf8_lossy(&bytes));
        }
    }

    #[test]
    fn a_wrong_row_is_named_by_its_line() {
        for (row, problem) in [
            ("Oslo,10.3.0.0/33,On", "`10.3.0.0/33` is not a subnet such as 10.1.0.0/16"),
            ("Oslo,10.3.0.0 255.255.0.0,On", "`10.3.0.0` lacks its prefix length, such as /24"),
            ("Oslo,10.3.0.0/16,Yes", "P2P is `Yes`, but must be On, Leech or Off"),
            (
                "Oslo,10.3.0.0/16,10.4.0.0/16,On",
                "put several subnets in quotes, or separate them by spaces",
            ),
            (",10.3.0.0/16,On", "the Group Id is missing"),
            ("Oslo,,On", "the subnets are missing"),
            ("Oslo,10.2.0.0/16,On", "10.2.0.0/16 has another site or mode in line 2"),
        ] {
            let text = format!("{PLAIN}\n{row}\n").replace('\n', "\r\n");
            assert_eq!(parse(text.as_bytes()), Err(vec![format!("line 5: {problem}")]));
        }
    }

    #[test]
    fn a_file_without_rows_removes_no_sites() {
        for text in ["", "Group Id,Subnets,P2P\n", "a,b,c\n", "PK\x03\x04"] {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}

use encoding_rs::WINDOWS_1252;
use espalier_proto::v1::{SiteMode, SiteSubnet, Sites};

fn parse(bytes: &[u8]) -> Result<Vec<SiteSubnet>, Vec<String>> {
    super::parse(bytes, None)
}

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
        PLAIN.replace("Group Id,Subnets", "Gruppen-ID,Subnetze"),
format!("{PLAIN}# Bern,10.3.0.0/16,On").replace('ü', "u\u{308}\u{200b}"),
"VPN,10.9.0.0/16,Off\nSite,Subnets,P2P\nZürich,10.1.0.0/16 10.2.0.0/16,On".to_owned(),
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
fn a_subnet_may_be_written_with_any_address_in_it() {
    for (written, meant) in [
        ("10.1.0.1/16", "10.1.0.0/16"),
        ("10.1.255.254/16", "10.1.0.0/16"),
        ("10.255.255.254/8", "10.0.0.0/8"),
        ("2001:db8:1:7::1/48", "2001:db8:1::/48"),
        ("0.0.0.0/0", "0.0.0.0/0"),
    ] {
        let read = parse(format!("Oslo,{written},On").as_bytes()).unwrap();
        assert_eq!(read[0].subnet, meant);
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
        ("Oslo,10.3.0.0/16,On,\"a\nRiga,10.4.0.0/16,Off", "a quote is not closed"),
        ("Oslo,10.3.0.0/16,On,\"a\nRiga,10.4.0.0/16,Off,\"b", "a quote is not closed"),
        ("Oslo,10.1.7.0/2,On", "`10.1.7.0/2` would mean 0.0.0.0/2: check its prefix length"),
        ("vpn,10.3.0.0/16,Off", "`vpn` is spelled `VPN` in line 3"),
        ("#Oslo,10.3.0.0/16,On", "begin a comment with `# `, or put ' before such a name"),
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

#[test]
fn an_export_can_be_imported_and_changes_are_listed() {
    let sites = |text: &str| Sites { subnets: parse(text.as_bytes()).unwrap(), exits: Vec::new() };
    let odd = sites("'#1,10.1.0.0/16,Leech\n\"=a,\"\"b\",10.3.0.0/16,On\nVPN,10.9.0.0/16,Off");
    assert_eq!(sites(&super::export(&odd)), odd);
    let expected = "~ 10.1.0.0/16: Zürich (share) becomes #1 (receive)\n\
                    + 10.3.0.0/16: =a,\"b (share)\n\
                    - 10.2.0.0/16: Zürich (share)\n\
                    Added: 1. Changed: 1. Removed: 1.";
    assert_eq!(super::changes(&sites(PLAIN), &odd), expected);
}

//! Tests of the arguments.

use super::*;
use crate::args::*;
use clap::CommandFactory;

#[test]
fn the_definition_is_sound() {
    Args::command().debug_assert();
}

#[test]
fn the_documented_commands_can_be_parsed() {
    let table: &[&str] = &[
        "channel create news --origin http://127.0.0.1/master.m3u8",
        "channel create news --origin https://cdn/x.m3u8 --policy p.toml --signer http://s:1",
        "status",
        "status --format json --endpoint http://127.0.0.1:7300 --token t",
        "channel list",
        "channel get news --format json",
        "channel delete news",
        "channel tree news --format text",
        "channel tree news --format json",
        "channel tree news --format dot",
        "channel watch news",
        "channel check news",
        "token issue --channel news --ttl 1h",
        "token issue --channel news --ttl 1h --key key.pem",
        "token issue --channel news --ttl 1h --role relay",
        "token revoke a.b.c",
        "token revoke --channel news 7f3a",
        "channel remove-viewer news 00c0ffee00c0ffee",
        "auth create ci --can all",
        "auth create ci --can channels:read,tokens:issue --channels sport-*,news --ttl 90d",
        "auth list --format json",
        "auth revoke ci",
        "demo",
        "demo --peers 12 --duration 60s --headless --report report.json",
        "demo --nodes 1",
        "demo --nodes 3 --headless",
        "demo --nodes 5",
        "--log-format json channel list",
        "channel list --log-format json --endpoint http://127.0.0.1:7300 --token t",
    ];
    for line in table {
        let words = std::iter::once("espalier").chain(line.split(' '));
        assert!(Args::try_parse_from(words).is_ok(), "{line}");
    }
}

#[test]
fn mistakes_are_refused() {
    let table: &[&str] = &[
        "",
        "chanel list",
        "channel create news",
        "channel create News --origin http://x/",
        "channel create 9news --origin http://x/",
        "channel create news --origin ftp://x/master.m3u8",
        "channel create news --origin master.m3u8",
        "channel tree news --format yaml",
        "channel tree",
        "token issue --channel news",
        "token issue --channel news --ttl 3600",
        "token issue --channel news --ttl 31d",
        "token issue --channel news --ttl 500ms",
        "token issue --channel news --ttl 1h --role king",
        "auth create ci",
        "auth revoke",
        "demo --peers 0",
        "demo --peers 201",
        "demo --nodes 0",
        "demo --nodes 2",
        "demo --nodes many",
        "demo --duration 0s",
        "demo --duration 60",
    ];
    for line in table {
        let words = std::iter::once("espalier").chain(line.split_whitespace());
        assert!(Args::try_parse_from(words).is_err(), "{line}");
    }
}

#[test]
fn a_name_of_63_is_the_longest() {
    assert!(channel_id(&"a".repeat(63)).is_ok());
    assert!(channel_id(&"a".repeat(64)).is_err());
    assert!(channel_id("").is_err());
}

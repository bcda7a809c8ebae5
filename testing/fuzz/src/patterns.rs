//! The input has three lines: a pattern of `[on_demand]`, the name of a stream, and a URL.

#[path = "../../../orchestrator/node/src/config/on_demand.rs"]
#[expect(dead_code, unreachable_pub, reason = "its own crate reads the section")]
mod on_demand;
#[path = "../../../orchestrator/node/src/config/reader.rs"]
#[expect(dead_code, unreachable_pub, reason = "only the module above needs it")]
mod reader;

use url::{Position, Url};

use self::on_demand::StreamPattern;

pub(crate) fn run(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let mut lines = text.lines();
    let [written, name, address] = [(); 3].map(|()| lines.next().unwrap_or_default());
    let Ok(pattern) = written.parse::<StreamPattern>() else { return };
    let own = Url::parse(written).expect("invariant: a pattern is a URL");
    let names = pattern.name_in(address).into_iter().chain([name]);
    for (name, address) in names.filter_map(|name| Some((name, pattern.address(name)?))) {
        let url = Url::parse(&address).expect("invariant: a name gives a URL");
        assert_eq!(url[..Position::BeforePath], own[..Position::BeforePath], "the server");
        assert_eq!(url.as_str(), address, "the name has left its place");
        assert_eq!(pattern.name_in(&address), Some(name));
    }
}

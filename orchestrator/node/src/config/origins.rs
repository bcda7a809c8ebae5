//! The `[origins]` section: the origins that the node may read.

use espalier_signer::{OriginPlace, OriginRules};

use super::reader::Section;

pub(super) fn read(mut section: Section<'_>) -> OriginRules {
    OriginRules { allow: places(&mut section, "allow"), deny: places(&mut section, "deny") }
}

fn places(section: &mut Section<'_>, key: &str) -> Vec<OriginPlace> {
    let texts = section.texts(key);
    let mut places = Vec::new();
    for (key, text) in texts {
        match text.parse() {
            Ok(place) => places.push(place),
            Err(problem) => section.mistake(&key, problem),
        }
    }
    places
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::NodeConfig;

    #[test]
    fn allowed_and_denied_origins_are_read() {
        let read = |text: &str| {
            let text = format!("data_dir = \"d\"\n{text}");
            NodeConfig::from_toml(&text, Path::new("/"))
        };
        assert_eq!(read("").unwrap().origins, None);
        let rules = read("[origins]\nallow = [\"10.0.0.0/8\", \"*.example.org\"]\ndeny = [\"*\"]")
            .unwrap()
            .origins
            .unwrap();
        assert_eq!((rules.allow.len(), rules.deny.len()), (2, 1));
        let wrong = read("[origins]\nallow = [\"http://x\"]").unwrap_err().to_string();
        assert!(wrong.contains("origins.allow[0]"), "{wrong}");
    }
}

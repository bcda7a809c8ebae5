//! The input is a file for `espalier sites import`.

#[path = "../../../cli/src/sites/file.rs"]
mod file;

use espalier_proto::convert::check_site_name;

pub(crate) fn run(input: &[u8]) {
    for entry in file::parse(&String::from_utf8_lossy(input)).unwrap_or_default() {
        assert!(check_site_name(&entry.site).is_ok());
        assert_eq!(file::subnet(&entry.subnet).map(|subnet| subnet.to_string()), Ok(entry.subnet));
    }
}

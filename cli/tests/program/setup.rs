//! Tests `espalier setup --files`. The scene `setup` in `web/e2e` has the real services.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::cluster::espalier;

#[test]
fn the_key_is_secret_and_stays_and_foreign_files_are_kept() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let run = |more: &[&str]| {
        let output = espalier(&["setup", "tv.test", "--files"])
            .arg(folder.path())
            .args(more)
            .output()
            .unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    assert!(run(&["--dry-run"]).1.contains("mediamtx.yml"));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);

    let first = run(&[]);
    let key = fs::read_to_string(path("stream.key")).unwrap();
    assert!(first.1.contains(&key) && first.1.contains("https://tv.test/watch/stream"));
    assert!(!fs::read_to_string(path("mediamtx.yml")).unwrap().contains(&key));
    assert_eq!(fs::metadata(path("stream.key")).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(run(&[]), first);
    assert!(matches!(run(&["--new-key"]), (0, text) if !text.contains(&key)));

    for (more, is_set) in [(&["--capacity=250"][..], true), (&[], true), (&["--capacity=0"], false)]
    {
        assert_eq!(run(more).0, 0);
        let node = fs::read_to_string(path("node.toml")).unwrap();
        assert_eq!(node.contains("[limits]\norigin_capacity_mbps = 250"), is_set);
    }

    fs::write(path("Caddyfile"), "mine").unwrap();
    assert_eq!(run(&[]).0, 64);
    assert_eq!(fs::read_to_string(path("Caddyfile")).unwrap(), "mine");
}

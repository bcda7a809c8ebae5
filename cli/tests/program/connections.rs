//! Tests what the program says when the address is not that of a node's API, or when the
//! certificate does not fit.

use std::process::{Command, Output};

use crate::cluster::{Cluster, assert_fails, free_port, listens};

fn list(endpoint: &str, ca: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_espalier"));
    command.args(["channel", "list", "--endpoint", endpoint]);
    command.env_remove("ESPALIER_CA");
    if !ca.is_empty() {
        command.args(["--ca", ca]);
    }
    command.output().unwrap()
}

#[test]
fn a_wrong_scheme_port_or_certificate_is_named() {
    let cluster = Cluster::new();
    // The node waits for the other founders, but its ports are open.
    let node = cluster.start(free_port(), "secrets", 1, false);
    let (public, between) = (node.public, node.between);
    listens(public);
    listens(between);
    let secret = |name: &str| cluster.secret(name).display().to_string();
    let (ca, key) = (secret("ca.pem"), secret("cluster.key"));
    let secure = format!("https://127.0.0.1:{between}");
    let by_name = format!("https://localhost:{between}");
    let table: [(&str, &str, i32, &[&str]); 5] = [
        (&secure, "", 69, &["UnknownIssuer", "next: ", "--ca"]),
        (&secure, &key, 64, &["contains no certificate"]),
        (&by_name, &ca, 69, &["next: ", "host name that the node's certificate contains"]),
        // This port expects TLS.
        (&secure.replace("https", "http"), "", 69, &["next: ", "https://"]),
        // This one does not.
        (&format!("https://127.0.0.1:{public}"), "", 69, &["next: ", "write http://"]),
    ];
    for (endpoint, ca, code, words) in table {
        assert_fails(&list(endpoint, ca), code, words);
    }
}

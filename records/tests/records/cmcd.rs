//! Events of CMCD become rows.

use espalier_records::cmcd::CmcdSessions;
use espalier_records::{MINUTE, Table};

use crate::support::{Folder, NOON, sum, viewer};

#[test]
fn wrong_lines_are_named() {
    let folder = Folder::new();
    for (body, words) in [
        ("e=t,ts=1", "line 1 has no `sid`"),
        ("sid=\"a\",ts=1\n\nsid=\"a\"", "line 3 has no `ts`"),
        ("{\"sid\": \"a\"}", "line 1 is not CMCD"),
    ] {
        let added = CmcdSessions::default().add(body, &viewer(0, ""), &folder.recorder(1, 1), NOON);
        let problem = added.unwrap_err().to_string();
        assert!(problem.contains(words), "{problem}");
    }
}

#[tokio::test]
async fn play_states_give_times_and_stalls_also_if_a_request_is_repeated() {
    let folder = Folder::new();
    let (recorder, mut sessions) = (folder.recorder(1, 1), CmcdSessions::default());
    let first = "e=ps,sid=\"a,b\",sta=s,ts=1000,v=2\r\n\
                 br=(3872;v 128;a),e=bc,sid=\"a,b\",sta=s,ts=1200,v=2\r\n\
                 e=ps,mtp=(48000),sid=\"a,b\",sta=p,ts=2000,v=2\r\n\
                 e=ps,sid=\"a,b\",sta=r,ts=32000,v=2\r\n\
                 e=ps,sid=\"a,b\",sta=p,ts=33000,v=2\r\n";
    let second = "e=t,ltc=6200,sid=\"a,b\",sta=p,ts=61000,v=2\ne=ps,sid=\"a,b\",sta=a,ts=71000,v=2\ne=t,sid=\"a,b\",sta=a,ts=91000,v=2";
    for body in [first, first, second] {
        sessions.add(body, &viewer(0, "DE"), &recorder, NOON).unwrap();
    }
    for minutes in [2, 3, 4] {
        sessions.expire(&recorder, NOON + minutes * MINUTE, false);
    }
    recorder.flush(NOON).await.unwrap();
    assert_eq!(folder.rows(Table::Minutes).await.column("watched_ms"), [58_000, 10_000]);
    let rows = folder.rows(Table::Sessions).await;
    let columns = [
        "began",
        "first_frame_ms",
        "stalls",
        "stall_ms",
        "latency_ms",
        "download_bps",
        "bytes_from_cdn",
        "estimated",
    ];
    assert_eq!(
        columns.map(|it| sum(&rows, it)),
        [1, 1000, 1, 1000, 6200, 48_000_000, 68 * 500_000, 1]
    );
}

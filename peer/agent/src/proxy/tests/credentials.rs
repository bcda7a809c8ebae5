//! Tests which servers get a player's credentials.

use axum::response::Redirect;

use super::*;

const ALL: &str = "Bearer ann, s=1, key, https://tv.example/?token=1, player";
const ANONYMOUS: &str = "https://tv.example/, player";

fn credentials_in(request: &Request) -> String {
    let names = ["authorization", "cookie", "x-key", "referer", "user-agent"];
    let values = names.into_iter().filter_map(|name| request.headers().get(name)?.to_str().ok());
    values.collect::<Vec<_>>().join(", ")
}

/// Requests a path as a player with credentials, which follows no redirect.
async fn as_member(scene: &Scene, path: &str) -> reqwest::Response {
    let player = espalier_process::http_client().redirect(reqwest::redirect::Policy::none());
    let request = player
        .user_agent("player")
        .build()
        .unwrap()
        .get(format!("{}{path}", scene.local))
        .timeout(DEADLINE)
        .bearer_auth("ann")
        .header("cookie", "s=1")
        .header("x-key", "key")
        .header("referer", "https://tv.example/?token=1");
    request.send().await.unwrap()
}

/// Redirects a path to the other server, there once more, and then back. Returns the credentials of each hop.
fn detour(scene: &Scene, path: &str, body: String) -> Arc<Mutex<Vec<String>>> {
    let seen = Arc::<Mutex<Vec<String>>>::default();
    let hops = [
        (path, Some(format!("{}/edge", scene.elsewhere))),
        ("/edge", Some("/store".to_owned())),
        ("/store", Some(format!("{}/back", scene.origin))),
        ("/back", None),
    ];
    for (path, target) in hops {
        let seen = Arc::clone(&seen);
        let body = body.clone();
        scene.rule(path, move |request| {
            seen.lock().unwrap().push(credentials_in(request));
            target.as_deref().map(Redirect::temporary).ok_or(body.clone()).into_response()
        });
    }
    seen
}

#[tokio::test]
async fn no_redirect_takes_credentials_to_another_origin() {
    for (remote, local, body) in [
        ("/master.m3u8", "master.m3u8", MASTER.to_owned()),
        ("/live.m3u8", "v0/index.m3u8", window(4..9, "N.ts")),
        ("/5.ts", "v0/0-5.ts", "media".to_owned()),
    ] {
        let scene = Scene::new().await;
        scene.list(window(4..8, "N.ts")).await;
        let seen = detour(&scene, remote, body);
        assert_eq!(as_member(&scene, local).await.status(), 200);
        assert_eq!(*seen.lock().unwrap(), [ALL, ANONYMOUS, ANONYMOUS, ALL], "{remote}");
    }
}

#[tokio::test]
async fn the_engines_downloads_keep_a_password_at_its_origin() {
    let scene = Scene::with("ann:secret@", false).await;
    scene.list(window(4..8, "N.ts")).await;
    scene.deliver(&window(4..8, "N.ts"));
    let seen = detour(&scene, "/7.ts", "7.ts".to_owned());
    let newest = scene.newest();
    assert_eq!(scene.proxy.download(&newest).await.unwrap(), b"7.ts");
    let has_password = |hop: &String| hop.contains("Basic YW5uOnNlY3JldA==");
    let seen: Vec<_> = seen.lock().unwrap().iter().map(has_password).collect();
    assert_eq!(seen, [true, false, false, true]);
}

#[tokio::test]
async fn a_listed_origin_gets_credentials_only_if_the_viewer_has_named_it() {
    for (is_named, expected) in [(false, ANONYMOUS), (true, ALL)] {
        let scene = Scene::configured(false, |config, elsewhere| {
            config.send_credentials_to.extend(is_named.then(|| elsewhere.parse().unwrap()));
        })
        .await;
        scene.list(window(4..8, &format!("{}/N.ts", scene.elsewhere))).await;
        scene.rule("/5.ts", |request| credentials_in(request).into_response());
        assert_eq!(as_member(&scene, "v0/0-5.ts").await.text().await.unwrap(), expected);
    }
}

#[tokio::test]
async fn a_player_is_sent_to_a_listed_origin_that_insists_on_its_credentials() {
    let scene = Scene::new().await;
    let other = &scene.elsewhere;
    scene
        .put("/master.m3u8", format!("{MASTER}#EXT-X-STREAM-INF:BANDWIDTH=2\n{other}/high.m3u8\n"));
    scene.list(window(4..6, "N.ts").replace("5.ts", &format!("{other}/5.ts"))).await;
    for (local, remote, is_sent) in [
        ("v0/0-4.ts", "/4.ts", false),
        ("v0/0-5.ts", "/5.ts", true),
        ("v1/index.m3u8", "/high.m3u8", true),
    ] {
        scene.put(remote, StatusCode::FORBIDDEN);
        let answer = as_member(&scene, local).await;
        let location = answer.headers().get("location").map(|url| url.to_str().unwrap().to_owned());
        assert_eq!(location, is_sent.then(|| format!("{other}{remote}")), "{local}");
        assert_eq!(scene.status(local).await, 403, "without credentials, it would gain nothing");
    }
}

//! Sends the engine's requests to the CDN, and passes the responses back.

use std::sync::Weak;

use espalier_peer_proxy::{Call, CallId, CallKind, CallUpdate, Event, Head};
use reqwest::header::{ACCEPT_ENCODING, RANGE};
use reqwest::{RequestBuilder, Response};

use super::Proxy;
use crate::cdn::{CdnClient, CdnError, read_playlist};

/// Makes a call. It holds the proxy only for a moment at a time, so that it ends with it.
pub(super) async fn run(proxy: Weak<Proxy>, client: CdnClient, id: CallId, call: Call) {
    let report = |update| proxy.upgrade().inspect(|proxy| proxy.handle(Event::Call(id, update)));
    let read = async {
        match call.kind {
            CallKind::Playlist { refuses_drm, delay } => {
                let (body, url) = read_playlist(&client, &call.url, refuses_drm, delay).await?;
                report(CallUpdate::Head(Head { url, ..Head::default() }));
                report(CallUpdate::Body(body.into()));
            }
            CallKind::File { range, fails_over } => {
                let mut response = fetch(&client, &call.url, range, fails_over).await?;
                report(CallUpdate::Head(head(&response)));
                while let Some(bytes) = response.chunk().await? {
                    let Some(proxy) = report(CallUpdate::Body(bytes)) else { break };
                    proxy.wait_for(|engine| (!engine.is_backed_up(id)).then_some(())).await;
                }
            }
        }
        Ok::<_, CdnError>(())
    };
    match Box::pin(read).await {
        Ok(()) => report(CallUpdate::End),
        Err(error) => report(CallUpdate::Failed(error.failure())),
    };
}

pub(super) async fn fetch(
    client: &CdnClient,
    url: &str,
    range: Option<String>,
    fails_over: bool,
) -> Result<Response, CdnError> {
    let prepare = |request: RequestBuilder| {
        let request = request.header(ACCEPT_ENCODING, "identity");
        range.iter().fold(request, |request, range| request.header(RANGE, range))
    };
    if fails_over {
        client.get(url, true, async {}, prepare).await
    } else {
        client.send(url, prepare).await
    }
}

fn head(response: &Response) -> Head {
    Head {
        status: response.status(),
        url: response.url().to_string(),
        headers: response.headers().clone(),
        length: response.content_length(),
    }
}

//! Reads the text of playlists, for the engine and for players.

use espalier_media::limits::MAX_PLAYLIST_LEN;
use reqwest::Response;

use super::CdnClient;

/// Reads the text of a playlist. Returns it and its URL after redirects. Of a text that is too long
/// for a playlist only the beginning is read, which is still long enough for the parser to refuse.
pub(super) async fn playlist_text(mut response: Response) -> reqwest::Result<(Vec<u8>, String)> {
    let base = response.url().to_string();
    let mut text = Vec::new();
    while text.len() <= MAX_PLAYLIST_LEN
        && let Some(bytes) = response.chunk().await?
    {
        text.extend_from_slice(&bytes);
    }
    Ok((text, base))
}

/// Reads a playlist for a player. Returns its text, and its URL after redirects. An error omits the
/// URL, because it may contain a token.
pub(crate) async fn read_playlist(
    http: &CdnClient,
    uri: &str,
) -> reqwest::Result<(Vec<u8>, String)> {
    let get = http.get(uri, false).await;
    let read = async { playlist_text(get.send(|get| get).await?.error_for_status()?).await };
    read.await.map_err(reqwest::Error::without_url)
}

//! Finds the files that belong to a stream.

use std::cell::RefCell;
use std::collections::BTreeSet;

use espalier_media::hls::{Playlist, Resource, Variables, parse_with, rewrite};
use espalier_media::limits::MAX_TRACKS;
use futures::future::join_all;

use super::{OriginClient, PlaylistAnswer};

/// What one playlist refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedFiles {
    /// The URL of the playlist, after redirects.
    pub playlist: String,
    /// The absolute URLs. Keys and other data have no kind.
    pub files: Vec<(Option<Resource>, String)>,
}

impl OriginClient {
    /// Reads a stream's playlist or MPD and those of its renditions. Leaves out what cannot be read.
    pub async fn files(&self, uri: &str) -> Vec<ListedFiles> {
        let Some((first, variables)) = self.listed(uri, &Variables::new()).await else {
            return Vec::new();
        };
        let renditions = first.files.iter().filter(|(kind, _)| *kind == Some(Resource::Playlist));
        let renditions: BTreeSet<&String> = renditions.map(|(_, uri)| uri).collect();
        let read = renditions.into_iter().take(MAX_TRACKS).map(|uri| self.listed(uri, &variables));
        let read = join_all(read).await;
        read.into_iter().flatten().map(|(listed, _)| listed).chain([first]).collect()
    }

    /// Also returns the variables that the playlist's renditions may import.
    async fn listed(&self, uri: &str, imported: &Variables) -> Option<(ListedFiles, Variables)> {
        let PlaylistAnswer::Body { text, uri, .. } = self.playlist(uri, None).await.ok()? else {
            return None;
        };
        let found = RefCell::new(Vec::new());
        let rest = rewrite(&text, &uri, imported, None, |kind, file| {
            let kind = if kind == Resource::IFrames { Resource::Playlist } else { kind };
            (!matches!(kind, Resource::Other | Resource::Steering)).then(|| {
                found.borrow_mut().push((Some(kind), file.to_owned()));
                String::new()
            })
        });
        let (rest, mut files) = (rest.ok()?, found.into_inner());
        let others = rest.split("URI=\"").skip(1).filter_map(|it| it.split('"').next());
        files.extend(others.filter(|it| !it.is_empty()).map(|it| (None, it.to_owned())));
        let variables = match parse_with(&text, &uri, imported) {
            Ok(Playlist::Master(master)) => master.variables,
            Ok(Playlist::Media(_)) | Err(_) => Variables::new(),
        };
        Some((ListedFiles { playlist: uri, files }, variables))
    }
}

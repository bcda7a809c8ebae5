//! Lets the planner arrange recorded audiences, to tell what the trees would save.

use core::ops::Range;
use std::collections::BTreeMap;

use espalier_orchestrator_core::{
    Locality, PeerId, PeerRole, Policy, SessionOpened, TrackIndex, TrackInfo, plan_audience,
    region_from,
};
use espalier_proto::{convert, v1};
use espalier_records::{Audiences, ReportReading, SampledViewer, Traffic, Uploads};

use super::{Records, Selection};
use crate::api::status::ReportError;

/// The most renditions that are planned. Viewers of rarer ones count as fed by the CDN.
const MAX_RENDITIONS: usize = 16;

impl Records {
    /// Returns the forecast for the audience of a span. The policy must trust the viewers' uploads.
    pub(crate) async fn forecast(
        &self,
        selection: &Selection,
        span: Range<i64>,
        policy: Policy,
        given_bps: Option<u64>,
    ) -> Result<v1::Forecast, ReportError> {
        let begin =
            || ReportReading::new(span.clone(), &["money".to_owned()], self.prices(selection));
        let (usage, mut warnings) = self.read(selection, &span, begin).await?;
        let total = usage.report(selection.channel.as_str(), 0).total;
        if total.as_ref().is_none_or(|it| it.bytes_received == 0) {
            return Err(ReportError::NoAudience);
        }
        let (traffic, _) = self.read(selection, &span, || Traffic::new(span.clone())).await?;
        let (audiences, _) = self.read(selection, &span, || traffic.audiences()).await?;
        warnings.extend(audiences.assumptions(given_bps));
        let planned = self.compute(move || {
            [100, 50, 200]
                .map(|percent| offload(&audiences, &policy, Uploads { given_bps, percent }))
        });
        let [offload, low, high] = planned.await.ok_or(ReportError::Failed)?;
        Ok(v1::Forecast {
            total,
            offload,
            offload_low: low.min(offload),
            offload_high: high.max(offload),
            money: usage.money(Some(offload), self.nodes()),
            warnings,
        })
    }
}

fn offload(audiences: &Audiences, policy: &Policy, uploads: Uploads) -> f64 {
    let moments = audiences.each();
    let each = moments.iter().map(|viewers| offload_of(viewers, policy, uploads));
    each.sum::<f64>() / moments.len().max(1) as f64 * (1.0 - audiences.joining())
}

/// Returns the offload of the viewers of one moment.
fn offload_of(viewers: &[SampledViewer], policy: &Policy, uploads: Uploads) -> f64 {
    let mut renditions = BTreeMap::<_, Vec<_>>::new();
    for viewer in viewers.iter().filter(|it| it.consent != "off" && it.rate_bps > 0) {
        renditions.entry(&viewer.rendition).or_default().push(viewer);
    }
    let mut largest: Vec<_> = renditions.into_values().collect();
    largest.sort_by_key(|viewers| std::cmp::Reverse(viewers.len()));
    let (mut tracks, mut sessions, mut planned_bps) = (Vec::new(), Vec::new(), 0.0);
    for (index, viewers) in (0..).zip(largest.iter_mut().take(MAX_RENDITIONS)) {
        viewers.sort_by_key(|it| it.rate_bps);
        let track = TrackInfo {
            index: TrackIndex(index),
            name: format!("r{index}").parse().expect("invariant: this is the name of a track"),
            rate_bps: viewers[viewers.len() / 2].rate_bps,
            default: index == 0,
            rendition: true,
        };
        planned_bps += viewers.iter().map(|it| it.rate_bps as f64).sum::<f64>();
        sessions.extend(viewers.iter().map(|it| session(it, &track, uploads)));
        tracks.push(track);
    }
    // Ids are random, so the viewers join in no particular order.
    sessions.sort_by_key(|it| it.peer);
    let all_bps: f64 = viewers.iter().map(|it| it.rate_bps as f64).sum();
    let planned = plan_audience(policy.clone(), tracks, sessions);
    f64::from(planned.offload_permille) / 1000.0 * planned_bps / all_bps.max(1.0)
}

fn session(viewer: &SampledViewer, track: &TrackInfo, uploads: Uploads) -> SessionOpened {
    let locality = Locality {
        asn: viewer.network,
        region: region_from(&viewer.country).unwrap_or(0),
        ..Locality::default()
    };
    let (role, upload_bps) = match viewer.consent.as_str() {
        "receive" => (PeerRole::Consumer, 0),
        _ => (PeerRole::Contributor, viewer.upload_bps(uploads)),
    };
    SessionOpened {
        peer: PeerId(viewer.session),
        attachment: 1,
        role,
        upload_bps,
        profile: convert::profile(Some(&viewer.profile), locality),
        tracks: vec![track.name.clone()],
        held: Vec::new(),
        generation: None,
    }
}

//! What a feature can learn about one session.

use core::fmt::Debug;

use espalier_proto::v1;

/// Follows one session. The session waits for each call, so none may block.
pub trait SessionObserver: Debug + Send {
    /// A message is on its way to the peer.
    fn sent(&mut self, message: &v1::NodeMessage);

    /// The peer has sent a report.
    fn reported(&mut self, report: &v1::Report);

    /// The peer has been in this site all along, which was unknown when the session began.
    fn site_revealed(&mut self, site: &str);

    /// The session has ended.
    fn ended(&mut self);
}

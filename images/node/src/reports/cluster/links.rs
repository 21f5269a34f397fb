//! `links status`: the traffic between this node and each other one.

use base::{Duration, NodeId};
use net::links::Links;
use shell::{Listing, Record, Value};

use crate::view::View;

/// A link is active if the peer was heard within this time.
const ACTIVE_WITHIN: Duration = Duration::from_secs(1);

/// `links status`, and `/v1/links`.
pub(super) fn status(links: &Links, leader: Option<NodeId>, view: &View<'_>) -> Record {
    let mut peers = Listing::new(&[
        "id",
        "state",
        "is_guest",
        "heard_ms_ago",
        "rtt_us",
        "frames_sent",
        "bytes_sent",
        "frames_received",
        "bytes_received",
        "resent",
    ]);
    for (id, link) in links.status(view.now) {
        // Followers have nothing to say to each other, so only some silence is a bad sign.
        let has_heartbeats = leader.is_none_or(|leader| leader == id || leader == view.settings.id);
        let state = match link.silent {
            _ if links.is_disconnected() => "disconnected",
            Some(silent) if silent < ACTIVE_WITHIN => "active",
            _ if has_heartbeats || link.in_flight > 0 => "silent",
            _ => "idle",
        };
        peers.push([
            id.get().into(),
            state.into(),
            link.is_guest.into(),
            link.silent.map(Duration::as_millis).into(),
            link.rtt.map(Duration::as_micros).into(),
            link.sent.frames.into(),
            link.sent.bytes.into(),
            link.received.frames.into(),
            link.received.bytes.into(),
            link.resent.into(),
        ]);
    }
    Record::default()
        .with("id", view.settings.id.get())
        .with("is_disconnected", links.is_disconnected())
        .with("uptime_ms", view.now.as_millis())
        .with("peers", Value::Listing(peers))
}

//! `links status`: the traffic between this node and each other one.

use base::{Duration, NodeId};
use net::links::Links;
use shell::{Listing, Record};

use crate::view::View;

/// A link is active if the peer was heard within this time.
const ACTIVE_WITHIN: Duration = Duration::from_secs(1);

/// `links status`, and `/v1/links`.
pub(super) fn status(links: &Links, leader: Option<NodeId>, view: &View<'_>) -> Record {
    let peers = Listing::of(links.status(view.now))
        .column("id", |(id, _)| id.get())
        .column("state", |(id, link)| {
            // Followers have nothing to say to each other, so only some silence is a bad sign.
            let has_heartbeats =
                leader.is_none_or(|leader| leader == *id || leader == view.settings.id);
            match link.silent {
                _ if links.is_disconnected() => "disconnected",
                Some(silent) if silent < ACTIVE_WITHIN => "active",
                _ if has_heartbeats || link.in_flight > 0 => "silent",
                _ => "idle",
            }
        })
        .column("is_guest", |(_, link)| link.is_guest)
        .column("heard_ms_ago", |(_, link)| link.silent.map(Duration::as_millis))
        .column("rtt_us", |(_, link)| link.rtt.map(Duration::as_micros))
        .column("frames_sent", |(_, link)| link.sent.frames)
        .column("bytes_sent", |(_, link)| link.sent.bytes)
        .column("frames_received", |(_, link)| link.received.frames)
        .column("bytes_received", |(_, link)| link.received.bytes)
        .column("resent", |(_, link)| link.resent)
        .build();
    Record::default()
        .with("id", view.settings.id.get())
        .with("is_disconnected", links.is_disconnected())
        .with("uptime_ms", view.now.as_millis())
        .with("peers", peers)
}

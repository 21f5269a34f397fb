//! Passes the news of connections to the proxy, the calls to outside hosts, and the DNS server.

use base::Instant;
use service::{NetworkEvent, Outcome, StreamId};

use super::MeshService;
use super::detours::Detours;
use super::network::{Tcp, proxy_id};

impl MeshService {
    #[inline]
    pub(super) fn are_detours_due(&self, now: Instant) -> bool {
        self.detours_timeout().is_some_and(|due| due <= now)
    }

    #[inline]
    pub(super) fn is_outside_due(&self, now: Instant) -> bool {
        self.director.outside.poll_timeout().is_some_and(|due| due <= now)
    }

    #[inline]
    pub(super) fn handle_network(&mut self, event: NetworkEvent<'_>, now: Instant) {
        match event {
            NetworkEvent::Configured { address, resolvers } => {
                self.zone.set_address(address);
                self.set_resolvers(resolvers, now);
            }
            NetworkEvent::Accepted(stream) => {
                let Some((port, client)) = stream.addresses() else { return };
                // A TCP service may have the port of DNS.
                if port == dns::PORT && !self.ports.contains(&port) {
                    self.is_dirty = true;
                    self.effects.extend(self.zone.accept(stream, client.ip(), now));
                } else {
                    self.proxy_mut().handle_accepted(proxy_id(stream.id()), port, client, now);
                }
                self.count_second(now);
            }
            NetworkEvent::Datagram(datagram) => self.handle_datagram(datagram, now),
            NetworkEvent::Ready(mut stream) if self.zone.has(stream.id()) => {
                self.is_dirty = true;
                if self.freshness.may_relay() {
                    self.zone.serve(stream, &self.director.mesh, now)
                } else {
                    stream.dismiss_news()
                }
            }
            NetworkEvent::Closed(id) if self.zone.has(id) => self.zone.forget(id),
            NetworkEvent::Ready(mut stream) => {
                stream.dismiss_news();
                self.director.outside.handle_ready(stream.id());
                self.tell_detours(stream.id(), Detours::handle_ready);
                self.proxy_mut().handle_ready(proxy_id(stream.id()));
            }
            NetworkEvent::Closed(id) => {
                self.director.outside.handle_closed(id);
                self.tell_detours(id, Detours::handle_closed);
                self.proxy_mut().handle_closed(proxy_id(id));
            }
            NetworkEvent::Relay(streams) => {
                self.callees.update(self.director.mesh.registry());
                self.proxy.work(
                    &mut Tcp { streams, callees: &self.callees, detoured: None },
                    &mut self.director,
                    now,
                );
                if self.is_outside_due(now) {
                    self.director.outside.work(streams, now);
                }
                if self.are_detours_due(now) {
                    self.work_on_detours(streams, now);
                }
                self.is_dirty = true;
                self.has_relayed = true;
                self.is_relay_due = false;
                self.director.label_streams(streams);
                self.collect_shortages(now);
                if self.budget.is_outdated(self.proxy.status().used_bytes) {
                    self.borrow_memory();
                }
            }
        }
    }

    /// An outgoing connection is established, or has failed.
    pub(super) fn handle_opened(&mut self, id: StreamId, outcome: &Outcome) {
        let error = if let Outcome::Failed(error) = outcome { Some(error) } else { None };
        self.director.outside.handle_opened(id, error);
        self.tell_detours(
            id,
            if error.is_none() { Detours::handle_connected } else { Detours::handle_closed },
        );
        match error {
            None => self.proxy_mut().handle_connected(proxy_id(id)),
            Some(_) => self.proxy_mut().handle_closed(proxy_id(id)),
        }
    }
}

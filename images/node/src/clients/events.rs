//! HTTP connections that have become streams of server-sent events.

use alloc::vec::Vec;

use base::Instant;
use kv::KvService;
use net::http::Response;

use super::{Clients, ConnectionKey, stack_mut};
use crate::web::{ReportId, Subject, Task, Watchers, Way};

impl Clients {
    /// The streams, and the reports that they watch.
    pub(crate) fn watchers(&mut self) -> &mut Watchers<ConnectionKey> {
        &mut self.pages.watchers
    }

    /// Responds to a request with a stream that lasts until the client leaves.
    #[inline(never)]
    pub(crate) fn answer_with_events(
        &mut self,
        socket: ConnectionKey,
        subjects: Vec<Subject>,
        now: Instant,
    ) {
        match self.pages.watchers.open(socket, subjects, now) {
            Ok(()) => self.answer_with(socket, &mut |client| client.begin_events()),
            Err(text) => return self.answer(socket, Response::text(503, &text)),
        }
        // The response to `HEAD` ends with its header.
        if !self.http_mut(socket).is_some_and(|client| client.has_events()) {
            self.pages.watchers.close(socket);
        }
    }

    /// Follows the users, and ends the streams of those who may have lost a right.
    pub(crate) fn set_policy(&mut self, policy: alloc::sync::Arc<acl::Policy>) {
        let revision = core::mem::replace(&mut self.pages.gate.policy, policy.clone()).revision();
        let is_revoked = |&Subject { login, way, .. }: &Subject| {
            !policy.honours(acl::Grant { login, revision })
                || policy.is_locked() && way == Way::Clear
        };
        for (nic, id) in self.pages.watchers.find(&is_revoked) {
            self.pages.watchers.close((nic, id));
            stack_mut(&mut self.stacks, nic).into_iter().for_each(|stack| stack.abort(id));
        }
    }

    /// Whether [`Clients::poll_report`] has work to do.
    pub(crate) fn are_events_due(&self, now: Instant) -> bool {
        self.pages.watchers.poll_timeout().is_some_and(|due| due <= now)
    }

    /// Looks after the streams. Returns a report if one is due; it must be passed to the watchers.
    pub(crate) fn poll_report(
        &mut self,
        kv: &mut KvService,
        now: Instant,
    ) -> Option<(ReportId, Subject)> {
        loop {
            match self.pages.watchers.poll_task(now)? {
                Task::Render(id, subject) => return Some((id, subject)),
                Task::Write(places) => self.touched.extend(places),
                Task::Drop(socket) => {
                    self.pages.refused += 1;
                    self.forget(socket, kv, now);
                    stack_mut(&mut self.stacks, socket.0)?.abort(socket.1);
                }
            }
        }
    }
}

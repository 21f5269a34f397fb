//! Changes to the leader, the members and the formats that an operator asks for.

use alloc::format;

use base::{Instant, LogIndex, NodeId};
use log::Level;
use raft::{Change, ChangeError};
use replica::members::RemovalError;
use service::{ErrorCode, Request, RequestId, Response, ServiceError};

use super::Node;
use crate::reports::cluster::report;
use crate::services::cluster::{Command, Report};

const STILL_READING: &str = "this node is still reading its disk";

impl Node {
    /// Carries out a command, and responds when it has finished or failed.
    #[inline(never)]
    pub(super) fn administer(&mut self, id: RequestId, request: Request, now: Instant) {
        let caller = request.caller.clone();
        let Some(command) = Command::parse(request) else {
            return self.respond(id, Response::Usage, now);
        };
        let response = match command {
            Command::Show(wanted) => {
                report(wanted, &caller, &self.view(&self.client_counts(), now))
            }
            Command::ShowInsecureClients => match self.state.store() {
                Some(kv) => {
                    let listing = self.clients.exposed(kv, &self.guard.state.policy, now);
                    Response::Report(shell::Report::Listing(listing))
                }
                None => Response::RESTORING,
            },
            Command::Trace(is_on) => {
                self.set_trace(is_on, now);
                Response::Done(if is_on { "trace started" } else { "trace stopped" }.into())
            }
            Command::AllowFormats => match self.replica.allow_formats(now) {
                true => Response::Done("this node no longer holds back new formats".into()),
                false => Response::Declined(STILL_READING.into()),
            },
            Command::Found => self.found(now),
            Command::Disconnect(is_disconnected) => {
                self.disconnect(is_disconnected, now);
                report(Report::Links, &caller, &self.view(&self.client_counts(), now))
            }
            Command::Transfer(to) => match self.replica.hand_over(to, now) {
                Ok(to) => Response::Done(format!("transferring leadership to node {to}").into()),
                Err(error) => Response::Declined(format!("{error}").into()),
            },
            Command::Remove { node, abandons_ledger } => {
                match self.replica.remove(node, abandons_ledger, now) {
                    Ok(()) => {
                        // A removal has a deadline of its own.
                        self.removing = Some(id);
                        return self.waiting.defer(id);
                    }
                    Err(error) => Response::Declined(format!("{error}").into()),
                }
            }
        };
        self.respond(id, response, now);
    }

    fn found(&mut self, now: Instant) -> Response {
        if let Some(verdict) = self.replica.member().and_then(|it| it.admission.verdict()) {
            return Response::Declined(format!("{verdict}").into());
        }
        match self.replica.found(now) {
            Some(Ok(())) => Response::Done("the cluster is founded".into()),
            Some(Err(reason)) => {
                Response::Declined(format!("this node is not ready: {reason}").into())
            }
            None => Response::Declined(STILL_READING.into()),
        }
    }

    /// Begins or ends dropping all traffic with other nodes.
    pub(super) fn disconnect(&mut self, is_disconnected: bool, now: Instant) {
        if self.replica.set_disconnected(is_disconnected) {
            let (level, text) = match is_disconnected {
                true => (Level::Warn, "disconnected: dropping all traffic with other nodes"),
                false => (Level::Info, "connected to the other nodes again"),
            };
            log::log!(logger: self.log.at(now), target: "links", level, "{text}");
            self.clients.watchers().hurry(now);
        }
    }

    /// Responds to the request that has begun the removal of a member.
    pub(super) fn answer_removal(
        &mut self,
        node: NodeId,
        result: Result<(), RemovalError>,
        now: Instant,
    ) {
        let Some(id) = self.removing.take() else { return };
        let response = match result {
            Ok(()) => Response::Done(
                format!("node {node} is removed; its number cannot be reused").into(),
            ),
            Err(error @ RemovalError::Unknown) => Response::Error(ServiceError::of(
                ErrorCode::Unknown,
                format_args!(
                    "the outcome is unknown: {error}. Run 'raft remove {node}' again to find out, or to \
                     finish it"
                ),
            )),
            Err(error) => Response::Declined(format!("node {node} is not removed: {error}").into()),
        };
        self.respond(id, response, now);
    }

    /// Changes the membership, if this node leads. Several changes at once are possible, but only for callers
    /// that know the consequences: nodes and the shell change one member at a time.
    ///
    /// # Errors
    /// If the change is refused; then nothing has changed.
    pub fn change_members(&mut self, changes: &[Change]) -> Result<LogIndex, ChangeError> {
        self.replica.change_members(changes)
    }
}

//! Requests to drain a node, and what that means for this node's proxy.

use alloc::vec::Vec;

use sched::state::Command;

use super::super::outbox::Awaited;
use super::super::{Containers, arguments, views};
use super::{changes, report};
use crate::service::{Effect, ErrorCode, Request, RequestId, ServiceError};
use crate::services::mesh;

const NOT_JOINED: ServiceError = ServiceError::new(
    ErrorCode::Absent,
    "that node has nothing to drain: it has not joined the scheduler, as nodes do once the cluster uses it",
);
const ELSEWHERE: ServiceError = ServiceError::new(
    ErrorCode::Conflict,
    "only the node itself can close its connections: ask it",
);

impl Containers {
    /// Without a command, it is a query.
    pub(super) fn answer_drain(
        &mut self,
        id: RequestId,
        request: &Request,
        command: Option<Command>,
    ) -> Result<(), ServiceError> {
        let (state, node) = (self.scheduler.state(), arguments::node(request)?);
        let (is_own, [is_dry_run, closes]) = (node == self.id.into(), arguments::numbers(request));
        if closes == 1 && !is_own {
            return Err(ELSEWHERE);
        }
        let response = match command {
            None => report(
                views::placement::drain(state, node, is_own.then(|| self.relayed()))
                    .ok_or(NOT_JOINED)?,
            ),
            Some(Command::Cordon { is_cordoned: true, .. })
                if !state.nodes().contains_key(&node) =>
            {
                return Err(NOT_JOINED);
            }
            Some(command) if is_dry_run == 1 => changes::dry_run(state, request, &command)?,
            Some(command) => {
                self.change(id, command);
                return Ok(());
            }
        };
        self.outbox.respond(id, response);
        Ok(())
    }

    /// The number of connections to containers that would end with this node.
    fn relayed(&self) -> usize {
        self.tunnels.anchors()
    }

    /// Tells the proxy when this node's draining begins or ends.
    pub(in super::super) fn follow_drain(&mut self) {
        let own = self.scheduler.state().nodes().get(&self.id.into());
        let is_cordoned = own.is_some_and(|node| node.is_cordoned);
        if is_cordoned != core::mem::replace(&mut self.is_draining, is_cordoned) {
            let command = if is_cordoned { "drain.begin" } else { "drain.end" };
            let (service, request) =
                (&mesh::DEFINITION, Request { command, arguments: Vec::new() });
            self.outbox.ask(Awaited::Nothing, |ticket| Effect::Call { ticket, service, request });
        }
    }
}

//! Client requests: appending and reading entries.

use alloc::format;
use alloc::vec::Vec;

use base::{Instant, LiteMap, NodeId};
use ledger::{AppendError, Archived, Decision, Gateway, Ledger, Request, Unfit, chain};
use service::{Effect, ErrorCode, RequestId, Response, ServiceError};
use store::Record;

use super::command::Command;
use super::history::Run;
use super::proof::entry_proof;
use super::{LedgerService, ROOM_MIN_SHARE, ROOM_PER_MEMBER_BYTES};

const NOT_READY: Response =
    Response::error(ErrorCode::Unavailable, "this node is still reading its disk");
pub(super) const FULL: Response = Response::error(
    ErrorCode::Full,
    "LEDGER is full: the entry was not appended; existing entries can still be read",
);
const BUSY: Response = Response::error(
    ErrorCode::Busy,
    "too many entries are waiting: the entry was not appended; try again",
);
pub(super) const NOT_HERE: Response = Response::error(
    ErrorCode::Busy,
    "this node was down when that entry was appended, and too few other nodes answered; try again",
);
const DAMAGED: Response =
    Response::error(ErrorCode::Busy, "that entry is damaged on this node's disk; ask another node");
/// Reply for a position beyond the end.
const NO_ENTRY: Response = Response::Nothing("there is no entry at this position yet");

/// Reads that wait for the disk.
#[derive(Debug, Default)]
pub(super) struct Asked {
    next: u64,
    waiting: LiteMap<u64, (Requester, Wanted)>,
}

/// Who requested an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Requester {
    Client(RequestId),
    /// Another node, with its request number.
    Node(NodeId, u64),
}

/// A requested entry.
#[derive(Clone, Copy, Debug)]
struct Wanted {
    position: u64,
    run: Run,
    with_proof: bool,
}

impl LedgerService {
    /// Executes a command from a client of this node.
    pub(super) fn execute_command(&mut self, id: RequestId, command: Command, now: Instant) {
        let response = match command {
            Command::Show(view) => Some(self.show_view(view)),
            Command::Verify { is_anew } => Some(self.verify(is_anew, now)),
            #[cfg(feature = "adversary")]
            Command::Behaviour(behaviour) => Some(self.set_behaviour(behaviour, now)),
            _ if self.reason.is_some() => Some(self.refusal()),
            Command::Append(entry) => self.accept(|gateway, _| gateway.append(id, entry)),
            Command::AppendSigned(signed) => {
                self.accept(|gateway, ledger| gateway.submit(id, *signed, ledger))
            }
            Command::Get(position) => self.look_up(id, position, false, now),
            Command::Proof(position) => self.look_up(id, position, true, now),
        };
        if let Some(response) = response {
            self.outputs.push_back(Effect::Respond(id, response));
        }
    }

    fn refusal(&self) -> Response {
        let reason = self.reason.as_deref().unwrap_or("unknown");
        let text = format!("this node takes no part in the ledger: {reason}");
        Response::Error(ServiceError::of(ErrorCode::Invalid, text))
    }

    /// Passes an entry to the gateway; returns a response only if it is refused.
    fn accept(
        &mut self,
        give: impl FnOnce(&mut Gateway<RequestId>, &Ledger) -> Result<(), AppendError>,
    ) -> Option<Response> {
        if self.replica.is_some() && self.lacks_room() {
            return Some(FULL);
        }
        let Some(replica) = &mut self.replica else { return Some(NOT_READY) };
        let error = give(&mut replica.gateway, &replica.ledger).err()?;
        let code = match error {
            AppendError::Busy => return Some(BUSY),
            AppendError::Unfit(Unfit::Stale(_)) => ErrorCode::Repeated,
            AppendError::UnderWay => ErrorCode::Busy,
            AppendError::TooLarge => ErrorCode::TooLarge,
            AppendError::Key(_)
            | AppendError::Signature
            | AppendError::Unfit(Unfit::TooManyClients) => ErrorCode::Invalid,
        };
        Some(Response::Error(ServiceError::of(code, error)))
    }

    /// Whether new entries are refused, to reserve space for those that other nodes have in flight.
    pub(super) fn lacks_room(&self) -> bool {
        let Some(replica) = &self.replica else { return true };
        let share = self.entries.store.status().body_bytes / ROOM_MIN_SHARE;
        let room_min = share.min(self.keyring.size() as u64 * ROOM_PER_MEMBER_BYTES);
        replica.full.is_some() || self.entries.room() < room_min
    }

    fn look_up(
        &mut self,
        id: RequestId,
        position: u64,
        with_proof: bool,
        now: Instant,
    ) -> Option<Response> {
        let Some(replica) = &self.replica else { return Some(NOT_READY) };
        if position == 0 || position > replica.ledger.length() {
            return Some(NO_ENTRY);
        }
        match replica.history.find(position) {
            Some(run) => self.look_in(Requester::Client(id), (position, with_proof), run),
            None => self.seek(id, (position, with_proof), now),
        }
    }

    /// Looks up an entry in its record; returns the response immediately if the disk need not be read.
    pub(super) fn look_in(
        &mut self,
        requester: Requester,
        (position, with_proof): (u64, bool),
        run: Run,
    ) -> Option<Response> {
        let replica = self.replica.as_mut()?;
        let wanted = Wanted { position, run, with_proof };
        if let Some(decision) = replica.history.recent(run.record).cloned() {
            return Some(self.show(wanted, &decision).unwrap_or(DAMAGED));
        }
        let asked = &mut replica.asked;
        asked.next += 1;
        if self.entries.store.read(asked.next, run.record, run.record, 1).is_err() {
            return Some(DAMAGED);
        }
        asked.waiting.insert(asked.next, (requester, wanted));
        None
    }

    /// Responds with a record that was read; there is none if it is damaged.
    pub(super) fn answer_from(&mut self, id: u64, records: Vec<Record>) {
        let Some(replica) = &mut self.replica else { return };
        let Some((requester, wanted)) = replica.asked.waiting.remove(&id) else { return };
        let archived = records
            .into_iter()
            .find_map(|record| Archived::decode(record.kind, &record.payload).ok());
        let shown = match archived {
            Some(Archived::Decision { decision, .. }) => self.show(wanted, &decision),
            Some(Archived::Checkpoint(_) | Archived::State { .. }) | None => None,
        };
        self.tell(requester, shown.unwrap_or(DAMAGED));
    }

    fn show(&self, wanted: Wanted, decision: &Decision) -> Option<Response> {
        let Wanted { position, run, with_proof } = wanted;
        let sealed = decision.batch.requests().get(run.index)?;
        let request = Request::read(sealed).ok()?;
        let at = usize::try_from(position - run.first).ok()?;
        let entry = request.entries.get(at)?.clone();
        if !with_proof {
            return Some(Response::Data(entry));
        }
        let mut head = run.head;
        for (index, entry) in request.entries.iter().enumerate().take(at + 1).skip(1) {
            head = chain(head, run.first + index as u64, request.author, entry);
        }
        let text = entry_proof(&self.keyring, decision, (run.index, at), (position, head))?;
        Some(Response::Json(text.into()))
    }
}

//! Dispatches the commands of clients, and accepts their entries.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;

use base::{Instant, limits};
use bytes::Bytes;
use crypto::Digest;
use ledger::{AppendError, SignedEntry, Unfit};
use log::Level;
use service::{Effect, ErrorCode, RequestId, Response, ServiceError};

use super::LedgerService;
use super::command::Command;
use super::query::{Claim, Query};
use super::responses::{FULL, NO_SEAT, NOT_READY, refusal};

/// Space reserved for each member: everything that it may have in flight, each request as a decision of its
/// own with its certificate. With less free space new entries are refused, because those in flight must still
/// be recorded.
const ROOM_PER_MEMBER_BYTES: u64 =
    (limits::LEDGER_REQUESTS_IN_FLIGHT_MAX * (limits::BFT_REQUEST_MAX_BYTES + 4096)
        + limits::LEDGER_SIGNED_IN_FLIGHT_MAX * (limits::LEDGER_ENTRY_MAX_BYTES + 4096)) as u64;
/// On a small disk, the reserved space is at most one Nth of it.
const ROOM_MIN_SHARE: u64 = 8;

/// A warning is logged when the ledger reaches each of these shares of its space, or of its keys.
const WARNING_PERCENTS: [u64; 4] = [75, 90, 95, 100];
/// From this share on, it is also a warning of the node's health.
const NEARLY_FULL_PERCENT: u64 = 90;
/// A ledger that was pruned to less than this warns again.
const RELIEVED_PERCENT: u64 = 70;

/// A client whose entry is in progress.
#[derive(Debug)]
pub(super) struct Writer {
    pub(super) id: RequestId,
    pub(super) kind: WriterKind,
}

/// Who has asked for an entry, which decides the form of the response.
#[derive(Debug)]
pub(super) enum WriterKind {
    /// A client for which this node signs.
    Client,
    /// A client that has signed this itself. Another entry with the same sequence number may win.
    Signer(Box<Claim>),
    /// Another service of this node.
    Service,
}

impl LedgerService {
    /// Executes a command from a client of this node.
    pub(super) fn execute_command(&mut self, id: RequestId, command: Command, now: Instant) {
        let response = match command {
            Command::Show(view) => Some(self.show_view(view, now)),
            Command::Verify { is_anew } => Some(self.verify(is_anew, now)),
            #[cfg(feature = "adversary")]
            Command::Behaviour(behaviour) => Some(self.set_behaviour(behaviour, now)),
            Command::Keys => Some(self.show_keys()),
            Command::Invite(node, key) => Some(self.sign_invitation(node, key)),
            _ if self.reason.is_some() => Some(self.absence()),
            _ if self.replica.is_none() => Some(NOT_READY),
            Command::Dismiss(node) => Some(self.dismiss(node, now)),
            _ if self.is_standby() => Some(self.absence()),
            _ if !self.is_member() => Some(NO_SEAT),
            Command::Page { from, limit, wait } => {
                return self.read_page(id, from, limit, wait, now);
            }
            Command::Find(author, serial) => {
                return self.read(id, Query::Find { author, serial }, now);
            }
            Command::Search(search) => return self.read(id, Query::Search(search), now),
            Command::Consistency { from, to } => {
                return self.read(id, Query::Consistency { from, to }, now);
            }
            Command::Pruned => Some(self.export_pruned()),
            Command::Blocks(first) => self.export_blocks(id, first),
            Command::Prune(order) => self.order_pruning(order, now),
            Command::NoteKeys => Some(self.show_note_keys()),
            Command::Checkpoint => return self.read(id, Query::Checkpoint(None), now),
            Command::Tile(tile) => return self.read(id, Query::Tile(tile), now),
            Command::Members => return self.read(id, Query::Members, now),
            Command::Append(entry) => self.append(Writer { id, kind: WriterKind::Client }, entry),
            Command::AppendForCall(entry) => {
                self.append(Writer { id, kind: WriterKind::Service }, entry)
            }
            Command::Link(entry) => self.append_link(id, entry),
            Command::AppendSigned(signed) => self.append_signed(id, *signed, now),
            Command::Get(position) | Command::Proof(position) => {
                let with_proof = matches!(command, Command::Proof(_));
                return self.read(id, Query::Entry { position, with_proof }, now);
            }
        };
        if let Some(response) = response {
            self.outputs.push_back(Effect::Respond(id, response));
        }
    }

    fn absence(&self) -> Response {
        let reason = self.reason.as_deref().unwrap_or("it is not one of the replicas");
        let text = format!("this node takes no part in the ledger: {reason}");
        Response::Error(ServiceError::of(ErrorCode::Invalid, text))
    }

    /// Returns a response only if the entry is refused.
    fn append(&mut self, writer: Writer, entry: Bytes) -> Option<Response> {
        match (self.lacks_room(), &mut self.replica) {
            (_, None) => Some(NOT_READY),
            (true, _) => Some(FULL),
            (false, Some(replica)) => replica.gateway.append(writer, entry).err().map(refusal),
        }
    }

    /// Returns a response only if the entry is refused. A repetition is answered even by a full ledger.
    pub(super) fn append_signed(
        &mut self,
        id: RequestId,
        signed: SignedEntry,
        now: Instant,
    ) -> Option<Response> {
        let is_full = self.lacks_room();
        let may_consent = self.may_consent();
        let Some(replica) = &mut self.replica else { return Some(NOT_READY) };
        let (author, serial) = signed.name();
        if is_full && matches!(replica.ledger.judge(author, serial), Ok(()) | Err(Unfit::NoConsent))
        {
            return Some(FULL);
        }
        let claim = Box::new(Claim { author, serial, entry: Digest::of(&signed.entry) });
        let writer = Writer { id, kind: WriterKind::Signer(claim.clone()) };
        match replica.gateway.submit(writer, signed.clone(), &replica.ledger).err()? {
            AppendError::Unfit(Unfit::Stale(_)) => self.read(id, Query::Receipt(claim), now),
            AppendError::Unfit(Unfit::NoConsent) if may_consent => {
                self.read(id, Query::Append(Box::new(signed)), now)
            }
            error => return Some(refusal(error)),
        }
        None
    }

    /// The space for new entries, in bytes. The rest is reserved for those that nodes have in flight.
    pub(super) fn free_bytes(&self) -> u64 {
        let share = self.entries.store.status().body_bytes / ROOM_MIN_SHARE;
        self.entries
            .room()
            .saturating_sub(share.min(self.keyring.size() as u64 * ROOM_PER_MEMBER_BYTES))
    }

    /// Whether new entries are refused.
    pub(super) fn lacks_room(&self) -> bool {
        self.replica.as_ref().is_none_or(|replica| replica.full.is_some()) || self.free_bytes() == 0
    }

    pub(super) fn warn_of_keys(&mut self) {
        let keys = self.ledger().map_or(0, ledger::Ledger::clients);
        let most = limits::LEDGER_CLIENTS_MAX;
        let percent = (100 * keys / most) as u64;
        if is_new_warning(percent, &mut self.key_warnings) {
            let text = format!(
                "{keys} of at most {most} clients have signed ledger entries with a sequence; let further \
                 keys sign with an expiry, or they will be refused"
            );
            self.warn("ledger_keys", percent, text);
        }
    }

    fn warn(&mut self, name: &'static str, percent: u64, text: String) {
        self.outputs.push_back(match percent >= NEARLY_FULL_PERCENT {
            true => Effect::Warn(name, text.into()),
            false => Effect::Log(Level::Warn, text),
        });
    }

    pub(super) fn warn_of_space(&mut self) {
        let used = self.entries.store.status().body_bytes_used;
        let percent = 100 * used / (used + self.free_bytes()).max(1);
        if percent < RELIEVED_PERCENT {
            if core::mem::take(&mut self.warnings) > 0 {
                self.outputs.push_back(Effect::Relieved("ledger_space"));
            }
        } else if is_new_warning(percent, &mut self.warnings) {
            let advice = "run 'coterie archive --prune', or at least double the size of the disks";
            let reached = WARNING_PERCENTS[self.warnings - 1];
            let text = format!("the ledger is {reached} % full or more; {advice}");
            self.warn("ledger_space", percent, text);
        }
    }
}

/// Whether a share calls for a further warning than the `given` ones. If so, these now include it.
fn is_new_warning(percent: u64, given: &mut usize) -> bool {
    let reached = WARNING_PERCENTS.partition_point(|it| *it <= percent);
    reached > core::mem::replace(given, reached.max(*given))
}

//! One client: its pending commands in order, and the progress of each.
//!
//! Replies are sent in order, and commands take effect in order. A client may have several pending writes,
//! because the state machine preserves their order. It may also have several pending reads, because they are
//! executed in order on the same state. Simple reads may be pending among writes (see `pipelining`). Other
//! reads wait for the client's pending writes, and writes wait for them. At most one command waits to be
//! started, and until then the client's next commands are not accepted.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::SocketAddr;

use acl::Login;
use base::{Instant, LogIndex, limits};

use super::Token;
use super::replies::Replies;
use super::subscriptions::Topic;
use super::transaction::Queue;
use crate::command::{Local, Read, Replying};
use crate::machine::{Answer, Draft};
use crate::resp::{Protocol, Reply};

/// The progress of a command.
#[derive(Debug)]
pub enum State {
    /// An encoded write that was not started yet.
    WriteToStart(Draft),
    /// A read that was not started yet.
    ReadToStart(Read),
    /// A write in progress. The coordinator tracks it.
    Writing {
        /// The size of the write in KiB, rounded down.
        kib: u16,
        /// For a blocking command: the sequence number of the write.
        waiter: Option<u64>,
    },
    /// A blocking command that waits for an element. The state machine has it.
    Blocked {
        /// The sequence number of its write.
        sequence: u64,
    },
    /// A read that waits until this node's state is recent enough.
    Reading(Read),
    /// A read that may be executed on this node's state, once all earlier commands are answered.
    Confirmed(Read),
    /// A command of another service. Without a reply in time, a write may or may not have been executed.
    Elsewhere { is_write: bool },
    /// A reply that waits until the other nodes have counted their subscribers.
    Counting(Reply),
    /// An answer that waits until all earlier commands are answered.
    Answered(Answer),
    /// An answer that waits for its turn. The client gets it, and all later ones, in this protocol.
    Switched(Protocol, Answer),
    /// A command that is executed when all earlier ones are answered: a message may announce a write, and no
    /// message may precede the reply to `SUBSCRIBE`.
    Deferred(Local),
}

/// How to answer the first pending command.
#[derive(Debug)]
pub enum Answerable {
    /// With this answer.
    Answer(Answer),
    /// With this answer, in this protocol from now on.
    Switch(Protocol, Answer),
    /// By executing this command.
    Local(Local),
    /// By executing this read on this node's state.
    Read(Read),
}

/// The first pending command, once it can be answered.
#[derive(Debug)]
pub struct Due {
    /// The observer's name for the command.
    pub token: Token,
    /// The entry that has executed the command, or 0.
    pub entry: LogIndex,
    /// How to answer the command.
    pub answerable: Answerable,
}

/// A pending command.
#[derive(Debug)]
pub struct Slot {
    /// When the client gets an error instead of an answer.
    pub deadline: Instant,
    /// The progress of the command.
    pub state: State,
    /// The observer's name for the command.
    pub token: Token,
    /// The entry that has executed the command, or 0.
    pub entry: LogIndex,
}

/// How a client is connected.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Origin {
    /// By a TCP connection from this address, which fetches replies when it can send them.
    Connection(SocketAddr),
    /// From within this node. Replies are returned immediately.
    #[default]
    Internal,
}

/// The phase of a client's session.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Phase {
    /// The client may send commands.
    #[default]
    Open,
    /// The client's last command was received. The connection closes after the last reply.
    Finishing,
    /// The client's last reply was handed out.
    Finished,
}

/// A client and its pending commands.
#[derive(Debug, Default)]
pub struct Client {
    /// How the client is connected.
    pub origin: Origin,
    /// The user and the credential with which the client has logged in.
    pub login: Login,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The selected database. It only changes while no command is pending.
    pub database: u8,
    /// The database that the last command, a transaction, selects if it is executed.
    pub selecting: Option<u8>,
    /// Whether the last command is a blocking one that the client still wants.
    pub is_blocking: bool,
    /// Whether the client has sent a command.
    pub has_spoken: bool,
    /// The client's name, its library and the version of that, separated by spaces. Initially empty.
    pub labels: Box<[u8]>,
    /// The protocol of the reply to the next command.
    pub protocol: Protocol,
    /// Whether the client wants the reply to the first pending command.
    pub replying: Replying,
    /// When the client connected.
    pub opened_at: Instant,
    /// When the last command was received.
    pub active_at: Instant,
    /// The phase of the client's session.
    pub phase: Phase,
    /// The commands since `MULTI`.
    pub transaction: Option<Box<Queue>>,
    /// The keys that the client watches, encoded for a transaction.
    pub watched: Vec<u8>,
    /// The client's subscriptions.
    pub topics: Vec<Topic>,
    /// Invariant: memory of the labels, the transaction, the watched keys and the topics, in bytes.
    pub kept_bytes: usize,
    /// The pending commands, in order.
    pub slots: VecDeque<Slot>,
    /// The number of the first pending command. The others are numbered consecutively.
    pub first_slot: u64,
    /// Invariant: the sum of the weights of all commands in `slots`.
    pub weight: Weight,
    /// Size of the connection's input buffer, in bytes.
    pub input_bytes: usize,
    /// Replies that are not encoded yet.
    pub replies: Replies,
    /// Whether the connection was notified of replies and has not fetched all of them.
    pub is_announced: bool,
    /// When the client last sent or received data.
    pub moved_at: Instant,
    /// Whether the client is in the queue of clients to serve.
    pub is_listed: bool,
    /// Whether the client is in the queue of clients whose next write waits for room.
    pub is_starved: bool,
}

// A node may have ten thousand idle clients.
const _: () = assert!(size_of::<Client>() <= 312);

impl Client {
    /// Creates a client that connects at `now`.
    pub fn new(origin: Origin, now: Instant) -> Client {
        let login = if origin == Origin::Internal { Login::SYSTEM } else { Login::ANONYMOUS };
        Client { origin, login, opened_at: now, active_at: now, moved_at: now, ..Client::default() }
    }

    /// Whether the client's next command would be accepted.
    pub fn wants_input(&self) -> bool {
        self.phase == Phase::Open
            && !self.is_blocking
            && self.selecting.is_none()
            && !self.slots.back().is_some_and(|slot| slot.state.holds_input_back())
            && self.slots.len() < limits::KV_PIPELINE_MAX
            && self.weight.writes_kib < limits::KV_PIPELINE_WRITES_MAX_KIB
            && self.weight.held_bytes < limits::KV_HELD_MAX_BYTES
    }

    /// Whether the first command is a `PUBLISH` or a `PUBSUB` that has not started.
    pub fn is_publishing(&self) -> bool {
        matches!(
            self.slots.front(),
            Some(Slot { state: State::Deferred(Local::Publish(_) | Local::PubSub(_)), .. })
        )
    }

    /// Whether the last command waits for another service.
    pub fn is_calling(&self) -> bool {
        matches!(self.slots.back(), Some(Slot { state: State::Elsewhere { .. }, .. }))
    }

    /// Whether the last command waits to be started.
    pub fn is_blocked(&self) -> bool {
        self.slots.back().is_some_and(|slot| slot.state.is_blocked())
    }

    /// Size of the client's input, commands and replies in memory, in bytes.
    pub fn buffered_bytes(&self) -> usize {
        self.weight.held_bytes + self.input_bytes + self.replies.size_bytes() + self.kept_bytes
    }

    /// The number of the next command.
    pub fn next_slot(&self) -> u64 {
        self.first_slot + self.slots.len() as u64
    }

    /// The pending command with this number.
    pub fn slot(&mut self, number: u64) -> Option<&mut Slot> {
        let at = usize::try_from(number.checked_sub(self.first_slot)?).ok()?;
        self.slots.get_mut(at)
    }

    /// Appends a command. Returns its number.
    pub fn push(&mut self, slot: Slot) -> u64 {
        let number = self.next_slot();
        self.weight = self.weight.plus(slot.state.weight());
        if self.slots.is_empty() {
            // Most clients have one command at a time.
            self.slots = VecDeque::with_capacity(1);
        }
        self.slots.push_back(slot);
        number
    }

    /// Changes the state of a command that is still pending. Returns the previous state.
    pub fn advance(&mut self, number: u64, state: State) -> Option<State> {
        let weight = state.weight();
        let before = core::mem::replace(&mut self.slot(number)?.state, state);
        self.weight = self.weight.plus(weight).minus(before.weight());
        Some(before)
    }

    /// Removes the first command, if it can be answered now. Reads cannot be executed during a restore.
    pub fn pop_if_answerable(&mut self, is_restoring: bool) -> Option<Due> {
        let slot = self.slots.pop_front_if(|slot| {
            let must_wait = is_restoring && matches!(slot.state, State::Confirmed(_));
            slot.state.awaits_only_its_turn() && !must_wait
        })?;
        self.first_slot += 1;
        if self.slots.is_empty() {
            self.slots = VecDeque::new();
            self.is_blocking = false;
            if let Some(database) = self.selecting.take()
                && let State::Answered(Answer::Reply(Reply::Array(_))) = slot.state
            {
                self.database = database;
            }
        }
        self.weight = self.weight.minus(slot.state.weight());
        let answerable = match slot.state {
            State::Answered(answer) => Answerable::Answer(answer),
            State::Switched(protocol, answer) => Answerable::Switch(protocol, answer),
            State::Deferred(local) => Answerable::Local(local),
            State::Confirmed(read) => Answerable::Read(read),
            State::WriteToStart(_)
            | State::ReadToStart(_)
            | State::Writing { .. }
            | State::Reading(_)
            | State::Counting(_)
            | State::Blocked { .. }
            | State::Elsewhere { .. } => unreachable!("these are not answerable"),
        };
        Some(Due { token: slot.token, entry: slot.entry, answerable })
    }

    /// Checks all invariants.
    ///
    /// # Panics
    /// If one is violated.
    pub fn check_invariants(&self) {
        let states = self.slots.iter().map(|slot| slot.state.weight());
        let weight = states.fold(Weight::default(), Weight::plus);
        assert_eq!(self.weight, weight, "the weight is the sum of all weights");
        assert!(
            weight.writes == 0 || weight.barriers == 0,
            "such reads and writes are not under way together"
        );
        assert!(
            self.slots.len() <= limits::KV_PIPELINE_MAX,
            "a client has few unanswered commands"
        );
        assert!(
            !self.slots.is_empty() || self.slots.capacity() == 0,
            "an idle client has no queue"
        );
        let topics: usize = self.topics.iter().map(Topic::size_bytes).sum();
        let queued = self.transaction.as_deref().map_or(0, Queue::size_bytes);
        let own = self.labels.len() + queued + self.watched.capacity() + topics;
        // Another front end adds what it keeps for its client.
        assert!(self.kept_bytes == own || self.origin == Origin::Internal && self.kept_bytes > own);
        let started = self.slots.len().saturating_sub(1);
        assert!(
            self.slots.iter().take(started).all(|slot| !slot.state.is_blocked()),
            "only the last command may wait to start"
        );
    }
}

/// What a command contributes to the limits of its client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Weight {
    /// Writes that were started.
    pub writes: u16,
    /// The size of the started writes, in KiB. Bytes would make each client larger.
    pub writes_kib: u16,
    /// Reads that were started.
    pub reads: u16,
    /// The started reads that a write has to wait for.
    pub barriers: u16,
    /// Size of commands and replies, in bytes.
    pub held_bytes: usize,
}

impl Weight {
    fn plus(self, other: Weight) -> Weight {
        Weight {
            writes: self.writes + other.writes,
            writes_kib: self.writes_kib + other.writes_kib,
            reads: self.reads + other.reads,
            barriers: self.barriers + other.barriers,
            held_bytes: self.held_bytes + other.held_bytes,
        }
    }

    fn minus(self, other: Weight) -> Weight {
        Weight {
            writes: self.writes - other.writes,
            writes_kib: self.writes_kib - other.writes_kib,
            reads: self.reads - other.reads,
            barriers: self.barriers - other.barriers,
            held_bytes: self.held_bytes - other.held_bytes,
        }
    }
}

impl State {
    /// Whether the client's next command must wait, because it would overtake this one or depends on it.
    fn holds_input_back(&self) -> bool {
        match self {
            State::Reading(read) | State::Confirmed(read) => {
                matches!(read, Read::Watch(_) | Read::Subscribe(_))
            }
            State::Deferred(local) => !matches!(local, Local::Publish(_)),
            state => state.is_blocked(),
        }
    }

    fn is_blocked(&self) -> bool {
        match self {
            State::WriteToStart(_) | State::ReadToStart(_) => true,
            State::Writing { .. }
            | State::Reading(_)
            | State::Confirmed(_)
            | State::Counting(_)
            | State::Blocked { .. }
            | State::Elsewhere { .. }
            | State::Answered(_)
            | State::Switched(..)
            | State::Deferred(_) => false,
        }
    }

    /// Whether the command can be answered as soon as all earlier ones are. It needs no deadline then.
    pub fn awaits_only_its_turn(&self) -> bool {
        match self {
            State::Confirmed(_) | State::Answered(_) | State::Switched(..) | State::Deferred(_) => {
                true
            }
            State::WriteToStart(_)
            | State::ReadToStart(_)
            | State::Writing { .. }
            | State::Reading(_)
            | State::Counting(_)
            | State::Blocked { .. }
            | State::Elsewhere { .. } => false,
        }
    }

    #[inline(always)]
    fn weight(&self) -> Weight {
        let none = Weight::default();
        match self {
            State::WriteToStart(draft) => Weight { held_bytes: draft.length(), ..none },
            State::ReadToStart(read) => Weight { held_bytes: read.size_bytes(), ..none },
            State::Writing { kib, .. } => Weight { writes: 1, writes_kib: *kib, ..none },
            State::Reading(read) | State::Confirmed(read) => Weight {
                reads: 1,
                barriers: read.is_barrier().into(),
                held_bytes: read.size_bytes(),
                ..none
            },
            State::Deferred(local) => Weight { held_bytes: local.size_bytes(), ..none },
            State::Counting(reply) => Weight { held_bytes: reply.size_bytes(), ..none },
            State::Elsewhere { .. } | State::Blocked { .. } => none,
            State::Answered(answer) | State::Switched(_, answer) => {
                Weight { held_bytes: answer.size_bytes(), ..none }
            }
        }
    }
}

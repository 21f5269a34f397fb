//! The Raft consensus algorithm: a group of nodes agrees on one sequence of commands as long as a majority of
//! them can communicate (D. Ongaro, "Consensus: bridging theory and practice", 2014; section numbers below
//! are those of the extended paper, "In search of an understandable consensus algorithm").
//!
//! [`RaftNode`] is one member as a value, without I/O. Messages, timeouts, disk completions and proposals go
//! in; [`Output`]s come out, and can be carried out immediately: the node itself withholds messages until the
//! writes they depend on are durable. The modules in reading order:
//!
//! | module | topic |
//! |---|---|
//! | `config`, `message`, `codec`, `errors` | interfaces of a member to others and to its caller |
//! | `named`, `assembler` | commands for other state machines, and commands that span several entries |
//! | `configuration`, `quorum` | membership, and majorities |
//! | `log` | terms of all entries, and the cache of recent ones |
//! | `persist` | writes to the disk, and messages that wait for them |
//! | `start` | restoring a member from its disk |
//! | `node` | dispatch of inputs |
//! | `timing` | election timeouts |
//! | `backoff` | longer timeouts under overload |
//! | `distance` | longer timeouts over a distance |
//! | `election` | leader election (PreVote and CheckQuorum are always on) |
//! | `check_quorum` | a leader without a majority steps down |
//! | `canvass` | the order in which a candidate requests votes |
//! | `suspicion`, `heartbeats` | early elections when the leader seems to be gone |
//! | `transfer` | leadership transfer |
//! | `replaying` | a member that is far behind with applying lets others lead |
//! | `followers`, `progress`, `replication` | log replication, the leader's side |
//! | `spares` | followers that are sent entries in larger batches |
//! | `batching` | larger batches under load |
//! | `proposals` | accepting commands at the leader |
//! | `following` | log replication, the follower's side |
//! | `membership`, `change` | the configuration in effect, and changing it |
//! | `sending`, `install` | snapshot transfer |
//! | `commit` | the commit index, and applying entries |
//! | `commit_notices` | when followers are told the commit index |
//! | `damage`, `repair` | repairing damaged entries on the disk |
//! | `discard_damaged` | discarding damaged entries that were never committed |
//! | `recall` | recovering the state after the loss of a snapshot |
//! | `promises` | what a caller needs to detect a member that has lost state |
//! | `reads`, `questions`, `lease` | linearizable reads (ReadIndex, thesis section 6.4) |
//! | `pace` | whether a member is heard, and how far it is behind |
//! | `invariants` | what must hold between any two calls |
//! | `status` | status and counters for operators |
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod assembler;
mod backoff;
mod batching;
mod canvass;
mod change;
mod check_quorum;
mod codec;
mod commit;
mod commit_notices;
mod config;
mod configuration;
mod damage;
mod discard_damaged;
mod distance;
mod election;
mod errors;
mod followers;
mod following;
mod heartbeats;
mod install;
mod invariants;
mod lease;
mod log;
mod membership;
mod message;
mod named;
mod node;
mod output;
mod pace;
mod persist;
mod progress;
mod promises;
mod proposals;
mod questions;
mod quorum;
mod reads;
mod recall;
mod repair;
mod replaying;
mod replication;
mod room;
mod sending;
mod spares;
mod start;
mod status;
mod suspicion;
mod timing;
mod transfer;

pub use assembler::Assembler;
pub use change::RollCall;
pub use codec::Encoder;
pub use config::{Config, ConfigError, Mutant};
pub use configuration::{Change, Configuration};
pub use errors::{ChangeError, ProposeError, ReadError, TransferError};
pub use log::TermRuns;
pub use message::{
    HardState, LogEntry, Message, Payload, PayloadError, RepairAnswer, SnapshotMeta,
};
pub use named::{NamedCommand, StateMachineId};
pub use node::RaftNode;
pub use output::{Event, FetchId, FetchRequest, Output, Persist, StepDown, Ticket};
pub use pace::{Download, PROBE, Pace, Probes};
pub use progress::ProgressState;
pub use promises::Promise;
pub use room::LogRoom;
pub use start::Restored;
pub use status::{
    CommitIndex, ContactsVersion, Counters, DamageStatus, ElectionOutcome, ElectionRecord,
    LastAppliedIndex, PeerStatus, RaftState, Status,
};

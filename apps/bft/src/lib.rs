//! Byzantine fault tolerant consensus: a group of replicas executes requests in one order, even if some of
//! them behave arbitrarily.
//!
//! The protocol is PBFT (M. Castro and B. Liskov, "Practical Byzantine fault tolerance", OSDI '99, and
//! "Practical Byzantine fault tolerance and proactive recovery", TOCS 20(4), 2002; section numbers are those
//! of the two papers), with the fast path of SBFT (G. Golan Gueta et al., "SBFT: a scalable and decentralized
//! trust infrastructure", DSN 2019). There are three differences, which are explained below: the primary
//! collects votes, view changes contain claims instead of proofs, and quorum sizes depend on N and f, instead
//! of being 2f + 1.
//!
//! [`BftNode`] is one replica as a value, without I/O. Messages, timeouts, disk completions and requests go
//! in; [`Output`]s come out, and can be carried out immediately: the replica itself withholds messages until
//! the writes they depend on are durable. The modules in reading order:
//!
//! | module | topic |
//! |---|---|
//! | `numbers`, `batch`, `message`, `codec` | messages between replicas |
//! | `quorum`, `certificate` | quorum sizes, and transferable proofs |
//! | `config`, `output`, `record` | the interface between a replica and its caller |
//! | `input` | dispatch of inputs |
//! | `state`, `log`, `status` | the state of a replica |
//! | `transition`, `votes` | the normal case: from a proposal to a decision |
//! | `fast` | decisions in a single phase |
//! | `recipients`, `resending` | the order in which messages are sent, and retransmission |
//! | `vouching` | accepting certificates without verifying each of their signatures |
//! | `examination` | incremental verification of signatures |
//! | `requests`, `timestamps` | pending requests, and the time of a batch |
//! | `checkpoint` | checkpoints and garbage collection |
//! | `leaving`, `departures`, `change`, `collecting` | view changes: leaving the old view |
//! | `order`, `entering` | view changes: starting the new view |
//! | `timing`, `guard` | timeouts and rate limits |
//! | `evidence` | evidence of Byzantine behaviour |
//! | `transfer` | catching up |
//! | `persist`, `room`, `restore` | writes to the disk, and recovery after a restart |
//! | `abstention` | recovery after the loss of the signing record |
//! | `adversary` | Byzantine replicas for tests |
//!
//! # Messages
//!
//! If F replicas answer quickly, which is 30 of 32 or all of 4, their prepares decide the batch (`fast`):
//!
//! ```text
//! gateway          primary                 backups
//!   │ request ──────►│ pre-prepare ─────────►│   verify 1, record the proposal                 (N - 1)
//!   │                │◄───────────── prepare │
//!   │   verify F - 1 │                       │
//!   │◄── certificate │ certificate ─────────►│   verify F - 2, execute            (all, a moment later)
//! ```
//!
//! Otherwise a normal quorum needs a second phase. It is also used from the start if the other replicas are
//! known to be silent:
//!
//! ```text
//! gateway          primary                 backups
//!   │ request ──────►│ pre-prepare ─────────►│   verify 1, record the proposal     (q - 1 of them)
//!   │                │◄───────────── prepare │
//!   │   verify q - 1 │ certificate ─────────►│   verify q - 2, record the certificate      (q - 1)
//!   │                │◄────────────── commit │
//!   │   verify q - 1 │                       │
//!   │◄── certificate │ certificate ─────────►│   verify q - 1, execute            (all, a moment later)
//! ```
//!
//! PBFT sends each vote to everybody, which takes 2 N (N - 1) messages per decision, or 1,984 for 32
//! replicas. Here the primary collects votes and sends certificates (like SBFT and HotStuff): 3 (N - 1)
//! messages and a request, which is 94. Without the fast path there are two more hops, but only as many
//! replicas as necessary take part (`recipients`): 4 (q - 1) + N messages, which is 112. A group on one
//! machine is limited by messages and signatures, not by hops. With 32 replicas, a client waits for the
//! verification of (N - 1) + 2 (F - 1) = 89 signatures, or (q - 1)(q + 2) = 460 without the fast path. With
//! all-to-all votes it would be 1,343: 31 proposals, and 32 times two quorums without the replica's own
//! votes. Signatures that are verified after the decision do not delay it, and in a large group most
//! replicas skip them (`vouching`).
//!
//! This does not affect the correctness argument. `prepared` and `committed-local` (OSDI '99, section 4.2)
//! are statements about a quorum's signatures, and it does not matter who delivers them. A primary that
//! withholds them counts as silent, and is replaced. A replica that a Byzantine primary leaves out learns
//! decisions from any other replica, because they are self-certifying. `quorum` and `order` explain why a
//! decision of a fast quorum is never lost.
//!
//! Each signature is verified individually, and only when it is needed: `crypto` explains why there is no
//! batch verification. Votes beyond a quorum are never verified, and no signature is verified twice.
//!
//! # Signed statements
//!
//! | statement | content | meaning |
//! |---|---|---|
//! | pre-prepare | view, number, batch | the primary proposes this batch; also counts as its prepare |
//! | prepare | view, number, batch | I accept no other batch in this view |
//! | commit | view, number, batch | a quorum has prepared it, and I will report that in every view change |
//! | checkpoint | number, state | this is the state after executing everything up to here |
//! | view change | view, claims | I no longer vote in earlier views, and have prepared and voted for this |
//! | vouch | certificates | every signature in these is valid |
//! | new view | view, claims of q, proposals | these proposals follow from the claims |
//!
//! All of them include protocol, cluster, epoch and members (`crypto::Statement`). Requests are opaque; the
//! state machine must be able to distinguish genuine client requests from forged ones, and execute each only
//! once.
//!
//! # Persistence
//!
//! A vote is sent when the [`Record`] that it depends on is durable: the proposal before the prepare, the
//! certificate before the commit, the claims before the view change. After a crash the replica repeats what
//! it said, or says nothing. A replica that has lost its record abstains until nothing can contradict what it
//! may have signed (`abstention`).
//!
//! # Quorum sizes
//!
//! There are N replicas, of which f may be Byzantine: a quarter of N, or the maximum with
//! [`FaultBound::Third`]. A quorum has q = (N + f) / 2 + 1 members, the least number for which two quorums
//! have an honest replica in common. Any f + 1 replicas include an honest one. A fast quorum has F members,
//! the least number with 2 F > 2 N + 2 f - q.
//!
//! # Resistance to floods
//!
//! See [`base::limits`] for the limits. In each interval of `BFT_ALLOWANCE_EVERY_MS`, a peer can make a
//! replica verify `BFT_BAD_SIGNATURES_MAX` invalid signatures, and valid ones in the same messages: at most
//! `BFT_WASTED_CHECKS_MAX`, plus those of one certificate. Then the peer is muted. The replica answers
//! `BFT_ANSWERS_MAX` requests for data, the last of them with `BFT_FETCH_BATCHES_MAX` decisions. At most
//! `BFT_PENDING_PER_PEER_MAX` requests of a peer are pending; further ones are not even verified, and a batch
//! contains requests of each replica in turn. The replica verifies `BFT_CHECKS_PER_ITERATION` signatures per
//! iteration before the caller passes the next message. The caller selects that message: with a queue for
//! each peer, served in turn, a message waits for at most one of each other peer.
//!
//! # Limitations
//!
//! The members are fixed: for other ones, the caller starts a new group at [`Config::base`]. Requests are
//! visible to all replicas. Reads only see executed requests. With N = 4 the fast path needs all four
//! replicas, so it is not available while one is down.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod abstention;
#[cfg(feature = "adversary")]
mod adversary;
mod batch;
mod certificate;
mod change;
mod checkpoint;
mod codec;
mod collecting;
mod config;
mod departures;
mod entering;
mod evidence;
mod examination;
mod fast;
mod guard;
mod input;
mod leaving;
mod log;
mod message;
mod numbers;
mod order;
mod output;
mod persist;
mod quorum;
mod recipients;
mod record;
mod requests;
mod resending;
mod restore;
mod room;
mod stall;
mod state;
mod status;
mod timestamps;
mod timing;
mod transfer;
mod transition;
mod votes;
mod vouching;

#[cfg(feature = "adversary")]
pub use adversary::{Adversary, Behaviour, Outgoing};
pub use batch::{Batch, HashedRequest};
pub use certificate::{CertificateError, QuorumCertificate};
pub use change::{Claim, NewView, ViewChange};
pub use config::{Config, ConfigError, Mutant};
pub use evidence::Evidence;
pub use input::ProposeError;
pub use log::MessageLog;
pub use message::{Message, Vote};
pub use numbers::{PhaseState, Sequence, ViewNumber, VoterSet};
pub use output::{Event, Output, Persist, Ticket};
pub use quorum::{FaultBound, QuorumError, Quorums};
pub use record::Record;
pub use restore::{Restored, SigningRecord};
pub use state::BftNode;
pub use status::{Counters, Status};
pub use timestamps::Dates;

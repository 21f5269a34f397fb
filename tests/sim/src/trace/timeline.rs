//! What a diagram shows of a run.

use std::collections::{BTreeMap, BTreeSet};

use base::Instant;

/// The number of a node, and of its column in a diagram.
pub type Lane = u16;

/// The state of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The machine has no power.
    Off,
    /// The node reads its disk.
    Starting,
    /// The machine does not run.
    Paused,
    /// A follower, or a backup of the ledger.
    Follower,
    /// A candidate, or a replica of the ledger between two views.
    Candidate,
    /// A leader, or the primary of the ledger.
    Leader,
}

impl Role {
    /// All roles, with their names in scenarios and diagrams.
    pub const ALL: [(Role, &str); 6] = [
        (Role::Off, "off"),
        (Role::Starting, "starting"),
        (Role::Paused, "paused"),
        (Role::Follower, "follower"),
        (Role::Candidate, "candidate"),
        (Role::Leader, "leader"),
    ];

    /// Its name.
    pub fn name(self) -> &'static str {
        Role::ALL[self as usize].1
    }
}

/// Something that happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mark {
    /// A message was sent.
    Message {
        /// Its sender and receiver.
        link: (Lane, Lane),
        /// Its description.
        text: String,
        /// When it reached the receiver's machine, unless it was lost.
        arrival: Option<Instant>,
    },
    /// A node has a new role or term, which the text describes.
    Role(Lane, Role, String),
    /// A fault, or a step of a scenario.
    Note(String),
}

/// The marks of a run, in order.
#[derive(Debug, Default)]
pub struct Timeline {
    pub(super) marks: Vec<(Instant, Mark)>,
    /// The last description of each node.
    pub(super) roles: BTreeMap<Lane, String>,
    /// The messages that were lost since the last note.
    lost: BTreeSet<((Lane, Lane), String)>,
}

impl Timeline {
    /// Adds a mark, unless it says nothing new: an unchanged role, or another loss of the same message.
    /// Returns whether it was added.
    pub(super) fn add(&mut self, now: Instant, mark: Mark) -> bool {
        let is_new = match &mark {
            Mark::Message { link, text, arrival } => {
                arrival.is_some() || self.lost.insert((*link, text.clone()))
            }
            Mark::Role(lane, _, text) => {
                self.roles.insert(*lane, text.clone()).as_ref() != Some(text)
            }
            Mark::Note(_) => {
                self.lost.clear();
                true
            }
        };
        if is_new {
            self.marks.push((now, mark));
        }
        is_new
    }
}

//! Messages between nodes about cluster membership, and their encoding.
//!
//! Each message is a single datagram. A request is repeated until its effect is visible in the log, so
//! messages may be lost or duplicated.

use alloc::vec::Vec;
use core::fmt;

use base::codec::{Codec, Custom, DecodeError, Format, List, OneOf, Writer, choice, ensure};
use base::{Host, LogIndex, NodeId, limits};
use sessions::Settings;

/// A membership message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// A request to change the membership. A node that is not the leader forwards it to the leader, once.
    Ask(Request),
    /// The reply to a request. It returns on the path of the request.
    Answer {
        /// The node that made the request.
        requester: NodeId,
        /// The ID of the request.
        number: u64,
        /// The result.
        verdict: Verdict,
        /// The members, as known to the replying node.
        members: Vec<NodeId>,
    },
    /// The receiver was removed from the cluster, but behaves as if it were still a member.
    Removed,
    /// How much the sender can store, and in which formats; sent to the leader. The first release ignores
    /// this message.
    Storage(Settings),
    /// The nodes that keep the ledger, in ascending order, for members that have joined later. Since
    /// [`super::VERSION`].
    LedgerGroup(Vec<NodeId>),
    /// Where the members are, for a node that joins. Only on routed networks.
    Hosts(Vec<(NodeId, Host)>),
    /// The DNS name of the sender, if it has one, for the leader. Only on routed networks.
    Name(Option<Host>),
}

/// A request to change the membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Request {
    /// The node that makes the request.
    pub requester: NodeId,
    /// ID of the request, chosen by that node.
    pub number: u64,
    /// The requested change.
    pub wish: Wish,
}

/// A change of the membership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wish {
    /// To join the cluster. Contains the last index of the requester's log, which is 0 if the log is empty.
    Join(LogIndex),
    /// To remove a member permanently.
    Remove(NodeId, Terms),
}

/// The terms of a removal. Others than the default exist since [`super::VERSION`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Terms {
    /// The leader only says whether it would accept the removal.
    pub is_dry_run: bool,
    /// The removal may leave the ledger without a quorum.
    pub abandons_ledger: bool,
}

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// The leader has appended the change to its log. It takes effect unless that entry is lost. In a dry
    /// run: it would have.
    Accepted,
    /// Not possible now; retry.
    NotYet(Delay),
    /// Refused permanently.
    Refused(Reason),
}

/// Why a change is not possible now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delay {
    /// No leader is known.
    NoLeader,
    /// Another change is in progress.
    OtherChange,
    /// The leader has just been elected, or is transferring leadership.
    LeaderBusy,
    /// The voters that answer could not commit the change. Since [`super::VERSION`].
    NoQuorum,
    /// The other replicas that answer are no quorum of the ledger. Since [`super::VERSION`].
    NoLedgerQuorum,
}

/// Why a change is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    /// The ID of the joining node belonged to a removed member.
    Retired,
    /// The ID belongs to a member with a non-empty log.
    InUse,
    /// The cluster has the maximum number of members.
    Full,
    /// There is no such member.
    Unknown,
    /// It is the last voter.
    LastVoter,
    /// The ledger would be left with fewer replicas than its quorum. Since [`super::VERSION`].
    Ledger,
}

impl fmt::Display for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Delay::NoLeader => "no leader is known",
            Delay::OtherChange => "another membership change is in progress",
            Delay::LeaderBusy => "the leader has just been elected, or is transferring leadership",
            Delay::NoQuorum => {
                "too few voters answer to form a majority before and after the change"
            }
            Delay::NoLedgerQuorum => {
                "too few of the other replicas answer to form a quorum of the ledger"
            }
        })
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Retired => f.write_str(
                "a node of this number was removed from the cluster, and numbers are not used twice: give \
                 this node another",
            ),
            Reason::InUse => f.write_str(
                "a member has this number, and a log that this node does not have: give this node another \
                 number, or remove that member first",
            ),
            Reason::Full => {
                write!(
                    f,
                    "the cluster already has {} members, the maximum",
                    limits::CLUSTER_NODES_MAX
                )
            }
            Reason::Unknown => f.write_str("there is no such member; 'raft nodes' lists them"),
            Reason::LastVoter => f.write_str("it is the last voter"),
            Reason::Ledger => f.write_str(
                "the ledger would lose its quorum for good. Add a replica first, or move to a new cluster \
                 with 'coterie backup' and 'restore', or add the word 'abandon-ledger'",
            ),
        }
    }
}

choice!(Message {
    1 => Ask[requester, number, last] in (Request { requester, number, wish: Wish::Join(last) }),
    2 => Ask[requester, number, node]
        in (Request { requester, number, wish: Wish::Remove(node, DEFAULT_TERMS) }),
    3 => Answer { requester, number, members as MEMBERS; verdict: Verdict::Accepted },
    4 => Answer[requester, number, delay as OneOf(&DELAYS), members as MEMBERS]
        in { requester, number, verdict: Verdict::NotYet(delay), members },
    5 => Answer[requester, number, reason as OneOf(&REASONS), members as MEMBERS]
        in { requester, number, verdict: Verdict::Refused(reason), members },
    6 => Removed,
    7 => Storage(settings),
    8 => Ask[requester, number, node, terms as OneOf(&TERMS)]
        in (Request { requester, number, wish: Wish::Remove(node, terms) }),
    9 => LedgerGroup(ledger_group as MEMBERS),
    10 => Hosts(hosts as NODES),
    11 => Name(name),
});

const NODES: List = List::U16(limits::CLUSTER_NODES_MAX);
/// Nodes in ascending order.
const MEMBERS: Custom<Vec<NodeId>> = Custom {
    write: |writer, members| NODES.write(writer, members),
    read: |reader| {
        let members = NODES.read(reader)?;
        ensure(members.is_sorted_by(|a, b| a < b)).map(|()| members)
    },
};

const DELAYS: [Delay; 5] = [
    Delay::NoLeader,
    Delay::OtherChange,
    Delay::LeaderBusy,
    Delay::NoQuorum,
    Delay::NoLedgerQuorum,
];
const REASONS: [Reason; 6] = [
    Reason::Retired,
    Reason::InUse,
    Reason::Full,
    Reason::Unknown,
    Reason::LastVoter,
    Reason::Ledger,
];
const DEFAULT_TERMS: Terms = Terms { is_dry_run: false, abandons_ledger: false };
/// All terms but the default.
const TERMS: [Terms; 3] = [
    Terms { is_dry_run: true, abandons_ledger: false },
    Terms { is_dry_run: false, abandons_ledger: true },
    Terms { is_dry_run: true, abandons_ledger: true },
];

impl Message {
    /// Appends the encoded message to `bytes`.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        self.write(&mut Writer::new(bytes));
    }

    /// Decodes a message.
    ///
    /// # Errors
    /// If the bytes are not exactly one valid message.
    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        Message::from_bytes(bytes)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn node() -> impl Strategy<Value = NodeId> {
        (1..=limits::NODE_ID_MAX).prop_map(|number| NodeId::new(number).unwrap())
    }

    fn verdict() -> impl Strategy<Value = Verdict> {
        prop_oneof![
            Just(Verdict::Accepted),
            prop::sample::select(&DELAYS[..]).prop_map(Verdict::NotYet),
            prop::sample::select(&REASONS[..]).prop_map(Verdict::Refused),
        ]
    }

    fn message() -> impl Strategy<Value = Message> {
        let wish = prop_oneof![
            any::<u64>().prop_map(|last| Wish::Join(LogIndex(last))),
            (node(), any::<bool>(), any::<bool>()).prop_map(
                |(node, is_dry_run, abandons_ledger)| {
                    Wish::Remove(node, Terms { is_dry_run, abandons_ledger })
                }
            )
        ];
        let members = || prop::collection::btree_set(node(), 0..=limits::CLUSTER_NODES_MAX);
        prop_oneof![
            (node(), any::<u64>(), wish).prop_map(|(requester, number, wish)| Message::Ask(
                Request { requester, number, wish }
            )),
            (node(), any::<u64>(), verdict(), members()).prop_map(
                |(requester, number, verdict, members)| {
                    let members = members.into_iter().collect();
                    Message::Answer { requester, number, verdict, members }
                }
            ),
            Just(Message::Removed),
            members()
                .prop_map(|ledger_group| Message::LedgerGroup(ledger_group.into_iter().collect())),
            (any::<u32>(), any::<u64>()).prop_map(|(version, store_bytes)| {
                Message::Storage(Settings { version, store_bytes })
            }),
        ]
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_and_nothing_shorter_or_longer(message in message()) {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            prop_assert_eq!(Message::decode(&bytes), Ok(message));
            for cut in 0..bytes.len() {
                prop_assert!(Message::decode(&bytes[..cut]).is_err());
            }
            bytes.push(0);
            prop_assert!(Message::decode(&bytes).is_err());
        }

        #[test]
        fn no_bytes_make_it_panic_and_what_is_read_is_written_back(
            bytes in prop::collection::vec(any::<u8>(), 0..160),
        ) {
            if let Ok(message) = Message::decode(&bytes) {
                let mut written = Vec::new();
                message.encode(&mut written);
                prop_assert_eq!(written, bytes);
            }
        }
    }

    #[test]
    fn hostile_bytes_are_refused() {
        let of = |verdict, members| {
            let mut bytes = Vec::new();
            let requester = NodeId::new(4).unwrap();
            Message::Answer { requester, number: 1, verdict, members }.encode(&mut bytes);
            bytes
        };
        let members: Vec<NodeId> =
            (1..=limits::CLUSTER_NODES_MAX as u16).filter_map(NodeId::new).collect();
        let most = of(Verdict::Accepted, members.clone());
        assert!(Message::decode(&most).is_ok());
        let more = [members, [NodeId::new(200).unwrap()].to_vec()].concat();
        assert!(Message::decode(&of(Verdict::Accepted, more)).is_err(), "one too many");
        let twice = [1, 1].map(|number| NodeId::new(number).unwrap());
        assert!(Message::decode(&of(Verdict::Accepted, twice.to_vec())).is_err(), "out of order");
        let mut reason = of(Verdict::Refused(Reason::Ledger), Vec::new());
        let index = reason.len() - 3;
        reason[index] += 1;
        assert!(Message::decode(&reason).is_err(), "no such reason");
    }
}

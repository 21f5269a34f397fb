//! What the server needs of its node.

use alloc::string::String;
use alloc::vec::Vec;

use acl::{Login, Refusal, Transport};
use base::NodeId;
use crypto::Digest;

use super::version::Version;

/// The node's settings, and the state of consensus.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// The ID of the cluster. Invariant: it is not 0.
    pub cluster: u64,
    /// This node.
    pub node: NodeId,
    /// The leader, if this node knows one.
    pub leader: Option<NodeId>,
    /// The current term.
    pub term: u64,
    /// The hash of the cluster's token.
    pub token: Option<Digest>,
    /// Whether every client needs a user, even if `default` has no password.
    pub needs_user: bool,
    /// While the users are known to be out of date: the only login that is served.
    pub sole_login: Option<acl::Login>,
    /// The version that clients are told.
    pub version: Version,
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// The member's node.
    pub id: NodeId,
    /// Where clients reach the member, if that is known. Some clients replace their endpoints by these URLs.
    pub url: Option<String>,
    /// Whether the member does not vote yet.
    pub is_learner: bool,
}

/// The node on which a [`Server`](crate::Server) runs.
pub trait Host {
    /// The present facts.
    fn facts(&self) -> Facts;
    /// The present members.
    fn members(&self) -> Vec<Member>;
    /// Records that a client acts as a user. While the client makes calls, this is repeated every few
    /// seconds.
    fn note_login(&mut self, peer: Transport, login: Login);
    /// Records that a call was refused for lack of a credential or a permission.
    fn note_refusal(&mut self, refusal: Refusal);
}

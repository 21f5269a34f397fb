//! Detects two machines with the same node ID, the most common mistake when machines are started by hand. It
//! is logged once per ID, because an operator has to fix it; the rejected frames are counted.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use base::{Instant, NodeId};
use log::Level;

use super::{LogOutput, ReplicatedLog};

/// What has been logged.
#[derive(Debug, Default)]
pub(super) struct SameNumber {
    is_superseded: bool,
    twins: BTreeSet<NodeId>,
}

impl ReplicatedLog {
    /// Peers address a later start of this node, or another machine with its ID, so both sides reject frames.
    pub(super) fn note_superseded(&mut self) {
        if !self.same_number.is_superseded {
            self.same_number.is_superseded = true;
            let text = "peers know another start of this node: another machine has its number, or its \
                        disk is an old copy";
            self.outputs.push_back(LogOutput::Log(Level::Error, "net", String::from(text)));
        }
    }

    /// A frame arrived from a machine with the same node ID as a known peer.
    pub(super) fn note_twins(&mut self, now: Instant) {
        let Some(member) = &self.member else { return };
        let links = member.links.status(now);
        for (peer, _) in links.filter(|(_, link)| link.twins > 0) {
            if self.same_number.twins.insert(peer) {
                let text = format!(
                    "another machine has the number {peer} and the same start count: its frames are rejected"
                );
                self.outputs.push_back(LogOutput::Log(Level::Error, "net", text));
            }
        }
    }
}

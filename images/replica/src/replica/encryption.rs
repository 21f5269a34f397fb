//! Takes the links from clear to encrypted, for good, replaces their key, keeps removed members out, and
//! keeps a start from forgetting its users.

use alloc::string::String;

use base::{Instant, LogIndex, NodeId};
use crypto::{LinkKey, Random};
use log::Level;
use net::links::{self, Links, Protection, Secrets};

use super::{LogOutput, Member, ReplicatedLog};
use crate::ENCRYPTION_VERSION;

const NOT_ENCRYPTED: &str =
    "the links of this node are not encrypted yet; finish the upgrade first";
const NO_KEY: &str =
    "the links of this node are encrypted, and it was started without its link key";

/// The keys of the node beside the one that its links use.
#[derive(Debug, Default)]
pub(super) struct Keys {
    /// The key from the hypervisor. The next start may get it again, so it wraps later keys for the disk.
    given: Option<LinkKey>,
    /// A new key that is being written to the disk. The links use it as soon as it is durable.
    next: Option<LinkKey>,
}

impl ReplicatedLog {
    /// Chooses the key of this start. The key on the disk is preferred, unless the hypervisor has given a
    /// later key, which cannot unwrap it.
    pub(super) fn recall_key(&mut self, wrapped: Option<&[u8]>) {
        let Some(secrets) = &mut self.config.secrets else { return };
        self.keys.given = Some(secrets.key.clone());
        if let Some(later) = wrapped.and_then(|it| secrets.key.unwrap(it)) {
            self.outputs.push_back(LogOutput::Key(later.sealing.clone().into()));
            secrets.key = later;
        }
    }

    /// Writes another link key to the disk, and then uses it. [`LogOutput::Key`] follows.
    ///
    /// # Errors
    /// If the links are not encrypted yet, another key is being written, or no master key has signed both the
    /// present key and the new one. Then nothing has changed.
    pub fn replace_key(
        &mut self,
        key: LinkKey,
        random: [u8; 32],
        now: Instant,
    ) -> Result<(), &'static str> {
        let member = self.member.as_mut().ok_or(NOT_ENCRYPTED)?;
        let given = self.keys.given.as_ref().ok_or(NOT_ENCRYPTED)?;
        if !member.admission.is_encrypted() {
            return Err(NOT_ENCRYPTED);
        }
        if self.keys.next.is_some() {
            return Err("another key is being written");
        }
        if !member.links.key().is_some_and(|it| it.overlaps(&key)) {
            return Err("no master key of this node has signed the new key");
        }
        member.admission.set_key(given.wrap(&key, random), now);
        self.keys.next = Some(key);
        Ok(())
    }

    /// Switches the links to the new key, if there is one. To be called when the notes are durable.
    #[cold]
    pub(super) fn use_written_key(&mut self, now: Instant) {
        if let Some((member, key)) = self.member.as_mut().zip(self.keys.next.take()) {
            self.outputs.push_back(LogOutput::Key(key.sealing.clone().into()));
            member.links.set_key(key, now);
        }
    }

    /// See [`Links::renew`].
    pub fn renew_links(&mut self, random: Random, now: Instant) {
        match (&mut self.member, &mut self.config.secrets) {
            (Some(member), _) => member.links.renew(random, now),
            (None, Some(secrets)) => secrets.random = random,
            (None, None) => {}
        }
    }

    /// The entry that a start must apply before it knows who its users are; 0 if there is none.
    pub fn milestone(&self) -> LogIndex {
        let milestone = self.member.as_ref().and_then(|member| member.admission.milestone());
        milestone.map_or(LogIndex(0), |(index, _)| index)
    }

    /// Whether the token in the node's settings is retired as of the [milestone](Self::milestone).
    pub fn is_token_retired(&self) -> bool {
        self.member.as_ref().is_some_and(|member| member.admission.is_token_retired())
    }

    /// Makes an applied entry the [milestone](Self::milestone) of later starts.
    pub fn set_milestone(&mut self, index: LogIndex, is_token_retired: bool, now: Instant) {
        if let Some(Member { raft, admission, .. }) = &mut self.member
            && let Some(term) = raft.term_at(index)
        {
            admission.set_milestone((index, term), is_token_retired, now);
        }
    }

    /// The links of this start. `is_encrypted` is what the disk says, which no setting overrides.
    pub(super) fn open_links(
        &mut self,
        config: links::Config,
        is_encrypted: bool,
        now: Instant,
    ) -> Result<Links, String> {
        let pool = self.packets.clone();
        match self.config.secrets.take() {
            Some(secrets) => {
                let accepts_clear = secrets.accepts_clear && !is_encrypted;
                Ok(Links::encrypted(config, pool, Secrets { accepts_clear, ..secrets }, now))
            }
            None if is_encrypted => Err(NO_KEY.into()),
            None => Ok(Links::new(config, pool)),
        }
    }

    /// Refuses frames in clear once no member needs them: each has shown a key, and none can go back to an
    /// image that has no use for it.
    #[inline]
    pub(super) fn end_clear_links(&mut self, now: Instant) {
        let Some(Member { raft, links, members, admission, .. }) = &mut self.member else { return };
        let protection = links.protection();
        let own = self.config.raft.id;
        if admission.is_encrypted()
            || protection == Protection::Clear
            || members.formats().enabled < ENCRYPTION_VERSION
        {
            return;
        }
        if protection == Protection::Mixed {
            // Until it votes, a new node may know only the earliest members, or none.
            let known = raft.configuration();
            if !known.is_voter(own)
                || !known.members().all(|id| id == own || links.is_encrypted(id))
            {
                return;
            }
            links.refuse_clear();
            let text = "all members have link keys: frames in clear are refused from now on";
            self.outputs.push_back(LogOutput::Log(Level::Info, "net", text.into()));
        }
        admission.set_encrypted(now);
    }

    /// Whether the removal of this node is committed. It keeps its key, and may only learn of its removal.
    pub(super) fn is_revoked(&self, node: NodeId) -> bool {
        self.member.as_ref().is_some_and(|member| member.raft.is_stranger(node))
    }

    /// Counts a dropped message of a removed node, and tells the node that it was removed.
    #[cold]
    pub(super) fn refuse_revoked(&mut self, node: NodeId) {
        if let Some(member) = &mut self.member {
            member.raft.note_stranger();
            member.members.tell_removed(node);
        }
    }
}

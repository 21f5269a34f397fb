//! Both stores side by side, with what their connections have in common.

use bytes::Bytes;

use crate::Words;
use crate::differences::{Case, called};
use crate::peer::{Peer, WAITERS};
use crate::reply::Reply;
use crate::server::Server;
use crate::store::Store;
use crate::unordered;

const BLOCKING: [&str; 8] =
    ["BLPOP", "BRPOP", "BLMOVE", "BRPOPLPUSH", "BLMPOP", "BZPOPMIN", "BZPOPMAX", "BZMPOP"];

/// `Err` has replies or messages that should not differ.
type Verdict = Result<(), Box<Case>>;

/// Two stores that have executed the same commands.
pub struct Pair<'a> {
    store: Store,
    server: &'a mut Server,
    /// The commands of the open transaction.
    queued: Option<Vec<Words>>,
    /// The command that has selected the client's database.
    selection: Words,
    /// The command in which each of the [`WAITERS`] is blocked.
    blocked: [Option<Words>; WAITERS.len()],
}

impl Pair<'_> {
    /// Two empty stores, whose connections use this version of the protocol.
    pub fn new(server: &mut Server, protocol: u64) -> Pair<'_> {
        let mut store = Store::new();
        store.prepare(protocol);
        server.reconnect();
        server.prepare(protocol);
        let selection = crate::commands::words("SELECT 0");
        Pair { store, server, queued: None, selection, blocked: Default::default() }
    }

    /// Executes a command on both stores, and compares all that any connection gets.
    pub fn compare(&mut self, words: &Words) -> Verdict {
        if self.queued.is_none() && BLOCKING.iter().any(|name| words[0] == name) {
            self.begin_waiting(words);
            self.compare_messages(words)?;
            return self.compare_waiters();
        }
        if self.queued.is_none() && called(words)[0].starts_with(b"SORT") {
            // Redis 7.0 refuses all numbers if the last score that it has parsed was out of range.
            self.server.execute(&crate::commands::words("ZADD nothing XX 1.5 a"));
        }
        let ours = unordered::execute(&mut self.store, words);
        let case =
            Case { words: words.clone(), ours, theirs: unordered::execute(self.server, words) };
        if unordered::is_random(&case) {
            self.compare_messages(words)?;
            let is_possible = unordered::adopt_choice(self.server, &case);
            self.server.messages();
            return if is_possible { Ok(()) } else { Err(case.into()) };
        }
        let is_same = self.follow(&case);
        let is_intended = if is_same { case.sets_expired_key() } else { case.is_intended() };
        if is_intended {
            self.make_equal(&case, is_same);
        } else if !is_same {
            return Err(case.into());
        }
        self.compare_messages(words)?;
        self.compare_waiters()
    }

    /// Follows the state of the client's connection. Returns whether the replies are the same.
    fn follow(&mut self, case: &Case) -> bool {
        let is_ok = case.theirs == Reply::Simple("OK".into());
        if case.is("exec") {
            let queued = self.queued.take().unwrap_or_default();
            let (ours, theirs) = (case.ours.elements(), case.theirs.elements());
            if !theirs.is_empty() && ours.len() == theirs.len() {
                let replies = ours.iter().cloned().zip(theirs.iter().cloned());
                let mut parts = queued.into_iter().zip(replies);
                return parts
                    .all(|(words, (ours, theirs))| self.follow(&Case { words, ours, theirs }));
            }
        } else if case.theirs == Reply::Simple("QUEUED".into()) {
            self.queued.get_or_insert_default().push(case.words.clone());
        } else if is_ok && (case.is("multi") || case.is("discard")) {
            self.queued = case.is("multi").then(Vec::new);
        } else if is_ok && case.is("select") {
            self.selection = case.words.clone();
        }
        case.is_same()
    }

    /// After an intended difference, the values and the messages may differ as well. From here on, they must
    /// not. The read also makes Redis remove a key that has expired.
    fn make_equal(&mut self, case: &Case, are_replies_same: bool) {
        if let Some(key) = case.words.get(1)
            && let Reply::Bulk(value) = self.server.execute(&["GET".into(), key.clone()])
            && !are_replies_same
        {
            self.store.execute(&["SET".into(), key.clone(), value.into(), "KEEPTTL".into()]);
        }
        self.store.messages();
        self.server.messages();
    }

    /// Sends a blocking command through a connection that is not blocked, if there is one.
    fn begin_waiting(&mut self, words: &[Bytes]) {
        let Some(idle) = self.blocked.iter().position(Option::is_none) else { return };
        for peer in [&mut self.store as &mut dyn Peer, self.server] {
            peer.begin(WAITERS[idle], &self.selection);
            peer.receive(WAITERS[idle]);
            peer.begin(WAITERS[idle], words);
            // After this round trip, Redis has read the waiter's command.
            peer.execute(&["PING".into()]);
        }
        self.blocked[idle] = Some(words.to_vec());
    }

    fn compare_messages(&mut self, words: &Words) -> Verdict {
        let (ours, theirs) = (self.store.messages(), self.server.messages());
        if ours == theirs {
            Ok(())
        } else {
            Err(Case { words: words.clone(), ours, theirs }.into())
        }
    }

    /// Both servers must have served equal waiters, with equal elements.
    fn compare_waiters(&mut self) -> Verdict {
        for (waiter, blocked) in WAITERS.into_iter().zip(&mut self.blocked) {
            let Some(words) = blocked.take() else { continue };
            let replies = [&mut self.store as &mut dyn Peer, self.server]
                .map(|peer| peer.has_reply(waiter).then(|| peer.receive(waiter)));
            if replies == [None, None] {
                *blocked = Some(words);
            } else if replies[0] != replies[1] {
                let waits = || Reply::Simple("(still blocked)".into());
                let [ours, theirs] = replies.map(|reply| reply.unwrap_or_else(waits));
                return Err(Case { words, ours, theirs }.into());
            }
        }
        Ok(())
    }
}

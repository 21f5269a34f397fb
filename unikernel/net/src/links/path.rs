//! Finds the MTU of the path to a peer by probing (RFC 8899). ICMP is of no use: bridges send none.
//!
//! A link begins with the MTU of the NIC, so a healthy network sees no search. One starts when a long
//! frame is lost twice in a row. Each round sends a probe of the size that is known to pass, and longer ones.
//! It only counts if that first one is answered, which tells a narrow path from a peer that is gone, or too
//! old to know probes.
//!
//! A probe is a datagram of [`ServiceId::PROBE`] with zeros. Its answer has two bytes: the length of
//! the content of the longest probe that has arrived since the last answer.

use alloc::vec;

use base::{Duration, Instant};
use bytes::Bytes;
use wire::{Kind, Repr, ServiceId};

use super::frame::HEADERS_BYTES;

/// The content of a frame that every path of IPv4 carries. All sizes here are those of the content.
pub(super) const CONTENT_MIN: usize =
    base::limits::IPV4_MTU_MIN as usize - HEADERS_BYTES - wire::sealed::TRAILER_BYTES;
/// A search ends after this many rounds in which only the known size has passed (`MAX_PROBES`).
const QUIET_ROUNDS: u8 = 3;
/// How long a narrow path is not searched again (`PMTU_RAISE_TIMER`).
const RAISE_AFTER: Duration = Duration::from_secs(600);

/// Whether the frame is the answer to a probe.
pub(super) fn is_answer(repr: &Repr) -> bool {
    let is_probe = matches!(repr.kind, Kind::Datagram { service: ServiceId::PROBE, .. });
    is_probe && usize::from(repr.length) == size_of::<u16>()
}

/// The path to one peer.
#[derive(Debug)]
pub(super) struct Path {
    /// What the network allows, and what is used.
    limit: usize,
    current: usize,
    /// When the last search has ended.
    searched: Instant,
    search: Option<Search>,
    /// The longest probe of the peer that is not answered yet.
    unanswered: Option<u16>,
}

#[derive(Debug)]
struct Search {
    /// The longest probe that has passed, if one has.
    passed: Option<usize>,
    /// The next probe of this round, as its distance from the known size.
    step: Option<usize>,
    is_answered: bool,
    /// Rounds with an answer but no progress, and rounds without any answer.
    quiet: u8,
    silent: u8,
    /// The end of the round, once its first probe is sent.
    deadline: Option<Instant>,
}

impl Search {
    fn from(passed: Option<usize>) -> Search {
        Search { passed, step: Some(0), is_answered: false, quiet: 0, silent: 0, deadline: None }
    }
}

impl Path {
    pub(super) fn new(limit: usize) -> Path {
        Path { limit, current: limit, searched: Instant::ORIGIN, search: None, unanswered: None }
    }

    /// The longest content of a frame.
    pub(super) fn content_max(&self) -> usize {
        self.current
    }

    /// Sets what the network allows. A path that was found to be narrower stays so.
    pub(super) fn set_limit(&mut self, limit: usize) {
        self.current = if self.current == self.limit { limit } else { self.current.min(limit) };
        self.limit = limit;
        self.search = None;
    }

    /// A frame with so much content was lost again.
    pub(super) fn suspect(&mut self, bytes: usize) {
        if bytes > CONTENT_MIN && self.search.is_none() {
            self.search = Some(Search::from(None));
        }
    }

    /// A message is sent, which might take fewer frames if the path has become wider.
    pub(super) fn reconsider(&mut self, bytes: usize, now: Instant) {
        if self.current < self.limit.min(bytes) && now.since(self.searched) >= RAISE_AFTER {
            self.searched = now;
            self.suspect(self.limit);
        }
    }

    /// Handles a probe or an answer. Returns whether a search has ended.
    pub(super) fn handle(&mut self, content: &[u8], now: Instant) -> bool {
        let Ok(answer) = <[u8; 2]>::try_from(content) else {
            self.unanswered = self.unanswered.max(u16::try_from(content.len()).ok());
            return false;
        };
        let size = usize::from(u16::from_le_bytes(answer));
        let is_probed = (CONTENT_MIN..=self.limit).contains(&size);
        let Some(search) = self.search.as_mut().filter(|_| is_probed) else { return false };
        search.is_answered = true;
        if size == self.limit {
            return self.finish(size, now);
        }
        if Some(size) > search.passed {
            *search = Search::from(Some(size));
        }
        false
    }

    /// Ends a round whose time is up. Returns whether the search has ended with a result.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        let is_due = |it: &&mut Search| it.deadline.is_some_and(|deadline| deadline <= now);
        let Some(search) = self.search.as_mut().filter(is_due) else { return false };
        *(if search.is_answered { &mut search.quiet } else { &mut search.silent }) += 1;
        match search.passed {
            Some(size) if search.quiet == QUIET_ROUNDS => return self.finish(size, now),
            Some(_) if search.silent < QUIET_ROUNDS => {
                search.step = Some(0);
                search.is_answered = false;
                search.deadline = None;
            }
            _ => self.search = None,
        }
        false
    }

    fn finish(&mut self, size: usize, now: Instant) -> bool {
        self.current = size;
        self.searched = now;
        self.search = None;
        true
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.search.as_ref()?.deadline
    }

    pub(super) fn has_frame(&self) -> bool {
        self.unanswered.is_some() || self.search.as_ref().is_some_and(|it| it.step.is_some())
    }

    /// The next answer or probe. A round that begins now ends at `deadline`.
    ///
    /// The distances of a round are 0, 1, 2, 4 and so on up to the limit, so each round at least halves what
    /// remains to be found. The first round has only one probe.
    pub(super) fn next_content(&mut self, deadline: Instant) -> Option<Bytes> {
        if let Some(size) = self.unanswered.take() {
            return Some(Bytes::copy_from_slice(&size.to_le_bytes()));
        }
        let search = self.search.as_mut()?;
        let step = search.step?;
        let size = (search.passed.unwrap_or(CONTENT_MIN) + step).min(self.limit);
        search.step = (search.passed.is_some() && size < self.limit).then_some((2 * step).max(1));
        search.deadline.get_or_insert(deadline);
        Some(vec![0; size].into())
    }
}

//! A connection: the peer's bytes in, and its data out; own data in, and bytes for the peer out.

pub(crate) mod step;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crypto::{Digest, Random};
use rustls::{AlertDescription, ContentType, InvalidMessage, PeerMisbehaved};

use crate::chain::{ChainCheck, Purpose, Voucher};
use crate::handshake::{Keys, Side};
use crate::provider::take_slow_signature;
use crate::records::{CONFIDENTIALITY_LIMIT, CONTENT_MAX_BYTES, HEADER_BYTES};
use crate::{Certificate, Error};

/// The most that a peer's encryption may add to the content (RFC 8446, section 5.2).
const EXPANSION_MAX_BYTES: usize = 256;
/// The longest record, which must be whole before any of it can be used.
const INPUT_MAX_BYTES: usize = HEADER_BYTES + CONTENT_MAX_BYTES + EXPANSION_MAX_BYTES;
/// What rustls allocates beside the connection itself during a handshake.
const HANDSHAKE_BYTES: usize = 3 * 1024;
/// What rustls allocates for the key schedule of an established connection.
const SCHEDULE_BYTES: usize = 512;
/// In TLS 1.3, the sending key is replaced after this many records.
const RECORDS_PER_KEY: u64 = if cfg!(test) { 5 } else { CONFIDENTIALITY_LIMIT / 2 };

/// The messages that may follow the handshake (RFC 8446, sections 4.6 and 6).
mod message {
    /// The type of a handshake message that offers a client to resume the session.
    pub(super) const NEW_SESSION_TICKET: u8 = 4;
    const KEY_UPDATE: u8 = 24;
    /// "My next record has a new key": the type, a length of three bytes, and `update_not_requested`.
    pub(super) const UPDATE: &[u8] = &[KEY_UPDATE, 0, 0, 1, 0];
    /// "My next record has a new key, and yours must too": ends with `update_requested`.
    pub(super) const UPDATE_WITH_REQUEST: &[u8] = &[KEY_UPDATE, 0, 0, 1, 1];
    /// The alert `close_notify`, after its level `warning`.
    pub(super) const CLOSE_NOTIFY: &[u8] = &[1, 0];
}

/// The bytes that a session holds. Invariant: a buffer is allocated only while it has bytes.
#[derive(Default)]
pub(crate) struct Buffers {
    /// Records from the peer that are not processed yet. Invariant: at most [`INPUT_MAX_BYTES`].
    pub(crate) input: Vec<u8>,
    /// The decrypted data from the peer.
    pub(crate) plain: Vec<u8>,
    /// Records for the peer.
    pub(crate) output: Vec<u8>,
}

/// A connection during its handshake.
struct Handshake {
    side: Side,
    /// The generator that is lent to rustls for each step.
    random: Random,
    /// What the peer's certificates are checked against at the end. A client always has this.
    check: Option<ChainCheck>,
}

/// A connection at the end of its handshake, while the peer's certificates are checked.
struct Checking {
    keys: Box<Keys>,
    check: ChainCheck,
    /// The last messages of the handshake, which may have a client's certificate.
    withheld: Vec<u8>,
}

enum Phase {
    Handshake(Box<Handshake>),
    Checking(Box<Checking>),
    /// A [`Step`](step::Step) has the handshake, with so many bytes of memory.
    Lent(usize),
    Established(Box<Keys>),
    Failed,
}

/// One side of a connection.
pub struct Session {
    phase: Phase,
    buffers: Buffers,
    /// The bytes at the front of the input that rustls has seen but still needs. Invariant: they are whole
    /// records, and there are none after the handshake.
    seen: usize,
    /// The bytes at the front of the plain text that were consumed. Invariant: 0, or less than its length.
    consumed: usize,
    /// The peer's certificates, from the end of the handshake until [`Session::take_peer`].
    peer: Vec<Certificate>,
    /// The fingerprint of the peer's own certificate.
    fingerprint: Option<Digest>,
    /// In a server: the result of the check of the client's certificates, if there was one.
    verdict: Option<Box<Result<Voucher, Error>>>,
    /// Whether the last step of the handshake had a signature of P-384 or RSA.
    was_slow: bool,
    /// Whether a client has yet to send its first message.
    must_begin: bool,
    /// Whether the peer has asked for new keys. Many such requests get one answer.
    owes_update: bool,
    has_peer_closed: bool,
    has_closed: bool,
}

impl Session {
    pub(crate) fn new(side: Side, check: Option<ChainCheck>, random: Random) -> Session {
        let must_begin = matches!(side, Side::Client(_));
        let phase = Phase::Handshake(Box::new(Handshake { side, random, check }));
        Session { must_begin, ..Session::in_phase(phase) }
    }

    fn in_phase(phase: Phase) -> Session {
        Session {
            must_begin: false,
            phase,
            buffers: Buffers::default(),
            seen: 0,
            consumed: 0,
            peer: Vec::new(),
            fingerprint: None,
            verdict: None,
            was_slow: false,
            owes_update: false,
            has_peer_closed: false,
            has_closed: false,
        }
    }

    /// Lets a server check the certificate of its client against these lists of authorities, at this time in
    /// seconds since 1970. The handshake takes a further step for each signature, and succeeds even if no
    /// authority vouches: see [`Session::voucher`].
    pub fn trust(&mut self, anchors: Vec<Arc<[Certificate]>>, unix_seconds: u64) {
        if let Phase::Handshake(handshake) = &mut self.phase {
            handshake.check.get_or_insert(ChainCheck::new(anchors, Purpose::Client, unix_seconds));
        }
    }

    /// What an authority of [`Session::trust`] says about the client, or why none vouches for it. Returns
    /// `None` if no certificate was checked.
    #[inline]
    pub fn voucher(&self) -> Option<&Result<Voucher, Error>> {
        self.verdict.as_deref()
    }

    /// Whether the last step of the handshake has made or verified a signature of P-384 or RSA, which takes
    /// up to four times as long as one of P-256.
    pub fn was_slow(&self) -> bool {
        self.was_slow
    }

    /// Whether the handshake is in progress. If so, [`Session::advance`] may take milliseconds.
    #[inline]
    pub fn is_handshaking(&self) -> bool {
        matches!(self.phase, Phase::Handshake(_) | Phase::Checking(_) | Phase::Lent(_))
    }

    /// Takes bytes from the peer, and returns how many. It takes none while there is data to read.
    pub fn receive(&mut self, bytes: &[u8]) -> usize {
        if self.is_lent() {
            return 0;
        }
        let Buffers { input, plain, .. } = &mut self.buffers;
        if self.has_peer_closed || matches!(self.phase, Phase::Failed) {
            return bytes.len();
        }
        let count =
            if plain.is_empty() { bytes.len().min(INPUT_MAX_BYTES - input.len()) } else { 0 };
        input.reserve_exact(count);
        input.extend_from_slice(&bytes[..count]);
        count
    }

    /// Receives and advances for as long as either is possible, and returns how many bytes it has taken.
    ///
    /// # Errors
    /// If the connection has failed. The output may still have the alert that says why.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, Error> {
        let mut total = 0;
        loop {
            let taken = self.receive(&bytes[total..]);
            total += taken;
            if self.can_advance() {
                self.advance()?;
            } else if taken == 0 {
                return Ok(total);
            }
        }
    }

    /// Whether [`Session::advance`] has something to do.
    #[inline]
    pub fn can_advance(&self) -> bool {
        let input = &self.buffers.input;
        self.must_begin
            || matches!(self.phase, Phase::Checking(_))
            || record_bytes(&input[self.seen..]).is_some()
            || input.len() == INPUT_MAX_BYTES
    }

    /// Whether the session holds bytes from the peer that it has not processed, such as a part of a record.
    pub fn has_input(&self) -> bool {
        !self.buffers.input.is_empty()
    }

    /// Processes the whole records that the session has received.
    ///
    /// # Errors
    /// If the connection has failed. The output may still have the alert that says why.
    pub fn advance(&mut self) -> Result<(), Error> {
        self.must_begin = false;
        let result = match self.is_handshaking() {
            true => self.step(),
            false => self.decrypt(),
        };
        let is_stuck = self.buffers.input.len() == INPUT_MAX_BYTES
            && !matches!(self.phase, Phase::Checking(_));
        let result =
            result.and(if is_stuck { Err(rustls::Error::PeerSentOversizedRecord) } else { Ok(()) });
        if result.is_err() || self.has_peer_closed || self.buffers.input.is_empty() {
            self.buffers.input = Vec::new();
            self.seen = 0;
        }
        if result.is_err() {
            self.phase = Phase::Failed;
        }
        result.map_err(Error)
    }

    /// Runs a step of the handshake.
    fn step(&mut self) -> Result<(), rustls::Error> {
        take_slow_signature();
        let result = match core::mem::replace(&mut self.phase, Phase::Failed) {
            Phase::Handshake(handshake) => self.advance_handshake(handshake),
            Phase::Checking(checking) => self.advance_check(checking),
            lent @ Phase::Lent(_) => {
                self.phase = lent;
                Ok(())
            }
            Phase::Established(_) | Phase::Failed => unreachable!("the handshake is in progress"),
        };
        self.was_slow = take_slow_signature();
        result
    }

    fn advance_handshake(&mut self, mut handshake: Box<Handshake>) -> Result<(), rustls::Error> {
        // What follows the handshake is kept from rustls, which might be left with half of a message.
        loop {
            let Handshake { side, random, .. } = &mut *handshake;
            let next = record_bytes(&self.buffers.input[self.seen..]);
            let later = self.buffers.input.split_off(self.seen + next.unwrap_or(0));
            let is_over = side.advance(&mut self.buffers, random)?;
            self.seen = self.buffers.input.len();
            self.buffers.input.extend(later);
            if is_over {
                break;
            } else if next.is_none() {
                self.phase = Phase::Handshake(handshake);
                return Ok(());
            }
        }
        self.buffers.input.drain(..core::mem::take(&mut self.seen));
        self.peer = handshake.side.peer();
        self.fingerprint = self.peer.first().map(Certificate::fingerprint);
        let keys = Box::new(handshake.side.into_keys()?);
        let is_due = |it: &ChainCheck| it.purpose == Purpose::Server || !self.peer.is_empty();
        self.phase = match handshake.check.filter(is_due) {
            Some(check) => {
                let withheld = core::mem::take(&mut self.buffers.output);
                Phase::Checking(Box::new(Checking { keys, check, withheld }))
            }
            None => Phase::Established(keys),
        };
        self.decrypt()
    }

    fn advance_check(&mut self, mut checking: Box<Checking>) -> Result<(), rustls::Error> {
        let Some(verdict) = checking.check.step(&self.peer) else {
            self.phase = Phase::Checking(checking);
            return Ok(());
        };
        match checking.check.purpose {
            Purpose::Server => _ = verdict?,
            Purpose::Client => {
                self.verdict = Some(Box::new(verdict.map_err(|it| Error(it.into()))))
            }
        }
        self.buffers.output = checking.withheld;
        self.phase = Phase::Established(checking.keys);
        self.decrypt()
    }

    fn decrypt(&mut self) -> Result<(), rustls::Error> {
        let Phase::Established(keys) = &mut self.phase else { return Ok(()) };
        let Buffers { input, plain, .. } = &mut self.buffers;
        let mut start = 0;
        while let Some(length) = record_bytes(&input[start..]).filter(|_| !self.has_peer_closed) {
            let rest = input.len() - start;
            let record = keys.receiving.open(&mut input[start..start + length])?;
            match (record.typ, record.payload) {
                (ContentType::ApplicationData, data) => {
                    plain.reserve_exact(rest);
                    plain.extend_from_slice(data);
                }
                (ContentType::Handshake, _) if !keys.is_tls13() => {
                    return Err(PeerMisbehaved::TooManyRenegotiationRequests.into());
                }
                (
                    ContentType::Handshake,
                    update @ (message::UPDATE | message::UPDATE_WITH_REQUEST),
                ) => {
                    self.owes_update |= update == message::UPDATE_WITH_REQUEST;
                    keys.update_receiving()?;
                }
                (ContentType::Handshake, [message::NEW_SESSION_TICKET, ..])
                    if keys.takes_tickets() => {}
                (ContentType::Alert, &[_level, description]) => match description.into() {
                    AlertDescription::CloseNotify => self.has_peer_closed = true,
                    AlertDescription::UserCanceled => {}
                    other => return Err(rustls::Error::AlertReceived(other)),
                },
                (ContentType::Handshake, _) => {
                    return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
                }
                _ => return Err(InvalidMessage::InvalidContentType.into()),
            }
            start += length;
        }
        if start > 0 {
            *input = input[start..].into();
        }
        if plain.is_empty() {
            *plain = Vec::new();
        }
        Ok(())
    }

    /// The data that was not consumed yet.
    #[inline]
    pub fn plain(&self) -> &[u8] {
        &self.buffers.plain[self.consumed..]
    }

    /// Drops the front of [`Session::plain`].
    pub fn consume(&mut self, count: usize) {
        self.consumed += count;
        if self.consumed >= self.buffers.plain.len() {
            self.buffers.plain = Vec::new();
            self.consumed = 0;
        }
    }

    /// Encrypts the front of `data` as one record, and returns how many bytes of `data` that has taken. A
    /// session takes none before the end of its handshake, after a failure, and after [`Session::close`].
    /// A session of TLS 1.2 closes by itself once its key has protected as much as is safe.
    pub fn send(&mut self, data: &[u8]) -> usize {
        let (Phase::Established(keys), false) = (&mut self.phase, self.has_closed) else {
            return 0;
        };
        let output = &mut self.buffers.output;
        if !keys.is_tls13() {
            if keys.sending.is_worn_out() {
                self.close();
                return 0;
            }
        } else if core::mem::take(&mut self.owes_update) || keys.sending.sequence >= RECORDS_PER_KEY
        {
            keys.sending.seal(ContentType::Handshake, message::UPDATE, output);
            if keys.update_sending().is_err() {
                self.phase = Phase::Failed;
                return 0;
            }
        }
        let count = data.len().min(CONTENT_MAX_BYTES);
        keys.sending.seal(ContentType::ApplicationData, &data[..count], output);
        count
    }

    /// Tells the peer that no data follows.
    pub fn close(&mut self) {
        if let (Phase::Established(keys), false) = (&mut self.phase, self.has_closed) {
            keys.sending.seal(ContentType::Alert, message::CLOSE_NOTIFY, &mut self.buffers.output);
        }
        self.has_closed = true;
    }

    /// The bytes for the peer.
    #[inline]
    pub fn output(&self) -> &[u8] {
        &self.buffers.output
    }

    /// Drops the front of [`Session::output`].
    ///
    /// # Panics
    /// If the output has fewer than `count` bytes.
    pub fn sent(&mut self, count: usize) {
        if count > 0 {
            self.buffers.output = self.buffers.output[count..].into();
        }
    }

    /// Whether the peer has said that no data follows.
    #[inline]
    pub fn has_peer_closed(&self) -> bool {
        self.has_peer_closed
    }

    /// The fingerprint of the certificate whose key the peer has, once the handshake is over.
    pub fn fingerprint(&self) -> Option<Digest> {
        self.fingerprint
    }

    /// Hands out all certificates of the peer, which frees their memory.
    pub fn take_peer(&mut self) -> Vec<Certificate> {
        core::mem::take(&mut self.peer)
    }

    /// The approximate memory of the session, in bytes.
    pub fn memory_bytes(&self) -> usize {
        let Buffers { input, plain, output } = &self.buffers;
        let state = match &self.phase {
            Phase::Handshake(_) => size_of::<Side>() + HANDSHAKE_BYTES,
            Phase::Checking(it) => HANDSHAKE_BYTES + it.keys.chain_bytes + it.withheld.capacity(),
            Phase::Established(keys) => size_of::<Keys>() + SCHEDULE_BYTES + keys.chain_bytes,
            Phase::Lent(bytes) => *bytes,
            Phase::Failed => 0,
        };
        let peer: usize = self.peer.iter().map(|it| it.0.len()).sum();
        size_of::<Session>()
            + self.verdict.as_deref().map_or(0, size_of_val)
            + state
            + peer
            + input.capacity()
            + plain.capacity()
            + output.capacity()
    }
}

/// The size of the first record, if it is whole.
#[inline]
fn record_bytes(input: &[u8]) -> Option<usize> {
    let [_kind, _major, _minor, high, low] = *input.first_chunk()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])))
        .filter(|it| *it <= input.len())
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Session")
    }
}

#[cfg(test)]
impl Session {
    /// The protection of what an established session sends, and its output.
    pub(crate) fn sending(&mut self) -> (&mut crate::records::Protection, &mut Vec<u8>) {
        let Phase::Established(keys) = &mut self.phase else { panic!("it is not established") };
        (&mut keys.sending, &mut self.buffers.output)
    }
}

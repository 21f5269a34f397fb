//! The sessions and handshakes with one node.
//!
//! Only the initiator repeats: its initiation until the response arrives, and its conclusion until a sealed
//! frame does. A node begins a handshake when it has no session, some seconds after it has used an old one,
//! and when its frames get no answer. A frame that is not authentic never makes it begin one, or end a
//! session. On a busy host, it waits longer before it repeats or takes silence for a loss.

use alloc::vec::Vec;

use base::{Duration, Instant, NodeId};
use crypto::Handshake;
use wire::FrameError;
use wire::sealed::{PREFIX_BYTES, Parts, Purpose, TRAILER_BYTES};

use super::own::Own;
use super::session::{self, Session};

/// The one in use, the one before it, and one with another machine that has the peer's number.
const SESSIONS_MAX: usize = 3;
/// Frames ask for an answer after so much silence, and a handshake begins after as much again.
const SILENCE_MAX: Duration = Duration::from_millis(250);
/// A message of a handshake is repeated after this time, which doubles up to [`DOUBLINGS_MAX`] times.
const REPEAT_AFTER: Duration = Duration::from_millis(20);
const DOUBLINGS_MAX: u32 = 6;
/// While there is something to send, a message of a handshake is repeated after this time at the latest.
const PRESS_AFTER: Duration = Duration::from_millis(100);
/// Frames wait for a session during so many repeats. Later ones are lost, as if the peer were off.
const PATIENT_REPEATS: u32 = 4;
/// A session that is in doubt makes an initiation needless for so long.
const DOUBT_MAX: Duration = Duration::from_secs(3);
/// An initiation is replaced after this time. The response of a busy peer must not come too late, or it would
/// be busier still.
const INITIATION_MAX: Duration = Duration::from_secs(10);
/// A session under a retired master key ends this long after its replacement has begun.
const CHANGEOVER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Channel {
    peer: NodeId,
    /// The oldest first.
    sessions: Vec<Session>,
    /// The number of the one for sending.
    current: Option<u32>,
    initiating: Option<Initiating>,
    responding: Option<Responding>,
    silence: Silence,
    /// When to replace the session in use, which is old.
    replace_at: Option<Instant>,
    changeover: Option<Changeover>,
}

/// The next step for the sessions under a retired master key.
#[derive(Clone, Copy, Debug)]
enum Changeover {
    Replace(Instant),
    End(Instant),
}

#[derive(Debug)]
struct Initiating {
    number: u32,
    /// While it waits for the response.
    handshake: Option<Handshake>,
    /// The initiation or the conclusion.
    message: Vec<u8>,
    began: Instant,
    sent: Instant,
    /// The backoff at that time.
    backoff: Duration,
    repeats: u32,
    /// The last initiation of the peer that has crossed this one.
    crossed: Option<u32>,
    /// A session that the peer may have, and until when it is asked to ignore the initiation if it does.
    unless: Option<(u32, Instant)>,
    /// Whether another copy of this machine may have the handshake, and get the same keys from it.
    is_shared: bool,
}

impl Initiating {
    fn new(
        number: u32,
        handshake: Option<Handshake>,
        message: Vec<u8>,
        now: Instant,
    ) -> Initiating {
        let (backoff, repeats, crossed, unless, is_shared) = Default::default();
        Initiating {
            number,
            handshake,
            message,
            began: now,
            sent: now,
            backoff,
            repeats,
            crossed,
            unless,
            is_shared,
        }
    }

    fn send(&mut self, peer: NodeId, own: &mut Own, now: Instant) {
        self.sent = now;
        self.backoff = own.backoff(now);
        if self.handshake.is_none() {
            return own.send(peer, Purpose::Conclusion, self.number, &self.message);
        }
        let unless = self.unless.filter(|(_, until)| now < *until).map_or(self.number, |it| it.0);
        let message = [&self.message[..], &unless.to_le_bytes()].concat();
        own.send(peer, Purpose::Initiation, self.number, &message);
    }
}

#[derive(Debug)]
struct Responding {
    number: u32,
    handshake: Handshake,
    response: Vec<u8>,
    /// See [`Initiating::is_shared`].
    is_shared: bool,
}

/// What was sent since the peer was last heard.
#[derive(Clone, Copy, Debug)]
enum Silence {
    Nothing,
    TrafficSince(Instant),
    QuestionsSince(Instant),
}

/// What a frame has turned out to be.
pub(super) enum Received {
    /// Sealed, and decrypted now.
    Sealed,
    /// A step of a handshake that proves that the peer is there.
    Proof,
    /// A step that anybody could have replayed.
    Hearsay,
}

impl Channel {
    pub(super) fn new(peer: NodeId) -> Channel {
        let (sessions, current, initiating, responding, replace_at, changeover) =
            Default::default();
        let silence = Silence::Nothing;
        Channel { peer, sessions, current, initiating, responding, silence, replace_at, changeover }
    }

    pub(super) fn is_open(&self) -> bool {
        self.current.is_some()
    }

    /// Whether a session is about to exist, for which frames should wait.
    pub(super) fn is_opening(&self) -> bool {
        !self.is_open() && self.initiating.as_ref().is_some_and(|it| it.repeats < PATIENT_REPEATS)
    }

    /// Begins a handshake, unless there is a session or one is under way.
    pub(super) fn connect(&mut self, own: &mut Own, now: Instant) {
        if !self.is_open() && self.initiating.is_none() {
            self.initiate(None, own, now);
        }
    }

    /// The peer is of no interest any more.
    pub(super) fn give_up(&mut self) {
        self.initiating = None;
        self.replace_at = None;
        if let Some(Changeover::Replace(at)) = self.changeover {
            self.changeover = Some(Changeover::End(at));
        }
    }

    /// `doubted` is a session that the peer may have lost.
    fn initiate(&mut self, doubted: Option<u32>, own: &mut Own, now: Instant) {
        let number = own.random.number() as u32;
        let (handshake, message) =
            Handshake::initiate(&own.key, self.peer, number, &mut own.random);
        let unless = doubted.map(|it| (it, now + DOUBT_MAX));
        let repeats = self.initiating.as_ref().map_or(0, |it| it.repeats);
        let new = Initiating {
            repeats,
            unless,
            ..Initiating::new(number, Some(handshake), message, now)
        };
        self.initiating.insert(new).send(self.peer, own, now);
    }

    fn repeat(&mut self, own: &mut Own, now: Instant) {
        let Some(it) = &mut self.initiating else { return };
        it.repeats = DOUBLINGS_MAX.min(it.repeats + 1);
        let age = now.since(it.began);
        let number = it.number;
        match &it.handshake {
            // The peer may have forgotten its part.
            None if own.has_waited(it.began, SILENCE_MAX, now) => {
                self.initiate(Some(number), own, now)
            }
            Some(handshake)
                if age > if handshake.is_spoilt() { DOUBT_MAX } else { INITIATION_MAX } =>
            {
                self.initiate(None, own, now);
            }
            _ => it.send(self.peer, own, now),
        }
    }

    /// An initiation beside a session is only repeated with traffic, so a peer that is off costs no timer.
    fn repeat_at(&self) -> Option<Instant> {
        let it = self.initiating.as_ref().filter(|it| !self.is_open() || it.handshake.is_none())?;
        Some(it.sent + REPEAT_AFTER.times(1 << it.repeats) + it.backoff)
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let step = self.changeover.map(|(Changeover::Replace(at) | Changeover::End(at))| at);
        Instant::earliest([self.repeat_at(), self.replace_at, step])
    }

    pub(super) fn handle_timeout(&mut self, own: &mut Own, now: Instant) {
        match self.changeover {
            Some(Changeover::Replace(at)) if at <= now => {
                self.changeover = Some(Changeover::End(now + CHANGEOVER));
                let retired = self.sessions.iter_mut().filter(|it| !own.key.is_under(it.voucher));
                retired.for_each(|it| it.old_at = now);
                self.replace_at = Some(now);
            }
            Some(Changeover::End(at)) if at <= now => {
                self.changeover = None;
                self.keep_sessions(|it| own.key.is_under(it.voucher));
            }
            _ => {}
        }
        if self.replace_at.take_if(|due| *due <= now).is_some()
            && self.initiating.is_none()
            && self.session(self.current).is_none_or(|it| it.is_old(now))
        {
            self.initiate(None, own, now);
        }
        if self.repeat_at().is_some_and(|due| due <= now) {
            self.repeat(own, now);
        }
    }

    /// This node has another key. From `due` on, it replaces the sessions that this does not vouch for.
    pub(super) fn change_key(&mut self, own: &Own, due: Instant) {
        self.initiating = None;
        self.responding = None;
        if self.sessions.iter().any(|it| !own.key.is_under(it.voucher)) {
            self.changeover = Some(Changeover::Replace(due));
        }
    }

    /// There is a frame to send. Returns whether a handshake was advanced or scheduled for it.
    #[inline]
    pub(super) fn note_traffic(&mut self, own: &mut Own, now: Instant) -> bool {
        self.silence = match self.silence {
            Silence::Nothing => Silence::TrafficSince(now),
            Silence::TrafficSince(at) if own.has_waited(at, SILENCE_MAX, now) => {
                Silence::QuestionsSince(now)
            }
            silence => silence,
        };
        let is_lost = matches!(self.silence, Silence::QuestionsSince(at)
            if own.has_waited(at, SILENCE_MAX, now));
        let young = self.session(self.current).filter(|it| !it.is_old(now)).map(|it| it.number);
        match &self.initiating {
            _ if !is_lost && young.is_some() => return false,
            Some(it) if now.since(it.sent) < PRESS_AFTER + it.backoff => return false,
            Some(_) => self.repeat(own, now),
            None => match self.current.filter(|_| !is_lost && self.changeover.is_none()) {
                Some(_) if self.replace_at.is_some() => return false,
                Some(old) => self.replace_at = Some(now + session::grace(old)),
                None => self.initiate(young, own, now),
            },
        }
        true
    }

    /// The frame that was just sent was only an acknowledgement, or the answer to a probe. It gets no answer,
    /// so silence after it means nothing.
    pub(super) fn expect_no_answer(&mut self) {
        if let Silence::TrafficSince(_) = self.silence {
            self.silence = Silence::Nothing;
        }
    }

    fn session(&mut self, number: Option<u32>) -> Option<&mut Session> {
        self.sessions.iter_mut().find(|it| Some(it.number) == number)
    }

    /// Seals an envelope that has room for the trailer.
    ///
    /// # Panics
    /// Unless the channel is open.
    pub(super) fn seal(&mut self, own: &Own, frame: &mut [u8]) {
        let asks = matches!(self.silence, Silence::QuestionsSince(_));
        let prefix = own.prefix(self.peer, if asks { Purpose::Question } else { Purpose::Traffic });
        wire::sealed::stow(frame);
        self.session(self.current).expect("the channel is open").seal(prefix, frame);
    }

    /// Sends a sealed frame without an envelope.
    fn confirm(&mut self, number: u32, own: &mut Own) {
        let peer = self.peer;
        let mut frame = alloc::vec![0; PREFIX_BYTES + TRAILER_BYTES];
        if let Some(session) = self.session(Some(number)) {
            session.seal(own.prefix(peer, Purpose::Traffic), &mut frame);
            own.queue(peer, frame);
        }
    }

    /// Handles a frame that claims to be from the peer.
    pub(super) fn handle(
        &mut self,
        frame: Parts<'_>,
        own: &mut Own,
        now: Instant,
    ) -> Result<Received, FrameError> {
        let purpose = frame.purpose;
        let number = frame.number;
        match purpose {
            Purpose::Traffic | Purpose::Question => {
                self.session(Some(number)).ok_or(FrameError::Session)?.open(frame)?;
                self.note_heard(number, now);
                if purpose == Purpose::Question && !own.has_frame_for(self.peer) {
                    self.confirm(number, own);
                }
                Ok(Received::Sealed)
            }
            Purpose::Initiation => self.take_initiation(number, own.message_of(frame)?, own, now),
            Purpose::Response => self.take_response(number, own.message_of(frame)?, own, now),
            Purpose::Conclusion => self.take_conclusion(number, own.message_of(frame)?, own, now),
        }
    }

    /// Answers go to the start of the peer that was heard last, as on a switch, in its newest session.
    #[inline]
    fn note_heard(&mut self, number: u32, now: Instant) {
        self.silence = Silence::Nothing;
        if self.current == Some(number) && self.initiating.is_none() {
            return;
        }
        let Some(heard) = self.session(Some(number)) else { return };
        heard.is_confirmed = true;
        let life = heard.life;
        let is_usable = |it: &&Session| it.life == life && it.is_confirmed;
        let Some(newest) = self.sessions.iter().rfind(is_usable) else { return };
        self.current = Some(newest.number);
        let is_needless = |it: &Initiating| it.handshake.is_some() && !newest.is_old(now);
        self.initiating.take_if(|it| it.number == number || is_needless(it));
    }

    #[inline(never)]
    fn take_initiation(
        &mut self,
        number: u32,
        message: &[u8],
        own: &mut Own,
        now: Instant,
    ) -> Result<Received, FrameError> {
        let (message, unless) = message.split_last_chunk().ok_or(FrameError::Truncated)?;
        if let Some(it) = self.responding.as_ref().filter(|it| it.number == number) {
            own.send(self.peer, Purpose::Response, number, &it.response);
            return Ok(Received::Hearsay);
        }
        if self.session(Some(number)).is_some() {
            return Ok(Received::Hearsay);
        }
        let unless = u32::from_le_bytes(*unless);
        if self.session(Some(unless)).is_some_and(|it| it.is_confirmed) {
            self.confirm(unless, own);
            return Ok(Received::Hearsay);
        } else if self
            .initiating
            .as_ref()
            .is_some_and(|it| it.number == unless && it.handshake.is_none())
        {
            return Ok(Received::Hearsay);
        }
        if let Some(it) = self.initiating.as_mut().filter(|it| it.handshake.is_some()) {
            // Of two initiations that cross, that of the lower node number goes on. It may have been lost.
            let is_new = it.crossed.replace(number) != Some(number);
            if own.id < self.peer {
                if is_new || now >= it.sent + it.backoff {
                    it.repeats = 0;
                    it.send(self.peer, own, now);
                }
                return Ok(Received::Hearsay);
            }
            it.sent = now;
            it.backoff = own.backoff(now);
            it.repeats = 0;
            it.unless.get_or_insert((number, now + DOUBT_MAX)).0 = number;
        }
        own.spend(now)?;
        let mut handshake =
            Handshake::accept(&own.key, self.peer, number, message, &mut own.random)
                .map_err(|_| FrameError::Forged)?;
        let response = handshake.respond(&own.key, own.life.to_bytes());
        own.send(self.peer, Purpose::Response, number, &response);
        self.responding = Some(Responding { number, handshake, response, is_shared: false });
        Ok(Received::Hearsay)
    }

    #[inline(never)]
    fn take_response(
        &mut self,
        number: u32,
        message: &[u8],
        own: &mut Own,
        now: Instant,
    ) -> Result<Received, FrameError> {
        let awaited = self.initiating.as_mut().filter(|it| it.number == number);
        let Some(Initiating { handshake: Some(handshake), is_shared, .. }) = awaited else {
            self.session(Some(number)).ok_or(FrameError::Session)?.check_repeat(message)?;
            return Ok(Received::Hearsay);
        };
        if handshake.is_spoilt() {
            return Err(FrameError::Forged);
        }
        own.spend(now)?;
        let concluded = handshake.conclude(&own.key, own.life.to_bytes(), message);
        let (keys, conclusion) = concluded.map_err(|_| FrameError::Forged)?;
        let mut session = Session::new(number, keys, message, now);
        if *is_shared {
            session.skip(own, now);
        }
        self.add(session);
        self.initiating
            .insert(Initiating::new(number, None, conclusion, now))
            .send(self.peer, own, now);
        Ok(Received::Proof)
    }

    #[inline(never)]
    fn take_conclusion(
        &mut self,
        number: u32,
        message: &[u8],
        own: &mut Own,
        now: Instant,
    ) -> Result<Received, FrameError> {
        let Some(it) = self.responding.as_mut().filter(|it| it.number == number) else {
            // The confirmation may have been lost.
            self.session(Some(number)).ok_or(FrameError::Session)?.check_repeat(message)?;
            self.confirm(number, own);
            return Ok(Received::Hearsay);
        };
        own.spend(now)?;
        let keys = it.handshake.finish(&own.key, message);
        let is_shared = it.is_shared;
        self.responding.take_if(|it| keys.is_ok() || it.handshake.is_spoilt());
        let mut session = Session::new(number, keys.map_err(|_| FrameError::Forged)?, message, now);
        if is_shared {
            session.skip(own, now);
        }
        self.add(session);
        self.note_heard(number, now);
        self.confirm(number, own);
        Ok(Received::Proof)
    }

    /// The sessions of earlier starts go first, then the oldest one that is not in use.
    fn add(&mut self, session: Session) {
        self.keep_sessions(|it| it.number != session.number && it.life.epoch >= session.life.epoch);
        if self.sessions.len() == SESSIONS_MAX {
            self.sessions.remove(usize::from(self.current == Some(self.sessions[0].number)));
        }
        self.sessions.reserve_exact(1);
        self.sessions.push(session);
    }

    fn keep_sessions(&mut self, is_kept: impl FnMut(&mut Session) -> bool) {
        self.sessions.retain_mut(is_kept);
        self.current = self.session(self.current).map(|it| it.number);
    }

    /// This start of the peer has spoken in clear. If it is a later one, it may have no key or be of an older
    /// version. Returns whether that has closed the channel.
    pub(super) fn note_clear(&mut self, epoch: u32) -> bool {
        let was_open = self.is_open();
        self.keep_sessions(|it| it.life.epoch >= epoch);
        was_open && !self.is_open()
    }

    /// Avoids the nonces that another copy of this machine may use.
    pub(super) fn renew(&mut self, own: &mut Own, now: Instant) {
        // The peer ignores a handshake that another copy has finished. On a busy host, there is hardly one.
        if !own.is_busy(now) {
            self.initiating = None;
            self.responding = None;
        }
        if let Some(initiating) = &mut self.initiating {
            initiating.is_shared = true;
        }
        if let Some(responding) = &mut self.responding {
            responding.is_shared = true;
        }
        self.keep_sessions(|it| it.skip(own, now));
    }
}

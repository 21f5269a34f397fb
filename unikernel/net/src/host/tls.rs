//! TLS on a connection. Its user sends and receives as on any other, and decides when the expensive steps of
//! a handshake run.

use alloc::boxed::Box;

use tls::{RECORD_OVERHEAD_BYTES, Session, Step};

use super::buffers::{Direction, SMALL_BYTES};
use super::closing::Ending;
use super::connection::Connection;
use super::{ConnectionId, HostStack};

/// While memory is short, a connection without a partial record may still receive this much at once.
const SHORT_BYTES: usize = 512;

/// What is between a socket and its user.
#[derive(Debug)]
pub(super) enum Layer {
    /// The first byte will tell.
    Unknown,
    Clear,
    Tls(Box<CountedSession>),
}

/// A session with its share of [`HostStack::session_bytes`].
#[derive(Debug)]
pub(super) struct CountedSession {
    pub(super) session: Session,
    /// The memory that the session had when it was last counted.
    pub(super) counted_bytes: usize,
}

/// What a connection needs before its user can go on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// The user can go on.
    Nothing,
    /// More bytes from the peer.
    Input,
    /// The client begins with TLS: call [`HostStack::start_tls`].
    Session,
    /// The next step of the handshake: call [`HostStack::shake_hands`] or [`HostStack::lend_step`].
    Handshake,
    /// Memory for a record.
    Memory,
}

impl Connection {
    #[inline(always)]
    pub(super) fn session(&self) -> Option<&Session> {
        if let Layer::Tls(tls) = &self.layer { Some(&tls.session) } else { None }
    }

    /// Whether there is data for the user, perhaps still encrypted.
    pub(super) fn has_unread(&self) -> bool {
        self.socket().can_recv() || self.session().is_some_and(|it| !it.plain().is_empty())
    }

    /// Moves the session's output to the socket. Returns whether none is left.
    pub(super) fn flush_session(&mut self) -> bool {
        let Layer::Tls(tls) = &mut self.layer else { return true };
        if !tls.session.output().is_empty() {
            let socket = self.sockets.get_mut::<smoltcp::socket::tcp::Socket<'_>>(self.handle);
            let count = socket.send_slice(tls.session.output()).unwrap_or(0);
            self.position.written += count;
            tls.session.sent(count);
        }
        tls.session.output().is_empty()
    }

    /// Moves the socket's input to the session. Returns whether there was any.
    fn fill_session(&mut self) -> bool {
        let Layer::Tls(tls) = &mut self.layer else { return false };
        let socket = self.sockets.get_mut::<smoltcp::socket::tcp::Socket<'_>>(self.handle);
        let before = self.position.read;
        while let Ok(count @ 1..) = socket.recv(|bytes| {
            let count = tls.session.receive(bytes);
            (count, count)
        }) {
            self.position.read += count;
        }
        self.position.read != before
    }
}

impl HostStack {
    /// Lets the first byte from a client decide whether it uses TLS: see [`HostStack::prepare`].
    pub fn allow_tls(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.layer = Layer::Unknown;
        }
    }

    /// Puts a session between a socket and its user.
    pub fn start_tls(&mut self, id: ConnectionId, session: Session) {
        if let Some(connection) = self.connections.get_mut(&id).filter(|it| it.session().is_none())
        {
            connection.layer = Layer::Tls(Box::new(CountedSession { session, counted_bytes: 0 }));
            self.count_session(id);
        }
    }

    /// The session of a connection.
    #[inline]
    pub fn session(&self, id: ConnectionId) -> Option<&Session> {
        self.connections.get(&id)?.session()
    }

    /// See [`Session::take_peer`].
    pub fn take_peer(&mut self, id: ConnectionId) -> alloc::vec::Vec<tls::Certificate> {
        let Some(Layer::Tls(tls)) = self.connections.get_mut(&id).map(|it| &mut it.layer) else {
            return alloc::vec::Vec::new();
        };
        let chain = tls.session.take_peer();
        self.count_session(id);
        chain
    }

    /// The memory of all sessions, in bytes.
    pub fn session_bytes(&self) -> usize {
        self.session_bytes
    }

    /// Sets whether sessions may begin long records.
    pub fn set_session_room(&mut self, has_room: bool) {
        self.has_session_room = has_room;
    }

    /// Does what is cheap for a connection with news, and says what else it needs.
    #[inline]
    pub fn prepare(&mut self, id: ConnectionId) -> Need {
        let Some(connection) = self.connections.get_mut(&id) else { return Need::Nothing };
        match connection.layer {
            Layer::Clear => Need::Nothing,
            Layer::Tls(_) => self.prepare_session(id),
            Layer::Unknown => match connection.socket_mut().peek(1) {
                Ok([tls::FIRST_BYTE]) => Need::Session,
                Ok([]) => Need::Nothing,
                _ => {
                    connection.layer = Layer::Clear;
                    Need::Nothing
                }
            },
        }
    }

    #[inline(never)]
    fn prepare_session(&mut self, id: ConnectionId) -> Need {
        let can_go_on = |it: &Connection| {
            it.ending < Ending::Closed && !it.session().is_some_and(Session::is_lent)
        };
        let Some(connection) = self.connections.get_mut(&id).filter(|it| can_go_on(it)) else {
            return Need::Input;
        };
        let is_short = connection.socket().recv_queue() <= SHORT_BYTES;
        let may_fill = self.has_session_room
            || is_short
            || connection.session().is_some_and(|it| it.has_input() || !it.plain().is_empty());
        let has_moved = may_fill && connection.fill_session();
        let is_cut_off = !connection.socket().may_recv();
        let has_more = connection.socket().can_recv();
        let Layer::Tls(tls) = &mut connection.layer else { return Need::Nothing };
        let need = match (tls.session.is_handshaking(), tls.session.can_advance()) {
            (true, true) => Need::Handshake,
            (false, true) if tls.session.advance().is_err() => return self.fail_session(id),
            _ if !may_fill => Need::Memory,
            (true, false) if is_cut_off => return self.fail_session(id),
            (true, false) => Need::Input,
            // The records so far had no data, so the user will not ask for the rest.
            (false, true) if has_more && tls.session.plain().is_empty() => Need::Handshake,
            (false, _) => Need::Nothing,
        };
        if has_moved {
            self.activate(id);
        }
        self.count_session(id);
        need
    }

    /// Takes the next step of a handshake, if there is one. The connection waits until the step has run, and
    /// is passed to [`HostStack::shake_hands`].
    pub fn lend_step(&mut self, id: ConnectionId) -> Option<Step> {
        let Layer::Tls(tls) = &mut self.connections.get_mut(&id)?.layer else { return None };
        tls.session.lend()
    }

    /// Takes back the step of a handshake that was `lent`, or else runs the next one, which may take
    /// milliseconds.
    ///
    /// # Errors
    /// If the handshake has failed. The connection is closed then.
    pub fn shake_hands(&mut self, id: ConnectionId, lent: Option<Step>) -> Result<(), tls::Error> {
        let Some(Layer::Tls(tls)) = self.connections.get_mut(&id).map(|it| &mut it.layer) else {
            return Ok(());
        };
        let result = match lent {
            Some(step) => tls.session.take_back(step),
            None => tls.session.advance(),
        };
        self.send_session(id);
        result.inspect_err(|_| _ = self.fail_session(id))
    }

    #[cold]
    fn fail_session(&mut self, id: ConnectionId) -> Need {
        self.dismiss(id);
        Need::Input
    }

    /// [`HostStack::receive`] for a connection with a session.
    #[inline(never)]
    pub(super) fn receive_decrypted(
        &mut self,
        id: ConnectionId,
        take: &mut dyn FnMut(&[u8]) -> usize,
    ) {
        let Some(Layer::Tls(tls)) = self.connections.get_mut(&id).map(|it| &mut it.layer) else {
            return;
        };
        if !tls.session.plain().is_empty() {
            let count = take(tls.session.plain());
            tls.session.consume(count);
            if tls.session.plain().is_empty() && self.prepare_session(id) != Need::Nothing {
                self.stalled.push(id);
            }
        }
    }

    /// A connection whose user has read all that it can, and for which [`HostStack::prepare`] must be called.
    pub fn poll_stalled(&mut self) -> Option<ConnectionId> {
        self.stalled.pop()
    }

    /// [`HostStack::send`] for a connection with a session. Little is encrypted beyond what the socket takes.
    #[inline(never)]
    pub(super) fn send_encrypted(&mut self, id: ConnectionId, bytes: &[u8]) -> usize {
        self.grow_for(id, bytes.len() + RECORD_OVERHEAD_BYTES);
        let Some(connection) = self.connections.get_mut(&id) else { return 0 };
        let mut sent = 0;
        while sent < bytes.len() && connection.flush_session() {
            let room = connection.socket().send_capacity() - connection.socket().send_queue();
            let Layer::Tls(tls) = &mut connection.layer else { break };
            let most = room.saturating_sub(RECORD_OVERHEAD_BYTES).max(SMALL_BYTES);
            match tls.session.send(&bytes[sent..bytes.len().min(sent + most)]) {
                0 => break,
                count => sent += count,
            }
        }
        connection.is_full = sent < bytes.len();
        if sent > 0 {
            connection.flush_session();
            self.activate(id);
            self.count_session(id);
        }
        sent
    }

    fn send_session(&mut self, id: ConnectionId) {
        self.grow_for(id, self.session(id).map_or(0, |it| it.output().len()));
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.flush_session();
        }
        self.activate(id);
        self.count_session(id);
    }

    fn grow_for(&mut self, id: ConnectionId, bytes: usize) {
        let now = self.now;
        if self
            .connections
            .get_mut(&id)
            .is_some_and(|it| it.note_demand(Direction::Send, bytes, now))
        {
            self.grow(id);
        }
    }

    /// Updates the memory that is counted for a session that has changed.
    pub(super) fn count_session(&mut self, id: ConnectionId) {
        if let Some(Layer::Tls(tls)) = self.connections.get_mut(&id).map(|it| &mut it.layer) {
            let bytes = tls.session.memory_bytes();
            self.session_bytes =
                self.session_bytes + bytes - core::mem::replace(&mut tls.counted_bytes, bytes);
            self.note_news(id);
        }
    }
}

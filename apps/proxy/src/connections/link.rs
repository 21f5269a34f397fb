//! How an exchange uses a connection, in any protocol.
//!
//! Whenever a call has nothing to return or no room to offer, the owner of the link is woken once that
//! changes.

use alloc::vec::Vec;

use base::limits::PROXY_CLIENT_IDLE_MS;
use http1::Response;

use super::{Connection, Connections, IDLE_HTTP2_BYTES, Io, Peer, Phase};
use crate::message::{Broken, Head, Piece};
use crate::schedule::Task;
use crate::{Entrance, Fields, Plan, StreamId};
use http2::ErrorCode;

/// A connection, or a stream of one, that an exchange uses until [`Connections::release`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Link {
    pub(super) connection: u32,
    /// Which stream it is, in HTTP/2.
    pub(super) key: u32,
}

/// How the use of a link ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// We have sent a whole message.
    Complete,
    /// The peer must notice that we have given up.
    Abort,
}

/// What a link takes of the node.
#[derive(Default)]
pub(crate) struct Footprint {
    /// The link's part of the memory of its connection, without `held_bytes`.
    pub bytes: usize,
    /// The size of the body that the link has received and not passed on.
    pub held_bytes: usize,
    /// Whether no other link uses the connection.
    pub is_alone: bool,
}

/// About what the tables of a connection take for a stream in HTTP/2.
const STREAM_BYTES: usize = 256;

impl Connections {
    fn linked(&mut self, link: Link) -> &mut Connection {
        self.table.get_mut(link.connection).expect("a connection outlives its links")
    }

    pub(crate) fn stream(&mut self, link: Link) -> StreamId {
        self.linked(link).socket.id
    }

    /// How the client of a link has come in.
    #[inline]
    pub(crate) fn entrance(&mut self, link: Link) -> &mut Entrance {
        &mut self.linked(link).entrance
    }

    /// Forgets the connection of a client in HTTP/1, and leaves it open.
    pub(crate) fn surrender(&mut self, link: Link, io: &mut Io) {
        self.linked(link).socket.is_closed = true;
        self.release(link, Release::Abort, io);
    }

    /// Names the task that is woken for the link of an arrival.
    #[inline]
    pub(crate) fn set_owner(&mut self, link: Link, owner: Task) {
        match &mut self.linked(link).phase {
            Phase::Multiplexed(multiplexed) => multiplexed.set_owner(link.key, owner),
            phase => *phase = Phase::Busy(owner),
        }
    }

    /// Relays bytes as they are from now on.
    pub(crate) fn make_raw(&mut self, link: Link) {
        self.linked(link).serial.make_raw();
    }

    /// Whether a request can be sent to the instance yet.
    #[inline]
    pub(crate) fn is_open(&mut self, link: Link) -> Result<bool, Broken> {
        let Connection { socket, phase, .. } = self.linked(link);
        match phase {
            _ if !socket.is_connected && socket.is_closed => Err(Broken::Unreachable),
            _ if !socket.is_connected => Ok(false),
            Phase::Multiplexed(multiplexed) if !multiplexed.codec.can_open() => Err(Broken::Stale),
            _ if socket.is_closed => Err(Broken::Stale),
            // Python's gRPC server does not refuse streams beyond its limit: it fails them.
            Phase::Multiplexed(multiplexed) => Ok(!multiplexed.codec.awaits_settings()),
            _ => Ok(true),
        }
    }

    /// Whether the peer has reset the link. One that has only closed its side still listens.
    #[inline]
    pub(crate) fn is_reset(&mut self, link: Link) -> bool {
        let Connection { socket, phase, .. } = self.linked(link);
        match phase {
            Phase::Multiplexed(multiplexed) => multiplexed.check(link.key, socket).is_err(),
            _ => socket.is_reset(),
        }
    }

    /// Whether a peer in HTTP/1 has closed its side of the connection.
    #[inline]
    pub(crate) fn has_peer_closed(&mut self, link: Link, io: &mut Io) -> bool {
        let Connection { socket, phase, .. } = self.linked(link);
        matches!(phase, Phase::Busy(_)) && io.network.has_peer_closed(socket.id)
    }

    /// Closes a client's connection after the response, in HTTP/1.
    pub(crate) fn forbid_reuse(&mut self, link: Link) {
        self.linked(link).serial.forbid_reuse();
    }

    /// Lets requests follow the response to a `CONNECT`.
    pub(crate) fn allow_reuse(&mut self, link: Link) {
        self.linked(link).serial.allow_reuse();
    }

    /// Counts a client's stream for its tenant, and returns whether that is within the plan's limit.
    pub(crate) fn admit_stream(&mut self, link: Link, plan: &Plan) -> bool {
        let Phase::Multiplexed(multiplexed) = &mut self.linked(link).phase else { return true };
        multiplexed.assign(link.key, plan.tenant) <= plan.streams_max as usize
    }

    /// The next head of a response, interim or final.
    #[inline]
    pub(crate) fn read_response(
        &mut self,
        link: Link,
        io: &mut Io,
    ) -> Result<Option<Response>, Broken> {
        let connection = self.linked(link);
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            return multiplexed.read_response(link.key, &connection.socket);
        }
        let response = connection.serial.read_response(&connection.socket, io);
        connection.settle(io);
        response
    }

    /// Replaces `out` by up to `limit` bytes of the body, and returns the trailers if the body ends there. A
    /// caller that gets data calls again, because nothing wakes it for what it has left.
    pub(crate) fn read_body(
        &mut self,
        link: Link,
        io: &mut Io,
        out: &mut Vec<u8>,
        limit: usize,
    ) -> Result<Option<Fields>, Broken> {
        out.clear();
        let connection = self.linked(link);
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            let end = multiplexed.read_body(link.key, &connection.socket, out, limit);
            if !out.is_empty() {
                io.schedule.wake(Task::Connection(link.connection));
            }
            return end;
        }
        let end = connection.serial.read_body(&connection.socket, io, out, limit);
        connection.settle(io);
        end
    }

    /// How many bytes of a body [`Connections::send`] takes now.
    pub(crate) fn room(&mut self, link: Link, io: &mut Io) -> usize {
        let connection = self.linked(link);
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            return multiplexed.room(link.key);
        }
        let had_backlog = connection.socket.has_backlog();
        let room = connection.socket.room(io.network);
        if had_backlog {
            connection.settle(io);
        }
        room
    }

    /// Whether bytes wait to be read.
    pub(crate) fn has_data(&mut self, link: Link, io: &mut Io) -> bool {
        let Connection { socket, phase, .. } = self.linked(link);
        match phase {
            Phase::Multiplexed(multiplexed) => multiplexed.held_bytes(link.key) > 0,
            _ => socket.peek(io.network).is_some(),
        }
    }

    #[inline]
    pub(crate) fn footprint(&mut self, link: Link) -> Footprint {
        let Connection { phase, account, .. } = self.linked(link);
        let Phase::Multiplexed(multiplexed) = phase else {
            return Footprint { bytes: account.bytes(), held_bytes: 0, is_alone: true };
        };
        let is_alone = multiplexed.len() == 1;
        let bytes = STREAM_BYTES + if is_alone { IDLE_HTTP2_BYTES } else { 0 };
        Footprint { bytes, held_bytes: multiplexed.held_bytes(link.key), is_alone }
    }

    /// Sends a piece, and returns how much of its data: all, unless it exceeds [`Connections::room`].
    pub(crate) fn send(&mut self, link: Link, io: &mut Io, piece: Piece) -> usize {
        let is_draining = self.is_draining;
        let connection = self.linked(link);
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            io.schedule.wake(Task::Connection(link.connection));
            return multiplexed.send(link.key, piece);
        }
        if is_draining && matches!(piece.head, Some(Head::Response(_))) {
            connection.serial.forbid_reuse();
        }
        connection.serial.send(&mut connection.socket, io, piece);
        connection.settle(io);
        piece.data.len()
    }

    /// Ends the use of a link. Its connection goes on to the next request if it can.
    pub(crate) fn release(&mut self, link: Link, release: Release, io: &mut Io) {
        let index = link.connection;
        let connection = self.linked(link);
        if let Phase::Multiplexed(multiplexed) = &mut connection.phase {
            let code = match (release, connection.peer) {
                (Release::Complete, Peer::Client { .. }) => ErrorCode::NO_ERROR,
                (Release::Abort, Peer::Client { .. }) => ErrorCode::INTERNAL_ERROR,
                (_, Peer::Instance(_)) => ErrorCode::CANCEL,
            };
            let has_held_bytes = multiplexed.held_bytes(link.key) > 0;
            multiplexed.remove(link.key, code);
            let is_unused = multiplexed.is_unused();
            if has_held_bytes {
                connection.settle(io);
            }
            io.schedule.wake(Task::Connection(index));
            let Peer::Instance(target) = connection.peer else { return };
            let is_connected = connection.socket.is_connected;
            self.queue.note_vacancy(target);
            if is_unused {
                if is_connected { self.keep(index, target, io) } else { self.remove(index, io) }
            }
            return;
        }
        match connection.peer {
            _ if release == Release::Abort || connection.socket.is_closed => self.remove(index, io),
            _ if !connection.serial.is_reusable() => self.close(index, io),
            // The instance has responded without taking the whole request.
            Peer::Instance(_) if connection.socket.has_backlog() => self.remove(index, io),
            Peer::Instance(target) => self.keep(index, target, io),
            Peer::Client { .. } => {
                connection.enter(Phase::Idle, io.now, PROXY_CLIENT_IDLE_MS);
                io.schedule.wake(Task::Connection(index));
            }
        }
    }
}

//! TLS on blocking connections to nodes, and for the HTTP client.

use std::io::{self, ErrorKind, Read, Write};

use crypto::Random;
use tls::{Certificate, Client, Expected, Session};
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout, Transport,
    TransportAdapter,
};

use crate::keys;

/// The most that one record of TLS carries.
const RECORD_MAX_BYTES: usize = 1 << 14;

/// A connection to a node. Reading returns 0 at its end.
#[derive(Debug)]
pub struct Encrypted<S> {
    /// The connection below.
    pub stream: S,
    session: Session,
    /// What the session has not taken yet.
    input: Vec<u8>,
}

impl<S: Read + Write> Encrypted<S> {
    /// Shakes hands with any node that one of the authorities vouches for. Dates do not matter, so that
    /// the operator gets in when clocks are wrong. They would protect nothing: a node's key is only in its
    /// memory, next to the key of the authority.
    ///
    /// # Errors
    /// If that fails; then the error may contain a [`tls::Error`].
    pub fn connect(stream: S, anchors: Vec<Certificate>) -> io::Result<Encrypted<S>> {
        let client = Client { anchors, identity: None, protocols: &[] };
        let server = Expected { host: security::NODE_HOST.into(), uri: None };
        let session = client.connect_at_any_date(server, Random::new(keys::new_secret()?));
        let mut this =
            Encrypted { stream, session: session.map_err(io::Error::other)?, input: Vec::new() };
        this.digest()?;
        while this.session.is_handshaking() {
            if !this.receive()? {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            this.digest()?;
        }
        Ok(this)
    }

    /// Handles what has arrived, until there is data to read.
    fn digest(&mut self) -> io::Result<()> {
        let taken = self.session.feed(&self.input).map_err(io::Error::other)?;
        self.input.drain(..taken);
        self.flush()
    }

    /// Waits for more bytes. Returns `false` at the end.
    fn receive(&mut self) -> io::Result<bool> {
        let mut bytes = [0; RECORD_MAX_BYTES];
        let count = self.stream.read(&mut bytes)?;
        self.input.extend(&bytes[..count]);
        Ok(count > 0)
    }

    /// Whether reading would return without anything from the connection below.
    ///
    /// # Errors
    /// If the connection has failed.
    pub fn is_readable(&mut self) -> io::Result<bool> {
        self.digest().map(|()| !self.session.plain().is_empty() || self.session.has_peer_closed())
    }
}

impl<S: Read + Write> Read for Encrypted<S> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while !self.is_readable()? && self.receive()? {}
        let count = self.session.plain().read(bytes)?;
        self.session.consume(count);
        Ok(count)
    }
}

impl<S: Read + Write> Write for Encrypted<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.session.send(bytes);
        self.flush().map(|()| count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(self.session.output())?;
        self.session.sent(self.session.output().len());
        Ok(())
    }
}

/// The cause of a failed request, if that is TLS.
pub(super) fn cause(error: &ureq::Error) -> Option<&tls::Error> {
    let ureq::Error::Io(error) = error else { return None };
    error.get_ref()?.downcast_ref()
}

/// Whether a request has failed because the node's authority is unknown.
pub(super) fn is_distrust(error: &ureq::Error) -> bool {
    cause(error).is_some_and(tls::Error::is_distrust)
}

/// Encrypts new connections if the cluster's authority is known. Nodes take both on one port.
#[derive(Debug)]
pub(super) struct WhenTrusted {
    pub(super) anchors: Vec<Certificate>,
}

impl<In: Transport> Connector<In> for WhenTrusted {
    type Out = Either<In, Layer>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        below: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let below = match below {
            Some(below) if !self.anchors.is_empty() => below,
            below => return Ok(below.map(Either::A)),
        };
        let mut below = TransportAdapter::new(below.boxed(), details.current_time.clone());
        below.set_timeout(details.timeout);
        let buffers = LazyBuffers::new(
            details.config.input_buffer_size(),
            details.config.output_buffer_size(),
        );
        let connection = Encrypted::connect(below, self.anchors.clone())?;
        Ok(Some(Either::B(Layer { connection, buffers })))
    }
}

/// What the HTTP client sees of an encrypted connection.
pub(super) struct Layer {
    connection: Encrypted<TransportAdapter>,
    buffers: LazyBuffers,
}

impl std::fmt::Debug for Layer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TLS")
    }
}

impl Transport for Layer {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.connection.stream.set_timeout(timeout);
        Ok(self.connection.write_all(&self.buffers.output()[..amount])?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.connection.stream.set_timeout(timeout);
        let count = self.connection.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        self.connection.is_readable().is_ok_and(|it| !it)
            && self.connection.stream.get_mut().is_open()
    }
}

//! Connections to the Unix sockets of machines, whose processes may be frozen.

use std::io;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use socket2::{Domain, SockAddr, Socket, Type};

/// Connects to a socket. A plain `connect` blocks for ever once a few connections wait to be accepted.
///
/// # Errors
/// [`io::ErrorKind::WouldBlock`] after the timeout.
pub(super) fn connect(path: &Path, timeout: Duration) -> io::Result<UnixStream> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_write_timeout(Some(timeout))?;
    socket.connect(&SockAddr::unix(path)?)?;
    socket.set_write_timeout(None)?;
    Ok(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_accepts_nothing_is_given_up() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let server = Socket::new(Domain::UNIX, Type::STREAM, None).unwrap();
        server.bind(&SockAddr::unix(&path).unwrap()).unwrap();
        server.listen(1).unwrap();
        let attempts: Vec<_> = (0..4).map(|_| connect(&path, Duration::from_millis(10))).collect();
        assert!(attempts[0].is_ok());
        assert_eq!(attempts[3].as_ref().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }
}

//! The setting `coterie.witnesses`, and one request to a witness.

use alloc::format;
use alloc::vec::Vec;
use core::net::Ipv4Addr;

use base::{Duration, Instant};
use ledger::NoteKey;
use net::http::{REPLY_MAX_BYTES, Reply};
use service::{Stream, StreamId, Ticket};
use telemetry::Collector;

const WITNESSES_MAX: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);

/// An outside party that cosigns the heads of the ledger.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Witness {
    pub(crate) key: NoteKey,
    /// What precedes `/add-checkpoint`.
    pub(crate) url: Collector,
}

impl Witness {
    /// Parses the setting, or returns its syntax.
    pub(crate) fn parse_all(text: &str) -> Result<Vec<Witness>, &'static str> {
        let parse = |text: &str| {
            let (key, url) = text.rsplit_once('@')?;
            Some(Witness { key: NoteKey::parse(key)?, url: Collector::parse(url)? })
        };
        let all: Option<Vec<_>> = text.split_terminator(',').map(parse).collect();
        let is_new = |all: &[Witness], at: usize| all[..at].iter().all(|it| it.key != all[at].key);
        all.filter(|all| all.len() <= WITNESSES_MAX && (0..all.len()).all(|at| is_new(all, at))).ok_or(
            "up to 8 different witnesses, separated by commas, each as NAME+ID+KEY@http://A.B.C.D:PORT or \
             NAME+ID+KEY@http://host:PORT",
        )
    }
}

/// A request that is being sent, and its response so far.
#[derive(Debug)]
pub(crate) struct Submission {
    /// The size from which its proof begins.
    pub(crate) old: u64,
    pub(crate) ticket: Ticket,
    pub(crate) stream: Option<StreamId>,
    pub(crate) deadline: Instant,
    unsent: Vec<u8>,
    response: Vec<u8>,
}

impl Submission {
    pub(crate) fn new(
        url: &Collector,
        old: u64,
        body: &str,
        ticket: Ticket,
        now: Instant,
    ) -> Submission {
        let ip = if url.is_on_host() { &Ipv4Addr::LOCALHOST } else { url.address.ip() };
        let request = format!(
            "POST {}/add-checkpoint HTTP/1.1\r\nHost: {ip}:{}\r\nConnection: close\r\n\
             Content-Length: {}\r\n\r\n{body}",
            url.path,
            url.address.port(),
            body.len()
        );
        let (unsent, deadline) = (request.into(), now + TIMEOUT);
        Submission { old, ticket, stream: None, deadline, unsent, response: Vec::new() }
    }

    /// Sends and receives as much as possible. Returns the result, once there is one.
    pub(crate) fn serve(&mut self, stream: &mut Stream<'_>) -> Option<Result<Reply, &'static str>> {
        self.unsent.drain(..stream.send(&self.unsent));
        while stream.readable() > 0 && self.response.len() < REPLY_MAX_BYTES {
            stream.receive(|bytes| {
                self.response.extend_from_slice(bytes);
                bytes.len()
            });
        }
        match Reply::parse(&self.response, stream.is_finished(), 0) {
            Ok(None) => stream.is_finished().then_some(Err("it has closed the connection")),
            parsed => Some(parsed.ok().flatten().ok_or("its response is not HTTP/1")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_has_keys_and_urls() {
        let witness = |number: u8| {
            let key = crypto::SigningKey::take(&mut [number; 32]).verifying_key();
            NoteKey { name: "a@b".into(), key }.to_text() + "@http://host:7380/w"
        };
        let list = |count| Vec::from_iter((0..count).map(witness)).join(",");
        assert_eq!([0, 1, 8].map(|it| Witness::parse_all(&list(it)).unwrap().len()), [0, 1, 8]);
        let one = witness(1);
        for wrong in
            [list(9), format!("{one},{one}"), one.replace("http", "https"), one.replace("a@b", "c")]
        {
            assert!(Witness::parse_all(&wrong).is_err(), "{wrong}");
        }
    }
}

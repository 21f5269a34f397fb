//! The key-value service of a node, and another state machine beside it, with peers that send it anything.

use base::{Duration, Instant, LogIndex, Term, limits};
use bytes::Bytes;
use kv::machine::{Draft, PREFIX_BYTES, Settings};
use kv::service::ClientId;
use kv::testing::{Fixture, Output};
use kv::{Command, Reply};
use sessions::{Config, ProposalError, Ticket};

use crate::input::Input;
use crate::node;

const CLIENT: ClientId = ClientId(1);
const STEPS_MAX: usize = 200;
/// The other state machine.
const OTHER: [u8; PREFIX_BYTES] = *b"othr";

struct World {
    service: Fixture,
    now: Instant,
    index: LogIndex,
    /// What happens to proposals.
    is_full: bool,
}

pub(super) fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let now = Instant::from_millis(1);
    let mut service = Fixture::new(Config { id: node(1), epoch: 2 }, 1_700_000_000_000, now);
    service.coordinator.add_machine(OTHER);
    service.open_internal(CLIENT, now);
    let mut world = World { service, now, index: LogIndex(0), is_full: false };
    for term in 1..STEPS_MAX as u64 {
        if input.is_empty() {
            break;
        }
        world.step(term, &mut input);
        world.drain();
    }
    // Whatever the peers have said, time goes on.
    world.pass(Duration::from_secs(10));
}

impl World {
    fn step(&mut self, term: u64, input: &mut Input<'_>) {
        let choice = input.u8();
        match choice % 8 {
            0 => {
                let leader = [None, Some(node(1)), Some(node(2))][usize::from(input.below(3))];
                self.service.handle_leader(leader, Term(term), self.now);
            }
            1 => {
                let words = [&b"SET"[..], b"key", b"value"].map(Bytes::from_static);
                let command = Command::parse(&words).expect("it is a command");
                // It may have too much to do.
                let _ = self.service.submit(CLIENT, command, self.now);
                if choice >= 128 {
                    let (ticket, command) =
                        (Ticket { stream: 1, number: term }, Draft::from(&b"command"[..]));
                    let _ = self
                        .service
                        .coordinator
                        .submit_named_command(OTHER, ticket, command, self.now);
                    let _ = self.service.coordinator.submit_named_read(ticket, self.now);
                }
            }
            2 => self.pass(Duration::from_millis(u64::from(input.u8()))),
            // The cluster enables the formats that the other state machine needs.
            3 if choice >= 128 => {
                self.index = self.index.next();
                let settings = Settings { version: 1, store_bytes: 1 << 20 };
                self.service.handle_settings(self.index, settings, self.now);
            }
            3 => self.is_full = !self.is_full,
            4 => {
                let length = usize::from(input.u8());
                self.apply(Bytes::copy_from_slice(input.take(length)));
            }
            _ => {
                let length = usize::from(input.u8());
                let message = Bytes::copy_from_slice(input.take(length));
                self.service.handle_forward(node(2 + u16::from(choice >> 7)), &message, self.now);
            }
        }
    }

    fn apply(&mut self, payload: Bytes) {
        self.index = self.index.next();
        self.service.handle_applied(self.index, &payload, self.now);
    }

    /// Applies an entry that has a prefix.
    fn apply_named(&mut self, payload: &Bytes) {
        let content = payload.slice(PREFIX_BYTES..);
        if !payload.starts_with(&OTHER) {
            return self.apply(content);
        }
        self.index = self.index.next();
        self.service.handle_applied_named(self.index, &content, self.now, |_, _, _| Reply::Ok);
    }

    fn pass(&mut self, span: Duration) {
        let end = self.now + span;
        for _ in 0..100_000 {
            match self.service.poll_timeout().filter(|at| *at <= end) {
                Some(at) => self.now = self.now.max(at),
                None => {
                    self.now = end;
                    return;
                }
            }
            self.service.handle_timeout(self.now);
            self.drain();
        }
        panic!("a deadline never passes");
    }

    fn drain(&mut self) {
        while let Some(output) = self.service.poll_output(self.now) {
            match output {
                Output::Log(sessions::Output::Propose { proposal, .. }) if self.is_full => {
                    self.service.handle_propose_failed(proposal, ProposalError::LogFull, self.now);
                }
                Output::Log(sessions::Output::Propose { payload, is_first_release, .. }) => {
                    assert!(payload.len() <= limits::ENTRY_PAYLOAD_MAX_BYTES);
                    if is_first_release {
                        self.apply(payload);
                    } else {
                        self.apply_named(&payload);
                    }
                }
                Output::Log(sessions::Output::Forward { to, bytes }) => {
                    assert_ne!(to, node(1), "nobody talks to himself");
                    assert!((1..=limits::MESSAGE_MAX_BYTES).contains(&bytes.len()));
                }
                Output::Service(
                    kv::service::Output::Broadcast { bytes }
                    | kv::service::Output::Send { bytes, .. },
                ) => {
                    assert!((1..=limits::MESSAGE_MAX_BYTES).contains(&bytes.len()));
                }
                Output::Log(sessions::Output::ReadIndex { context }) => {
                    self.service.handle_read_failed(context, self.now)
                }
                Output::Service(kv::service::Output::Reply { client, .. }) => {
                    assert_eq!(client, CLIENT)
                }
                Output::Service(kv::service::Output::Call { .. })
                | Output::Service(kv::service::Output::Ready { .. })
                | Output::Service(kv::service::Output::Close { .. })
                | Output::Service(kv::service::Output::Abort { .. }) => {
                    panic!("nobody wanted that")
                }
            }
        }
        while self.service.coordinator.poll_completion().is_some() {}
        self.service.check_invariants();
    }
}

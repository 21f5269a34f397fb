//! A scheduler that leads a cluster of its own, with forged commands, snapshots, messages and JSON: what is
//! refused changes nothing, the state stays sound, and the scheduler comes to rest.
//!
//! A step is an action, a length of 8 bits, and so many bytes.

use std::collections::BTreeSet;

use base::{Duration, Instant, LogIndex};
use crypto::Digest;
use sched::spec::Specification;
use sched::state::{Capacities, Command, decode_outcome, encode_outcome};
use sched::{
    Config, Epoch, Event, NodeKey, Output, Profile, ResourceRequirement, Scheduler, status,
};

use crate::input::Input;

const STEPS_MAX: usize = 16;
const OUTPUTS_MAX: usize = 1_000;

const JSON: u8 = 0;
const COMMAND: u8 = 1;
const SNAPSHOT: u8 = 2;
const MESSAGE: u8 = 3;
const EVENT: u8 = 4;
/// The bytes change an earlier command, or the current snapshot.
const CHANGED_COMMAND: u8 = 5;
const CHANGED_SNAPSHOT: u8 = 6;
const ACTIONS: u8 = 7;

const ID: NodeKey = NodeKey(1);

/// Small, so that inputs reach them.
const CAPACITIES: Capacities = Capacities {
    nodes: 2,
    images: 2,
    containers: 2,
    groups: 2,
    replicas: 6,
    spare_replicas: 1,
    settings_bytes: 900,
};

struct Node {
    scheduler: Scheduler,
    now: Instant,
    commands: Vec<Vec<u8>>,
    programs: BTreeSet<Epoch>,
}

pub(super) fn run(bytes: &[u8]) {
    let (mut input, mut node) = (Input::new(bytes), Node::new());
    for _ in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        let (action, length) = (input.below(ACTIONS), input.u8());
        node.step(action, input.take(length.into()));
        node.settle();
        node.scheduler.check_invariants();
        let state = node.scheduler.state();
        assert_eq!(status::containers(state).count(), state.containers().len());
        node.now += Duration::from_millis(700);
    }
}

impl Node {
    /// It holds the image `app`, and runs the container `web`.
    fn new() -> Node {
        let resources = ResourceRequirement::new(1_000, 64 << 20, 8 << 20);
        let profile =
            Profile::of(ResourceRequirement { storage_bytes: 1 << 20, ..resources }).into();
        let config = Config { id: ID, boot: 1, profile, capacities: CAPACITIES };
        let (commands, programs) = Default::default();
        let scheduler = Scheduler::new(config, 1);
        let mut node = Node { scheduler, now: Instant::ORIGIN, commands, programs };
        let (name, digest) = ("app".parse().unwrap(), Digest([7; 32]));
        node.scheduler.handle_leader(Some(ID));
        node.scheduler.handle_image(digest, true, node.now);
        node.apply(Command::PutImage { name, digest, size_bytes: 8, members: 1 }.encode());
        node.settle();
        node.put(br#"{"image": "app"}"#);
        node.now += Duration::from_millis(10);
        node.settle();
        assert_eq!(node.programs.len(), 1);
        node
    }

    fn step(&mut self, action: u8, bytes: &[u8]) {
        let mut input = Input::new(bytes);
        match action {
            JSON => self.put(bytes),
            COMMAND => self.apply(bytes.to_vec()),
            SNAPSHOT => self.restore(bytes),
            MESSAGE => self.scheduler.handle_message(
                NodeKey(input.below(3).into()),
                input.rest(),
                self.now,
            ),
            EVENT => {
                use Event::{Drained, Exited, Healthy, Started, Trapped, Unhealthy};
                let events = [Started, Healthy, Unhealthy, Drained, Exited(0), Exited(1), Trapped];
                let (epoch, event) = (input.below(8).into(), events[usize::from(input.below(7))]);
                self.scheduler.handle_event(Epoch(epoch), event, self.now);
            }
            CHANGED_COMMAND => {
                let earlier = self.commands[usize::from(input.u8()) % self.commands.len()].clone();
                self.apply(input.flip_bits(earlier));
            }
            CHANGED_SNAPSHOT.. => self.restore(&input.flip_bits(self.scheduler.state().save())),
        }
    }

    fn put(&mut self, json: &[u8]) {
        match Specification::parse(json) {
            Ok(specification) => {
                let written = specification.to_json().to_string();
                assert_eq!(Specification::parse(written.as_bytes()).as_ref(), Ok(&specification));
                self.apply(
                    Command::PutContainer { name: "web".parse().unwrap(), specification }.encode(),
                );
            }
            Err(error) => assert!(!error.problem.is_empty(), "an error names its problem"),
        }
    }

    fn apply(&mut self, command: Vec<u8>) {
        let before = self.scheduler.state().clone();
        let index = LogIndex(before.index().0.saturating_add(1));
        let outcome = self.scheduler.apply(&command, index, self.now.as_millis());
        assert!(
            outcome.is_ok() || *self.scheduler.state() == before,
            "what is refused changes nothing"
        );
        assert_eq!(decode_outcome(&encode_outcome(&outcome)), Ok(outcome));
        if let Ok(decoded) = Command::decode(&command) {
            assert_eq!(decoded.encode(), command, "what is read is written back");
            self.commands.push(command);
        }
    }

    fn restore(&mut self, bytes: &[u8]) {
        let before = self.scheduler.state().save();
        let expected = if self.scheduler.restore(bytes).is_ok() { bytes } else { &before };
        assert!(bytes.is_empty() || self.scheduler.state().save() == expected);
    }

    fn settle(&mut self) {
        self.scheduler.handle_timeout(self.now);
        for _ in 0..OUTPUTS_MAX {
            let Some(output) = self.scheduler.poll_output(self.now) else { return };
            match output {
                Output::Propose { ticket, command } => {
                    self.apply(command);
                    self.scheduler.handle_outcome(ticket, true, self.now);
                }
                Output::Read { ticket } => self.scheduler.handle_outcome(ticket, true, self.now),
                Output::Start { epoch, .. } => {
                    assert!(self.programs.insert(epoch), "a program is started once");
                    self.scheduler.handle_event(epoch, Event::Started, self.now);
                }
                Output::Stop { epoch, .. } => assert!(self.programs.remove(&epoch)),
                Output::FetchImage { digest, .. } => {
                    self.scheduler.handle_image(digest, false, self.now)
                }
                _ => {}
            }
        }
        panic!("the scheduler does not come to rest");
    }
}

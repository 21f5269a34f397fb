//! Commands and snapshots of the mesh's registry: what is refused changes nothing, what is accepted can be
//! saved and restored, and the data plane can follow it.
//!
//! A step is an action, a length of 16 bits, and so many bytes.

use base::{Duration, Instant};
use mesh::config::Manifest;
use mesh::registry::{Command, Prune, Registry, decode_result, encode_result};

use crate::input::Input;
use crate::mesh_node::{MeshNode, node_id};

const STEPS_MAX: usize = 32;

const COMMAND: u8 = 0;
const SNAPSHOT: u8 = 1;
/// The bytes are JSON. Those of the next two actions change its command, or the current snapshot.
const MANIFEST: u8 = 2;
const CHANGED_COMMAND: u8 = 3;
const CHANGED_SNAPSHOT: u8 = 4;
const ACTIONS: u8 = 5;

pub(super) fn run(bytes: &[u8]) {
    let (mut input, mut node, mut now) = (Input::new(bytes), MeshNode::new(0), Instant::ORIGIN);
    node.mesh.handle_leader(Some(node_id(0)), now);
    let mut last_command = Vec::new();
    while input.next_step(STEPS_MAX) {
        let (action, length) = (input.below(ACTIONS), input.u16());
        let (bytes, before) = (input.take(length.into()), node.mesh.registry().save());
        let is_accepted = match action {
            COMMAND => apply(&mut node, bytes),
            SNAPSHOT => node.mesh.restore(bytes).is_ok(),
            MANIFEST => Manifest::parse(bytes).is_ok_and(|manifest| {
                let command =
                    Command::ApplyManifest { manifest, prune: Prune::Yes, expected_version: None };
                last_command = command.encode();
                apply(&mut node, &last_command)
            }),
            CHANGED_COMMAND => apply(&mut node, &changed(&last_command, bytes)),
            CHANGED_SNAPSHOT.. => node.mesh.restore(&changed(&before, bytes)).is_ok(),
        };
        let after = node.mesh.registry().save();
        assert!(is_accepted || after == before, "what is refused changes nothing");
        let mut copy = Registry::new();
        copy.restore(&after).expect("what is saved can be restored");
        assert!(copy.save() == after && after.len() <= copy.saved_bytes());
        now += Duration::from_millis(700);
        node.settle(now);
    }
}

fn apply(node: &mut MeshNode, command: &[u8]) -> bool {
    let result = node.mesh.apply(command);
    assert_eq!(decode_result(&encode_result(&result)).as_ref(), Ok(&result));
    result.is_ok()
}

/// Each change is a place of 16 bits, and the bits to flip there.
fn changed(original: &[u8], changes: &[u8]) -> Vec<u8> {
    let (mut bytes, mut changes) = (original.to_vec(), Input::new(changes));
    while !changes.is_empty() && !bytes.is_empty() {
        bytes[usize::from(changes.u16()) % original.len()] ^= changes.u8();
    }
    bytes
}

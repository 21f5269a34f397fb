//! What nodes say to each other of their starts, and what they note on their disks.

use node::admission::{Message, PeerProgress};

pub(super) fn run(bytes: &[u8]) {
    if let Ok(message) = Message::decode(bytes) {
        assert_eq!(message.encode(), bytes, "{message:?}");
    }
    if let Ok(notes) = PeerProgress::decode(bytes) {
        let written = notes.encode();
        assert!(written.len() <= store::NOTES_MAX_BYTES);
        assert_eq!(PeerProgress::decode(&written), Ok(notes));
    }
}

//! Fetching, over wires that lose and change messages.

use base::Duration;
use base::limits::BLOB_SERVED_MAX;

use super::*;
use crate::message::{Content, Message};

const LENGTH: usize = 100_000;

fn id(number: u16) -> NodeId {
    NodeId::new(number).unwrap()
}

/// Node 2 fetches a blob of node 1, over a wire that turns each message into any number of others.
fn fetch(size_bytes: usize, mut wire: impl FnMut(Vec<u8>) -> Vec<Vec<u8>>) -> Result<(), Error> {
    let mut nodes = [Node::new(SECTORS), Node::new(SECTORS)];
    let digest = nodes[0].put(&content(1, LENGTH)).unwrap();
    nodes[1].blobs.fetch(digest, size_bytes as u32, id(1), Instant::ORIGIN);
    while nodes[1].fetched.is_empty() {
        for (sender, receiver) in [(1, 0), (0, 1)] {
            nodes[sender].now += Duration::from_millis(100);
            let now = nodes[sender].now;
            assert!(now < Instant::from_millis(20_000), "the fetch does not end");
            nodes[sender].blobs.handle_timeout(now);
            nodes[sender].run();
            for bytes in
                std::mem::take(&mut nodes[sender].sent).into_iter().flat_map(|(_, it)| wire(it))
            {
                let _ =
                    nodes[receiver].blobs.handle_message(id(sender as u16 + 1), &bytes.into(), now);
            }
        }
    }
    let [result] = nodes[1].fetched[..] else { panic!("a fetch ends once") };
    assert_eq!(nodes[1].verified(), Vec::from_iter(result.ok().map(|()| digest)));
    assert!(result.is_ok() || nodes[1].blobs.store.free_bytes() == 62 * BLOCK_BYTES as u64);
    assert_eq!(nodes[1].blobs.poll_timeout().is_some(), result.is_ok(), "only to scrub it");
    result
}

#[test]
fn a_blob_arrives_although_messages_are_lost_and_duplicated() {
    for seed in 0..20 {
        let mut prng = Prng::new(seed);
        let wire = |message| vec![message; [0, 1, 1, 1, 2, 2, 2, 3][prng.below(8) as usize]];
        assert_eq!(fetch(LENGTH, wire), Ok(()), "seed {seed}");
    }
}

#[test]
fn nothing_is_stored_that_has_another_digest() {
    let mut damaged = 0;
    for seed in 0..100 {
        let mut prng = Prng::new(seed);
        let wire = |mut message: Vec<u8>| {
            let position = prng.below(message.len().min(60) as u64) as usize;
            match prng.below(20) {
                0 => message.truncate(position),
                1 | 2 => message[position] ^= 1 << prng.below(8),
                _ => {}
            }
            vec![message]
        };
        damaged += usize::from(fetch(LENGTH, wire) == Err(Error::Damaged));
    }
    assert!(damaged > 10, "{damaged}");
}

#[test]
fn a_fetch_says_why_it_fails() {
    assert_eq!(fetch(LENGTH, |_| Vec::new()), Err(Error::Timeout));
    assert_eq!(fetch(LENGTH + 1, |it| vec![it]), Err(Error::Damaged));
    assert_eq!(fetch(BLOCK_BYTES, |it| vec![it]), Err(Error::Damaged));
    assert_eq!(fetch(20 * LENGTH, |it| vec![it]), Err(Error::Full));
    let missing = |bytes: Vec<u8>| {
        vec![
            Message { content: Content::Missing, ..Message::decode(&bytes.into()).unwrap() }
                .encode(),
        ]
    };
    let mut is_request = false;
    let wire = |bytes| {
        is_request = !is_request;
        if is_request { vec![bytes] } else { missing(bytes) }
    };
    assert_eq!(fetch(LENGTH, wire), Err(Error::Missing));
}

#[test]
fn a_flood_of_requests_takes_bounded_memory() {
    let mut node = Node::new(SECTORS);
    let digest = node.put(b"content").unwrap();
    let request = Message { digest, index: 0, content: Content::Request }.encode().into();
    for count in [BLOB_SERVED_MAX, BLOB_SERVED_MAX + 1, 1_000] {
        (0..count).for_each(|_| node.blobs.handle_message(id(2), &request, node.now).unwrap());
        node.run();
        assert_eq!(std::mem::take(&mut node.sent).len(), BLOB_SERVED_MAX);
    }
}

#[test]
fn a_long_fetch_overlaps_its_requests_and_outlasts_many_losses() {
    const BLOCKS: usize = 480;
    let (mut source, mut target) = (Node::new(8 * SECTORS), Node::new(8 * SECTORS));
    let digest = source.put(&vec![7; BLOCKS * BLOCK_BYTES]).unwrap();
    target.blobs.fetch(digest, (BLOCKS * BLOCK_BYTES) as u32, id(1), target.now);
    for round in 1..BLOCKS / 2 {
        target.run();
        for (_, request) in target.sent.drain(..).filter(|_| round % 12 > 0) {
            source.blobs.handle_message(id(2), &request.into(), source.now).unwrap();
        }
        source.run();
        if source.sent.is_empty() {
            target.now += Duration::from_millis(500);
            target.blobs.handle_timeout(target.now);
        }
        for (_, block) in source.sent.drain(..).rev() {
            target.blobs.handle_message(id(1), &block.into(), target.now).unwrap();
        }
    }
    assert_eq!(target.fetched, [Ok(())]);
}

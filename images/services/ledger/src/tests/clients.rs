//! Clients that sign their own entries, or write at the same time.

use super::*;

/// An entry signed by its client is appended once, no matter how many nodes receive it.
#[test]
fn a_client_signs_for_itself() {
    let mut world = World::new(9);
    let keyring = world.of(1).keyring.clone();
    let key = SigningKey::take(&mut [70; 32]);
    let client = key.verifying_key().to_bytes();
    let signed = |sequence: u64, entry: &'static str| {
        let entry = Bytes::from_static(entry.as_bytes());
        let author = ledger::Author::Client(client);
        let entries = alloc::vec![entry.clone()];
        let sealed = ledger::Request { author, serial: sequence, entries }.seal(&key, &keyring);
        let signature = crypto::Signature(sealed[sealed.len() - 64..].try_into().unwrap());
        SignedEntry { entry, client, sequence, signature }
    };
    let command = |signed| Command::AppendSigned(alloc::boxed::Box::new(signed));
    // Sent to all nodes at once, every request is answered with the position.
    let questions: Vec<_> =
        (1..=4).map(|node| world.ask(node, command(signed(1, "at all of them")))).collect();
    world.run(2_000);
    for question in questions {
        let reply = world.replies.remove(&question).expect("everybody is answered");
        assert_eq!(position(&reply), 1);
    }
    let reply = world.answer(3, command(signed(9, "later")));
    assert_eq!((position(&reply), world.length(1)), (2, 2));
    // Of two entries with one sequence, only one is acknowledged.
    let rivals =
        [(2, "a"), (4, "b")].map(|(node, entry)| world.ask(node, command(signed(200, entry))));
    world.run(500);
    let is_refused = rivals.map(|it| format!("{:?}", world.replies[&it]).contains("at position 3"));
    let winner = world.answer(1, Command::Get(3));
    assert_eq!(is_refused, ["a", "b"].map(|it| winner != Reply::Bulk(it.into())));
    let refusals = [
        (
            signed(9, "other"),
            "REPEATED another entry of this client with this sequence is at position 2",
        ),
        (signed(5, "too late"), "REPEATED the sequence is 0, or 64 or more below"),
        (SignedEntry { sequence: 10, ..signed(11, "x") }, "ERR the signature"),
        (SignedEntry { client: [0; 32], ..signed(11, "x") }, "ERR the client's key"),
    ];
    world.restart_all();
    world.run(1_000);
    assert_eq!(
        world.answer(2, command(signed(9, "later"))),
        reply,
        "a retry gets the same receipt"
    );
    for (signed, refusal) in refusals {
        let Reply::Error(text) = world.answer(2, command(signed)) else { panic!("{refusal}") };
        assert!(String::from_utf8_lossy(&text).starts_with(refusal), "{text:?}");
    }
    let proof = world.proof(4, 2);
    assert_eq!((&proof["entry"], &proof["serial"]), (&"later".into(), &9.into()));
    assert_eq!(
        (&proof["gateway"], proof["client"].as_str().map(str::len)),
        (&Value::Null, Some(64))
    );
}

/// Eight clients of each node send their next entries within two milliseconds of their answers.
#[test]
fn concurrent_writers_share_blocks() {
    let mut world = World::new(1);
    let mut writers = Vec::from_iter((0..32).map(|at| world.append(1 + at % 4, "x")));
    while world.length(1) < 1_000 {
        world.run(1);
        for (at, asked) in (0..).zip(&mut writers) {
            if (world.now.as_millis() + at / 4).is_multiple_of(2)
                && world.replies.contains_key(asked)
            {
                *asked = world.append(1 + at as u16 % 4, "x");
            }
        }
    }
    let blocks = world.replica(1).ledger.applied().0;
    assert!(blocks <= 1_000 / 12, "{blocks}");
}

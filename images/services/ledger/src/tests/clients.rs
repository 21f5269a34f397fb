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
        SignedEntry { entry, client, nonce: Nonce::Sequence(sequence), signature }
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
        (SignedEntry { nonce: Nonce::Sequence(10), ..signed(11, "x") }, "ERR the signature"),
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

/// An entry of the key with this number.
fn signed_by(world: &World, number: u64, nonce: Nonce, entry: &'static str) -> Command {
    let key = SigningKey::take(&mut crypto::Digest::of(&number.to_le_bytes()).0);
    let (client, signature) = (key.verifying_key().to_bytes(), crypto::Signature([0; 64]));
    let mut signed = SignedEntry { entry: entry.into(), client, nonce, signature };
    let (author, serial) = signed.name();
    let request = ledger::Request { author, serial, entries: vec![entry.into()] };
    signed.signature.0 = *request.seal(&key, &world.of(1).keyring).last_chunk().unwrap();
    Command::AppendSigned(signed.into())
}

fn error(world: &mut World, node: u16, command: Command) -> String {
    let Reply::Error(text) = world.answer(node, command) else { panic!("it is accepted") };
    String::from_utf8_lossy(&text).into()
}

#[test]
fn nodes_warn_before_the_keys_run_out_and_further_ones_sign_with_an_expiry() {
    let mut world = World::new(2);
    let most = limits::LEDGER_CLIENTS_MAX as u64;
    for first in (0..most).step_by(8) {
        for number in first..first + 7 {
            world.ask(1, signed_by(&world, number, Nonce::Sequence(1), "x"));
        }
        world.answer(1, signed_by(&world, first + 7, Nonce::Sequence(1), "x"));
    }
    let warnings =
        world.notes.iter().filter(|it| it.starts_with("1: ") && it.contains("of at most"));
    assert_eq!((warnings.count(), world.length(1)), (4, most));
    let refused = signed_by(&world, most, Nonce::Sequence(1), "x");
    assert!(error(&mut world, 1, refused).ends_with("use an expiry instead"));
    let reply = world.answer(1, signed_by(&world, most, Nonce::Expiry(4_096), "x"));
    assert_eq!(position(&reply) as u64, most + 1);
}

/// The first one goes to all nodes at once, while one is down and messages are lost.
#[test]
fn an_entry_with_an_expiry_is_appended_once() {
    for seed in seeds(4) {
        let mut world = World::new(seed);
        world.crash(4);
        world.loss = Some(50);
        let first = signed_by(&world, 1, Nonce::Expiry(2), "first");
        let asked = [1, 2, 3].map(|node| world.ask(node, first.clone()));
        world.run(3_000);
        assert_eq!(asked.map(|it| position(&world.replies[&it])), [1; 3]);
        world.loss = None;
        let second = signed_by(&world, 1, Nonce::Expiry(2), "second");
        assert_eq!(position(&world.answer(2, second)), 2);
        world.start(4, false);
        world.run(500);
        world.restart_all();
        world.run(3_000);
        assert_eq!(position(&world.answer(4, first)), 1, "a retry succeeds after the expiry");
        let late = signed_by(&world, 1, Nonce::Expiry(2), "third");
        assert!(error(&mut world, 4, late).starts_with("REPEATED the entry has expired"));
        let early = signed_by(&world, 1, Nonce::Expiry(u64::MAX), "third");
        assert!(error(&mut world, 4, early).starts_with("ERR the expiry is too far"));
        let page = world.json(3, Command::Page { from: 2, limit: 9, wait: Duration::ZERO });
        assert_eq!((&page["entries"][0]["expiry"], &page["next"]), (&2.into(), &3.into()));
    }
}

/// A replica of an earlier release would skip the entry.
#[test]
fn one_node_cannot_enable_expiries() {
    let mut world = World::new(3);
    (2..=4).for_each(|node| world.service(node).membership.cluster.version = EXPIRY_VERSION - 1);
    let signed = signed_by(&world, 1, Nonce::Expiry(9), "x");
    assert!(error(&mut world, 2, signed.clone()).ends_with("upgrade of the cluster is finished"));
    assert!(error(&mut world, 1, signed).starts_with("TRYAGAIN no quorum has enabled"));
    world.run(500);
    assert!(world.replica(1).consenting.is_none() && world.replica(1).ledger.applied().0 == 0);
}

#[test]
fn a_node_that_takes_over_a_state_knows_the_entries_with_an_expiry() {
    let mut world = World::new(4);
    world.crash(4);
    let first = signed_by(&world, 0, Nonce::Expiry(4_096), "x");
    world.answer(1, first.clone());
    for at in 0..3 * limits::BFT_WINDOW {
        world.answer(1, Command::Append(format!("{at}").into()));
    }
    world.start(4, false);
    world.run(3_000);
    assert!(world.of(4).ledger() == world.of(1).ledger() && world.replica(4).repair.fetched > 0);
    assert_eq!(position(&world.answer(4, first)), 1);
}

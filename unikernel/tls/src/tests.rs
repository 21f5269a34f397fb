//! Handshakes, records and certificates.

use crypto::Random;
use rustls::{CipherSuite, ContentType};

use super::*;

const NOW: u64 = 1_800_000_000;
const TLS12_CHACHA: CipherSuite = CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256;
const TLS12_AES: CipherSuite = CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256;
const SUITES: [CipherSuite; 4] = [
    CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    CipherSuite::TLS13_AES_128_GCM_SHA256,
    TLS12_CHACHA,
    TLS12_AES,
];

fn key(seed: u8) -> Key {
    Key::of_secret([seed; 32])
}

fn host(name: &str) -> Name {
    Name::Host(name.into())
}

fn identity(authority: &Authority, name: Name, more: &[Certificate]) -> Identity {
    Identity::new(&[&[authority.issue(&key(9), &[name], &(NOW..=NOW + 9))], more].concat(), key(9))
}

fn client(trusted: &Authority) -> Client {
    Client { anchors: vec![trusted.certificate()], identity: None, protocols: &[] }
}

/// Passes the output on in pieces of this size, and returns the data that arrives.
fn pass(from: &mut Session, to: &mut Session, piece: usize) -> Result<Vec<u8>, Error> {
    let mut data = Vec::new();
    loop {
        while to.can_advance() {
            to.advance()?;
        }
        data.extend(to.plain());
        to.consume(to.plain().len());
        match to.receive(&from.output()[..piece.min(from.output().len())]) {
            0 => return Ok(data),
            count => from.sent(count),
        }
    }
}

fn connect(
    client: &Client,
    server: &Server,
    (host, uri): (&str, Option<&str>),
    now: u64,
) -> Result<[Session; 2], Error> {
    let expected = Expected { host: host.into(), uri: uri.map(String::from) };
    shake_hands(client.connect(expected, now, Random::predictable(1))?, server)
}

fn shake_hands(mut client: Session, server: &Server) -> Result<[Session; 2], Error> {
    let mut server = server.accept(Random::predictable(2));
    for _ in 0..3 {
        pass(&mut server, &mut client, 7)?;
        pass(&mut client, &mut server, 7)?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok([client, server])
}

/// A connection of a client that offers only this suite.
fn pair(suite: CipherSuite) -> [Session; 2] {
    let authority = Authority::new(key(1));
    let server = Server::new(identity(&authority, host("a"), &[]), vec![], &[], &[]);
    let mut provider = provider::provider();
    provider.cipher_suites.retain(|it| it.suite() == suite);
    let expected = Expected { host: "a".into(), uri: None };
    let client =
        client(&authority).connect_with(provider, expected, Some(NOW), Random::predictable(1));
    shake_hands(client.unwrap(), &server).unwrap()
}

#[test]
fn the_steps_of_a_handshake_run_on_another_thread() {
    let authority = Authority::new(key(1));
    let server = Server::new(identity(&authority, host("a"), &[]), vec![], &[], &[]);
    let expected = Expected { host: "a".into(), uri: None };
    let client = client(&authority).connect(expected, NOW, Random::predictable(1)).unwrap();
    let mut sessions = [client, server.accept(Random::predictable(2))];
    for _ in 0..100 {
        let [own, peer] = &mut sessions;
        if let Some(mut step) = own.lend() {
            assert!(own.is_handshaking() && own.memory_bytes() > 2_048 && own.lend().is_none());
            assert_eq!(own.receive(b"more"), 0);
            std::thread::scope(|scope| _ = scope.spawn(|| step.run()));
            own.take_back(step).unwrap();
        }
        // Output that has not left stays before that of the next step.
        own.sent(peer.receive(&own.output()[..own.output().len().min(50)]));
        sessions.reverse();
    }
    assert!(sessions.iter_mut().all(|it| !it.is_handshaking() && it.lend().is_none()));
    exchange_data(sessions);
}

#[test]
fn data_of_any_size_arrives_across_changes_of_keys() {
    SUITES.map(pair).into_iter().for_each(exchange_data);
}

fn exchange_data([mut client, mut server]: [Session; 2]) {
    let idle = server.memory_bytes();
    for (length, piece) in [(1, 1), (16_384, 999), (16_385, 99_999), (300_000, 5_000)] {
        let data = Vec::from_iter((0..length).map(|it| it as u8));
        let mut sent = 0;
        while sent < length {
            sent += client.send(&data[sent..]);
        }
        assert_eq!(pass(&mut client, &mut server, piece).unwrap(), data);
        assert!(server.memory_bytes() == idle && idle < 1_500, "{idle}");
    }
    server.send(b"last");
    server.close();
    assert_eq!(
        (server.send(b"more"), pass(&mut server, &mut client, 99).unwrap()),
        (0, b"last".into())
    );
    assert!(client.has_peer_closed() && !server.has_peer_closed());
}

#[test]
fn a_record_that_was_changed_or_repeated_ends_the_connection() {
    for (suite, length) in SUITES.into_iter().zip([26, 26, 25, 33]) {
        for at in [0, 1, 2, 5, 9, length - 1, length] {
            let [mut client, mut server] = pair(suite);
            client.send(b"data");
            assert!(client.output().len() == length && length <= 4 + RECORD_OVERHEAD_BYTES);
            let mut records = client.output().repeat(2);
            records[at] ^= u8::from(at < length);
            server.receive(&records);
            assert!(server.advance().is_err() && server.send(b"reply") == 0, "{suite:?} {at}");
            assert_eq!(server.plain().is_empty(), at < length);
        }
        let endless = [[23, 3, 3, 255, 255].as_slice(), &[0; 70_000]].concat();
        for record in [&endless[..], &[23, 3, 3, 0, 0], &[23, 3, 3, 0, 1, 0]] {
            let [_, mut server] = pair(suite);
            server.receive(record);
            assert!(server.can_advance() && server.advance().is_err());
        }
    }
}

#[test]
fn tls_12_takes_no_second_handshake_and_no_new_key() {
    for message in [&[1, 0, 0, 0][..], &[24, 0, 0, 1, 1]] {
        let [mut client, mut server] = pair(TLS12_AES);
        let (sending, output) = client.sending();
        sending.seal(ContentType::Handshake, message, output);
        assert!(pass(&mut client, &mut server, 99).is_err());
    }
}

#[test]
fn tls_12_closes_before_a_key_of_aes_has_protected_too_much() {
    for (suite, arrived) in [(TLS12_AES, "ab"), (TLS12_CHACHA, "abc")] {
        let [mut client, mut server] = pair(suite);
        server.sending().0.leave_blocks(4);
        let sent = server.send(b"a") + server.send(b"b") + server.send(b"c");
        assert_eq!(pass(&mut server, &mut client, 99).unwrap(), arrived.as_bytes());
        assert_eq!((sent, client.has_peer_closed()), (arrived.len(), suite == TLS12_AES));
    }
}

#[test]
fn a_client_checks_issuer_name_and_date() {
    let [old, new, other] = [1, 2, 3].map(|seed| Authority::new(key(seed)));
    let hosts = vec![
        ("*.b.example".into(), identity(&other, host("*.b.example"), &[])),
        ("c".into(), identity(&old, Name::Uri("spiffe://x/service/c".into()), &[])),
    ];
    let server = Server::new(identity(&new, host("a"), &[old.endorse(&new)]), hosts, &[], &[]);
    for (trusted, wanted, now, is_good) in [
        (&old, ("a", None), NOW, true),
        (&new, ("a", None), NOW + 9, true),
        (&new, ("a", None), NOW + 10, false),
        (&new, ("a", None), NOW - 1, false),
        (&new, ("z", None), NOW, false),
        (&other, ("a", None), NOW, false),
        (&other, ("x.b.example", None), NOW, true),
        (&other, ("b.example", None), NOW, false),
        (&old, ("c", Some("spiffe://x/service/c")), NOW, true),
        (&old, ("c", Some("spiffe://x/service/d")), NOW, false),
    ] {
        let result = connect(&client(trusted), &server, wanted, now);
        let blames_date = result.as_ref().is_err_and(|it| it.to_string().contains("the dates"));
        assert_eq!(blames_date, !is_good && now != NOW);
        assert_eq!(
            result.map(drop).map_err(|it| it.is_distrust()),
            is_good.then_some(()).ok_or(true),
            "{wanted:?}"
        );
    }
}

#[test]
fn a_client_shows_nothing_to_a_server_whose_certificate_is_forged() {
    let authority = Authority::new(key(1));
    let mut forged = authority.issue(&key(9), &[host("a")], &(NOW..=NOW));
    *forged.0.last_mut().unwrap() ^= 1;
    let mut server = Server::new(Identity::new(&[forged], key(9)), vec![], &[], &[])
        .accept(Random::predictable(2));
    let client =
        Client { identity: Some(identity(&authority, host("b"), &[])), ..client(&authority) };
    let expected = Expected { host: "a".into(), uri: None };
    let mut client = client.connect(expected, NOW, Random::predictable(1)).unwrap();
    client.advance().unwrap();
    pass(&mut client, &mut server, 9_999).unwrap();
    client.receive(server.output());
    client.advance().unwrap();
    assert!(client.is_handshaking() && client.send(b"secret") == 0);
    assert!(client.advance().unwrap_err().is_distrust());
    assert!(client.output().is_empty() && client.send(b"secret") == 0);
}

#[test]
fn data_waits_while_the_certificate_of_a_client_is_checked() {
    let [root, issuer] = [1, 2].map(|seed| Authority::new(key(seed)));
    let own = identity(&issuer, host("b"), &[root.endorse(&issuer)]);
    let mut server = Server::new(identity(&root, host("a"), &[]), vec![], &[], &[])
        .accept(Random::predictable(2));
    server.trust(vec![[root.certificate()].into()], NOW);
    let client = Client { identity: Some(own), ..client(&root) };
    let expected = Expected { host: "a".into(), uri: None };
    let mut client = client.connect(expected, NOW, Random::predictable(1)).unwrap();
    client.advance().unwrap();
    pass(&mut client, &mut server, 9_999).unwrap();
    pass(&mut server, &mut client, 9_999).unwrap();
    let sent: usize = (0..3).map(|_| client.send(&[7; 16_384])).sum();
    for _ in 0..3 {
        assert!(server.is_handshaking() && server.plain().is_empty());
        let count = server.receive(client.output());
        client.sent(count);
        server.advance().unwrap();
        assert!(!server.was_slow());
    }
    let authority = server.voucher().cloned().unwrap().unwrap().authority;
    assert_eq!(authority, root.certificate().fingerprint());
    assert_eq!(pass(&mut client, &mut server, 99_999).unwrap().len(), sent);
}

#[test]
fn a_key_of_p384_is_stored_and_issues() {
    let long = Key::from_bytes(&[1; 48]).unwrap();
    for key in [&long, &key(1)] {
        let copies = [Key::from_bytes(&key.to_bytes()), Key::parse(key.to_pem().as_bytes()).ok()];
        assert!(copies.iter().all(|it| Certificate::of_user(key).has_key(it.as_ref().unwrap())));
    }
    assert!(
        [&[0; 48][..], &[0xff; 48], &[1; 47], &[]].iter().all(|it| Key::from_bytes(it).is_none())
    );
    let authority = Authority::new(long);
    let server = Server::new(identity(&authority, host("a"), &[]), vec![], &[], &[]);
    let [client, server] = connect(&client(&authority), &server, ("a", None), NOW).unwrap();
    assert!(client.was_slow() && !server.was_slow());
}

#[test]
fn a_client_must_have_the_key_of_its_certificate() {
    let authority = Authority::new(key(1));
    let certificate = Certificate::of_user(&key(4));
    let server = Server::new(identity(&authority, host("a"), &[]), vec![], &[], &[]);
    let show = |identity| {
        let client = Client { identity, ..client(&authority) };
        connect(&client, &server, ("a", None), NOW).map(|[_, server]| server)
    };
    let with_key = |seed| show(Some(Identity::new(core::slice::from_ref(&certificate), key(seed))));
    assert_eq!(with_key(4).unwrap().fingerprint(), Some(certificate.fingerprint()));
    assert!(with_key(5).is_err() && show(None).unwrap().fingerprint().is_none());
    let issued = show(Some(identity(&authority, host("b"), &[]))).unwrap().take_peer();
    let trusts = |chain: &[Certificate], now| {
        Certificate::is_trusted(chain, &[authority.certificate()], now)
    };
    assert!(trusts(&issued, NOW) && !trusts(&issued, NOW + 10) && !trusts(&[certificate], NOW));
}

#[test]
fn files_are_read_as_they_are_written() {
    let authority = Authority::new(key(1));
    let names = [host("a.example"), Name::Uri("spiffe://x/y".into())];
    let first = authority.issue(&key(2), &names, &(0..=4_102_444_800));
    let file = format!(
        "a comment\n{}{}{}",
        first.to_pem(),
        key(2).to_pem(),
        authority.certificate().to_pem()
    );
    let file = file.replace('\n', "\r\n");
    assert_eq!(
        Certificate::parse_all(file.as_bytes()).unwrap(),
        [first.clone(), authority.certificate()]
    );
    assert!(first.has_key(&Key::parse(file.as_bytes()).unwrap()) && !first.has_key(&key(1)));
    assert_eq!((first.names(), first.validity()), (names.into(), Some(0..=4_102_444_800)));
    assert_eq!(Certificate::parse_all(key(2).to_pem().as_bytes()), Err(Invalid::Certificate));
    assert!(Key::parse(first.to_pem().as_bytes()).is_err());
}

#[test]
fn the_same_keys_always_get_the_same_certificates() {
    let authority = Authority::new(key(1));
    let names = [host("a"), Name::Uri("spiffe://x/y".into()), Name::Address([10, 0, 0, 1].into())];
    let certificates = [
        authority.certificate(),
        authority.endorse(&Authority::new(key(2))),
        authority.issue(&key(3), &names, &(NOW..=4_102_444_800)),
        Certificate::of_user(&key(4)),
    ];
    assert_eq!(
        certificates.map(|certificate| certificate.fingerprint().to_string()),
        [
            "614f41c8a13330baee329be60e50db4031e0ae236775721a2b8e0ff86f4c6bcd",
            "399cbb72cc6eadeb404c73631b98b75df222b4a41e175beb196f373cece029d3",
            "562f5033f9a35aa71860d40caea74914d96a2149e904ec6425af88a2e1b374b0",
            "4e1d145df943f3e4c195abdac3caa43127f41054047a125660bd159621f10ad2",
        ]
    );
}

#[test]
fn files_from_windows_are_read_whole() {
    let chain = [1, 2].map(|seed| Authority::new(key(seed)).certificate());
    let files = [chain[0].to_pem(), chain[1].to_pem(), key(1).to_pem()];
    let joined = files.map(|it| format!("\u{feff}{it}").replace('\n', "\r\n")).concat();
    let utf16 = Vec::from_iter(joined.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in [joined.as_bytes(), &utf16] {
        assert_eq!(Certificate::parse_all(bytes).unwrap(), chain);
        assert!(chain[0].has_key(&Key::parse(bytes).unwrap()));
    }
}

#[test]
fn a_deferred_certificate_is_signed_once_in_a_step_of_the_first_handshake() {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
    static SIGNED: AtomicUsize = AtomicUsize::new(0);
    let sign = || {
        SIGNED.fetch_add(1, Relaxed);
        vec![Authority::new(key(1)).issue(&key(9), &[host("a")], &(NOW..=NOW))]
    };
    let server = Server::new(Identity::deferred(sign, key(9)), vec![], &[], &[]);
    let client = client(&Authority::new(key(1)));
    let expected = Expected { host: "a".into(), uri: None };
    let mut hello = client.connect(expected, NOW, Random::predictable(1)).unwrap();
    hello.advance().unwrap();
    let mut session = server.accept(Random::predictable(2));
    let mut rest = hello.output();
    while let count @ 1.. = session.receive(rest) {
        rest = &rest[count..];
    }
    assert_eq!((rest.len(), SIGNED.load(Relaxed)), (0, 0));
    session.advance().unwrap();
    assert_eq!((SIGNED.load(Relaxed), session.was_slow()), (1, true));
    connect(&client, &server, ("a", None), NOW).unwrap();
    assert_eq!(SIGNED.load(Relaxed), 1);
}

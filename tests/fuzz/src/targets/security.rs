//! What a node reads from clients that it does not know yet, and the state that keeps them out.

use std::io::Cursor;
use std::sync::LazyLock;

use acl::Rule;
use backup::{MasterKey, PublicKey};
use base::codec::Codec;
use crypto::{LinkKey, Random};
use security::{Action, Change, State};
use tls::{Authority, Certificate, Client, Expected, Identity, Key, Name, Server};

use crate::input::Input;

const HOST: &str = "node.test";
const MESSAGE: &[u8] = b"a message";

static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| Authority::new(Key::of_secret([1; 32])));
static OWN: LazyLock<(Certificate, Key)> = LazyLock::new(|| {
    let key = Key::of_secret([2; 32]);
    (AUTHORITY.issue(&key, &[Name::Host(HOST.into())], &(0..=100)), key)
});

/// Somebody between a client and a server changes, cuts and replaces what they send.
pub(super) fn handshake(bytes: &[u8]) {
    let (mut input, identity) =
        (Input::new(bytes), Identity::new(std::slice::from_ref(&OWN.0), OWN.1.clone()));
    let server = Server::new(identity.clone(), Vec::new(), &["h2"], &[]);
    let client = Client {
        anchors: vec![AUTHORITY.certificate()],
        identity: Some(identity),
        protocols: &["h2"],
    };
    let client =
        client.connect(Expected { host: HOST.into(), uri: None }, 50, Random::predictable(1));
    let mut sides = [client.expect("the name is valid"), server.accept(Random::predictable(2))];
    sides[0].feed(&[]).expect("a client begins");
    for turn in 0..5 {
        let from = &mut sides[turn % 2];
        from.send(MESSAGE);
        let mut flight = from.output().to_vec();
        from.sent(flight.len());
        match input.below(6) {
            0 => flight = input.flip_bits(flight),
            1 => flight.truncate(input.u16().into()),
            2 => flight = [&[tls::FIRST_BYTE, 3, 1, 0], input.rest()].concat(),
            _ => {}
        }
        let to = &mut sides[1 - turn % 2];
        if to.feed(&flight).is_err() {
            return;
        }
        assert!(
            to.plain().is_empty()
                || to.plain() == MESSAGE && to.fingerprint() == Some(OWN.0.fingerprint())
        );
        to.consume(to.plain().len());
        assert!(to.memory_bytes() < 128 << 10);
    }
}

pub(super) fn certificates(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    if let Ok(changed) = Certificate::from_bytes(&input.flip_bits(OWN.0.to_bytes())) {
        let _ = (changed.validity(), changed.names(), changed.addresses(), changed.has_key(&OWN.1));
        let _ = (changed.common_name(), changed.check_authority());
    }
    let pem = input.flip_bits((OWN.0.to_pem() + &OWN.1.to_pem()).into());
    for certificate in Certificate::parse_all(&pem).into_iter().flatten() {
        assert!(certificate.validity().is_some());
        assert_eq!(Certificate::parse_all(certificate.to_pem().as_bytes()), Ok(vec![certificate]));
    }
    let _ = Key::parse(&pem);
}

pub(super) fn changes(bytes: &[u8]) {
    const STARTS: [&str; 12] =
        ["~", "%R~", "&", ">", "+@", "-get", "+@read", "secret=", "on", "reset", "nopass", ""];
    let (mut input, mut state) = (Input::new(bytes), State::default());
    while input.next_step(12) {
        let (start, length) = (STARTS[usize::from(input.below(12))], input.below(4).into());
        let name = ["a", "b", acl::DEFAULT, acl::ADMIN][usize::from(input.below(4))].to_owned();
        let action = match (
            input.below(8),
            Rule::parse(&[start.as_bytes(), input.take(length)].concat(), &|_| true),
        ) {
            (0, _) => Action::DeleteUsers(vec![name]),
            (1, _) => Action::Lock(length % 2 == 0),
            (2, Err(_)) => Action::SetFrontDoor((length > 0).then_some(security::FrontDoor::USUAL)),
            (3, Err(_)) => Action::Acme(security::AcmeChange::AddHost(name)),
            (4, Err(_)) => {
                let (order, retry_after) = (length as u32, u64::MAX >> input.below(64));
                Action::Acme(security::AcmeChange::Failed {
                    host: name,
                    order,
                    error: start.into(),
                    retry_after,
                })
            }
            (_, Ok(rule)) => {
                assert_eq!(Rule::parse(rule.to_string().as_bytes(), &|_| true).as_ref(), Ok(&rule));
                Action::SetUser { name, rules: vec![rule] }
            }
            (_, Err(_)) => continue,
        };
        let change = Change { actor: "a".into(), action }.to_bytes();
        let change = if input.below(4) == 0 { input.flip_bits(change) } else { change };
        let before = state.clone();
        if Change::from_bytes(&change).is_ok_and(|change| state.apply(&change, 1).is_err()) {
            assert_eq!(state, before);
        }
        assert!(
            state.policy.is_locked()
                || state.additions.front_door.is_none_or(|it| !it.shares_port())
        );
    }
    assert_eq!(State::restore(&state.save()).as_ref(), Ok(&state));
    let _ = State::restore(&input.flip_bits(state.save()));
}

pub(super) fn envelope(bytes: &[u8]) {
    static KEYS: LazyLock<[MasterKey; 1]> = LazyLock::new(|| [MasterKey::new([3; 32])]);
    static FILE: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut file = Vec::new();
        backup::seal(&KEYS[0], &mut Random::predictable(1), Cursor::new(MESSAGE), &mut file)
            .expect("it is in memory");
        file
    });
    let mut input = Input::new(bytes);
    let mut file = input.flip_bits(FILE.clone());
    let at = usize::from(input.u16()).min(file.len());
    file.splice(at..at, input.rest().iter().copied());
    assert_eq!(backup::unseal(&*KEYS, &file[..], std::io::sink()).is_ok(), file == *FILE);
    let _ = MasterKey::parse(&String::from_utf8_lossy(bytes));
    let public = Input::new(bytes).flip_bits(KEYS[0].public().to_text().into());
    let _ = [bytes, &public].map(|it| PublicKey::parse(&String::from_utf8_lossy(it)));
    let owner = (base::ClusterId(1), crate::node(1));
    let _ = LinkKey::take(owner, &mut [&[1], bytes].concat());
}

//! Changes of the state, its limits, and its certificates.

use alloc::sync::Arc;

use acl::Rule;
use base::NodeId;
use crypto::{Digest, Random, SealingKey};
use tls::{Certificate, Key, Name};

use super::*;

fn key() -> SealingKey {
    SealingKey::new([1; 32])
}

fn apply(state: &mut State, action: Action) -> Result<usize, Refused> {
    let result = state.apply(&Change { actor: "admin".into(), action }, 7);
    assert_eq!(State::restore(&state.save()).as_ref(), Ok(&*state));
    result
}

fn rotation(salt: &[u8], key: Option<&SealingKey>) -> Action {
    let origin = Origin { salt: Digest::of(salt), key: key.map(SealingKey::name) };
    Action::Rotate { origin, domain: Digest::of(b"") }
}

fn rules(words: &str) -> Vec<Rule> {
    words.split(' ').map(|it| Rule::parse(it.as_bytes(), &|_| true).unwrap()).collect()
}

#[test]
fn each_change_extends_the_chain_once() {
    let mut state = State::default();
    let nodes = |all: &[u16]| all.iter().flat_map(|it| NodeId::new(*it)).collect();
    for action in [
        Action::AddUser { name: "shop".into(), rules: rules("on >hunter2 ~shop:*") },
        Action::LockAtFirst,
        Action::Lock(false),
        Action::Members(Members { voters: nodes(&[1, 3]), retired: nodes(&[2]) }),
        Action::DeleteUsers(vec!["shop".into(), "none".into()]),
    ] {
        assert_eq!([apply(&mut state, action.clone()), apply(&mut state, action)], [Ok(1), Ok(0)]);
    }
    for late in [
        Action::LockAtFirst,
        Action::Members(Members { voters: nodes(&[1, 2, 3]), retired: vec![] }),
        Action::Anchored(Anchor { number: 6, position: 1 }),
    ] {
        assert_eq!(apply(&mut state, late), Ok(0));
    }
    assert_eq!(
        apply(&mut state, Action::AddUser { name: "admin".into(), rules: rules("off") }),
        Err(Refused::Exists)
    );
    assert!(
        apply(&mut state, Action::DeleteUsers(vec!["admin".into(), "default".into()])).is_err()
    );
    assert!(
        state.policy.named("admin").is_some_and(|it| it.is_enabled)
            && state.trail.anchor == Anchor::default()
    );
    let texts = Vec::from_iter(state.trail.records.iter().map(|it| &it.text[..]));
    assert_eq!(
        texts,
        [
            "set user shop: on >... ~shop:*",
            "lock",
            "unlock",
            "members 1 3, removed 2",
            "delete user shop none"
        ]
    );
    let second = format!("{} 2 7 admin lock", state.trail.records[0].hash);
    assert_eq!(state.trail.records[1].hash, Digest::of(second.as_bytes()));
}

#[test]
fn the_fullest_state_fits_a_snapshot() {
    let mut state = State::default();
    let secret = |name: &str, bytes| {
        Action::PutSecret(Secret::seal(name, &vec![b's'; bytes], &key(), [0; 32]))
    };
    assert_eq!(apply(&mut state, secret("a", SECRET_MAX_BYTES + 1)), Err(Refused::TooLarge));
    assert!(matches!(apply(&mut state, secret("../a", 1)), Err(Refused::Invalid(_))));
    for number in 0..300 {
        let name = format!("n{number}");
        let own = Key::of_secret([2; 32]);
        let chain = vec![Certificate(vec![0; 4_000])];
        for action in [
            secret(&name, SECRET_MAX_BYTES),
            Action::PutCertificate(OwnCertificate::seal(&name, chain, &own, &key(), [0; 32])),
            Action::SetUser { name: name.clone(), rules: rules(&format!("~{}", "é".repeat(500))) },
            Action::SetUser {
                name: "a".into(),
                rules: rules(&format!("reset ~{number}{}", "k".repeat(300))),
            },
        ] {
            let _ = state.apply(&Change { actor: "a".repeat(64), action }, 7);
        }
    }
    assert_eq!((state.secrets.len(), state.trail.records.len()), (7, RECORDS_KEPT));
    assert_eq!(
        apply(&mut state, secret("more", SECRET_MAX_BYTES)),
        Err(Refused::Full(SECRETS_MAX_BYTES))
    );
    let saved = state.save();
    assert!(
        saved.len() < base::limits::SERVICE_STATE_MAX_BYTES
            && !saved.windows(8).any(|it| it == b"ssssssss")
    );
    assert_eq!(state.secret("n0").unwrap().open(&key()).unwrap().len(), SECRET_MAX_BYTES);
}

#[test]
fn clients_of_either_authority_are_served_during_a_rotation() {
    let mut state = State::default();
    let mut issuer = Issuer::new(key(), Random::predictable(1));
    let mut step = |action| {
        apply(&mut state, action).unwrap();
        issuer.set_state(&Arc::new(state.clone()));
        let chain = issuer
            .draft(Key::of_secret([2; 32]), vec![Name::Host("a".into())], 0..=u64::MAX)
            .sign();
        (chain, issuer.anchors().to_vec())
    };
    let steps = [Action::Retire, rotation(b"1", None), rotation(b"2", None), Action::Retire];
    let [before, during, again, after] = steps.map(&mut step);
    assert_eq!(during, again);
    let trusts = |anchors: &[Certificate]| {
        [&before, &during, &after]
            .map(|(chain, _)| Certificate::is_trusted(chain, anchors, 1_800_000_000))
    };
    assert_eq!(
        [&before.1, &during.1, &after.1].map(|it| trusts(it)),
        [[true, true, false], [true; 3], [false, true, true]]
    );
}

#[test]
fn the_old_master_key_is_needed_until_all_is_sealed_again() {
    let old = key();
    let new = SealingKey::new([2; 32]);
    let mut state = State::default();
    let both = new.clone().after(Some(old.clone()));
    let random = &mut Random::predictable(1);
    let secret =
        |name: &str, value, key| Action::PutSecret(Secret::seal(name, value, key, [0; 32]));
    for number in 0..20 {
        apply(&mut state, secret(&format!("n{number}"), b"old", &old)).unwrap();
    }
    let chain = vec![Certificate(vec![0; 9])];
    let own = Key::of_secret([2; 32]);
    apply(
        &mut state,
        Action::PutCertificate(OwnCertificate::seal("a", chain, &own, &old, [0; 32])),
    )
    .unwrap();
    assert!(state.can_change(&old, &both) && !state.can_change(&both, &new));
    assert_eq!(state.authorities.anchors(&both), state.authorities.anchors(&old));

    apply(&mut state, rotation(b"1", Some(&new))).unwrap();
    apply(&mut state, Action::Retire).unwrap();
    let late = state.reseal(&both, random);
    let revision = state.revision();
    apply(&mut state, secret("n0", b"new", &new)).unwrap();
    apply(&mut state, Action::Reseal(late)).unwrap();
    for left in [13, 5] {
        assert_eq!((state.stale_count(&both), state.can_change(&both, &new)), (left, false));
        let batch = state.reseal(&both, random);
        apply(&mut state, Action::Reseal(batch)).unwrap();
    }
    assert!(state.can_change(&both, &new) && !state.can_change(&both, &old));
    assert_eq!(
        ["n0", "n19"].map(|it| state.secret(it).unwrap().open(&new).unwrap()),
        [b"new", b"old"]
    );
    assert!(state.certificates[0].open(&new).is_some() && state.revision() == revision + 1);
    assert!(state.secrets.iter().all(|it| it.open(&old).is_none()));
}

#[test]
fn a_key_of_p384_waits_for_all_members() {
    for (bytes, needs) in [(32, None), (48, Some("P-384 keys"))] {
        let own = Key::from_bytes(&vec![2; bytes]).unwrap();
        let sealed =
            OwnCertificate::seal("a", vec![Certificate::of_user(&own)], &own, &key(), [0; 32]);
        assert!(sealed.open(&key()).is_some());
        let action = Action::PutCertificate(sealed);
        assert_eq!([10, CERTIFICATES_VERSION].map(|it| action.unsupported(it)), [needs, None]);
    }
}

#[test]
fn addresses_count_only_for_a_certificate_that_was_set_for_them() {
    let (own, address) = (Key::of_secret([2; 32]), [10, 0, 0, 1].into());
    let chain =
        vec![tls::Authority::new(own.clone()).issue(&own, &[Name::Address(address)], &(0..=9))];
    let sealed = OwnCertificate::seal("a", chain, &own, &key(), [0; 32]);
    let (mut state, mut issuer) = (State::default(), Issuer::new(key(), Random::predictable(1)));
    for (action, is_shown) in [
        (Action::PutCertificate(sealed.clone()), false),
        (Action::PutCertificateForAddresses(sealed.clone()), true),
        (Action::PutCertificate(sealed.clone()), false),
        (Action::PutCertificateForAddresses(sealed), true),
        (Action::DeleteCertificate("a".into()), false),
    ] {
        assert_eq!(action.unsupported(10).is_some(), is_shown);
        assert_eq!([apply(&mut state, action.clone()), apply(&mut state, action)], [Ok(1), Ok(0)]);
        issuer.set_state(&Arc::new(state.clone()));
        assert_eq!(issuer.owned_for(&[[10, 0, 0, 2].into(), address]).is_some(), is_shown);
        assert!(issuer.owned_for(&[[10, 0, 0, 2].into()]).is_none());
        assert_eq!(state.save()[0], if is_shown { 2 } else { 1 }, "release 0.3.0 reads format 1");
    }
}

#[test]
fn host_names_are_few_and_need_the_new_version() {
    let mut state = State::default();
    let add = |number: u8| Action::AddHostName(format!("n{number}.test"));
    assert!((0..32).all(|it| apply(&mut state, add(it)) == Ok(1)));
    assert_eq!(apply(&mut state, add(0)), Ok(0));
    assert!(apply(&mut state, add(32)).is_err() && state.additions.host_names.len() == 32);
    let delete = Action::DeleteHostName("n7.test".into());
    assert!(add(0).unsupported(10).is_some() && delete.unsupported(10).is_some());
    assert_eq!([apply(&mut state, delete.clone()), apply(&mut state, delete)], [Ok(1), Ok(0)]);
}

#[test]
fn additions_share_the_room_of_the_certificates() {
    let (mut state, own) = (State::default(), Key::of_secret([2; 32]));
    let chain = vec![Certificate(vec![0; CERTIFICATES_MAX_BYTES - 200])];
    let large = Action::PutCertificate(OwnCertificate::seal("a", chain, &own, &key(), [0; 32]));
    let (name, full) =
        (Action::AddHostName("n".repeat(200)), Err(Refused::Full(CERTIFICATES_MAX_BYTES)));
    assert_eq!([apply(&mut state, large.clone()), apply(&mut state, name.clone())], [Ok(1), full]);
    let mut state = State::default();
    assert_eq!([apply(&mut state, name), apply(&mut state, large)], [Ok(1), full]);
}

#[test]
fn an_authority_that_is_dropped_revokes_the_requests_of_its_users() {
    let mut state = State::default();
    apply(&mut state, Action::SetUser { name: "shop".into(), rules: rules("on") }).unwrap();
    assert!(["admin", "default", "bank"].iter().all(|it| state.policy.login_of_name(it).is_none()));
    let put = |all: &[u8]| {
        let certificates = all.iter().map(|it| Certificate(vec![*it])).collect();
        Action::PutClientAuthority(OutsideAuthority { name: "a".into(), certificates })
    };
    for (action, is_honoured) in [
        (put(&[1]), true),
        (put(&[2, 1]), true),
        (put(&[2]), false),
        (Action::DeleteClientAuthority("a".into()), false),
    ] {
        let logins = [state.policy.login_of_name("shop").unwrap(), acl::Login::OWNER];
        let grants = logins.map(|it| state.policy.caller(it).unwrap().grant);
        assert!(action.unsupported(10).is_some());
        assert_eq!([apply(&mut state, action.clone()), apply(&mut state, action)], [Ok(1), Ok(0)]);
        assert_eq!(grants.map(|it| state.policy.honours(it)), [is_honoured, true]);
    }
}

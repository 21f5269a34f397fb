//! Messages survive a round trip, and anything that can be decoded is encoded to the same bytes.

use crypto::Digest;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::record::Record;

fn number() -> impl Strategy<Value = u64> {
    prop_oneof![0..1000u64, 0..=limits::BFT_NUMBER_MAX]
}

fn digest() -> impl Strategy<Value = Digest> {
    any::<[u8; 32]>().prop_map(Digest)
}

fn batch() -> impl Strategy<Value = Batch> {
    vec(vec(any::<u8>(), 0..40).prop_map(Bytes::from), 0..5).prop_map(Batch::new)
}

prop_compose! {
    /// A vote has one of each of the fields that most messages consist of.
    fn vote()(
        phase in select(&[PhaseState::Prepare, PhaseState::Commit, PhaseState::Checkpoint]),
        view in number().prop_map(ViewNumber),
        sequence in number().prop_map(Sequence),
        digest in digest(),
        signature in vec(any::<u8>(), 64).prop_map(|bytes| Signature(bytes.try_into().unwrap())),
    ) -> Vote {
        Vote { phase, view, sequence, digest, signature }
    }
}

prop_compose! {
    fn proof()(vote in vote(), signers in any::<u32>().prop_map(VoterSet)) -> Arc<QuorumCertificate> {
        let Vote { phase, view, sequence, digest, signature } = vote;
        let signatures = alloc::vec![signature; signers.len()];
        Arc::new(QuorumCertificate { phase, view, sequence, digest, signers, signatures })
    }
}

fn claims() -> impl Strategy<Value = Vec<Claim>> {
    let claim = |Vote { sequence, view, digest, .. }| Claim { sequence, view, digest };
    vec(vote().prop_map(claim), 0..4)
}

prop_compose! {
    fn change()(vote in vote(), slot in 0..32usize, prepared in claims(), voted in claims()) -> ViewChange {
        let Vote { view, sequence: stable, digest: state, signature, .. } = vote;
        ViewChange { view, slot, stable, state, prepared, voted, signature }
    }
}

prop_compose! {
    fn new_view()(
        Vote { view, signature, .. } in vote(),
        changes in vec(change(), 0..4),
        stable in prop::option::of(proof()),
        proofs in vec(proof(), 0..3),
        proposals in vec(vote().prop_map(|vote| vote.signature), 0..4),
    ) -> Arc<NewView> {
        Arc::new(NewView { view, changes, stable, proofs, proposals, signature })
    }
}

prop_compose! {
    fn message()(
        (vote, batch, change, new_view) in (vote(), batch(), change(), new_view()),
        certificates in vec(proof(), 1..=limits::BFT_VOUCHED_MAX),
        bytes in vec(any::<u8>(), 1..64).prop_map(Bytes::from),
        (flag, number, kind) in any::<(bool, u64, Index)>(),
    ) -> Message {
        let Vote { view, sequence, digest, signature, .. } = vote;
        let identities: Vec<_> = certificates.iter().map(|it| it.digest).collect();
        let (proof, offset) = (certificates[0].clone(), number / 2);
        let total_bytes = offset + bytes.len() as u64 + number % 99;
        let messages = [
            Message::Request(bytes.slice(1..)),
            Message::PrePrepare { view, sequence, batch: batch.clone(), signature },
            Message::Vote(vote),
            Message::Certificate(proof.clone()),
            Message::Leaving { view, content: digest, signature },
            Message::ViewChange { change: Box::new(change), proofs: new_view.proofs.clone() },
            Message::NewView(new_view),
            Message::AskVouch { identities: identities.clone() },
            Message::Vouch { identities, signature },
            Message::Vouched { certificates, signers: proof.signers, signatures: proof.signatures.clone() },
            Message::Status { view, is_active: flag, executed: sequence },
            Message::Fetch { from: sequence },
            Message::Committed { batch: batch.clone(), certificate: proof.clone() },
            Message::FetchBatch { sequence, digest },
            Message::Batch { sequence, batch },
            Message::FetchState { sequence, offset: number },
            Message::State { sequence, total_bytes, offset, bytes },
            Message::AskPosition,
            Message::Position { view, certificate: flag.then_some(proof) },
        ];
        kind.get(&messages).clone()
    }
}

fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        (vote(), batch()).prop_map(|(Vote { view, sequence, signature, .. }, batch)| {
            Record::Accepted { view, sequence, batch, signature }
        }),
        proof().prop_map(Record::Prepared),
        proof().prop_map(Record::Committed),
        proof().prop_map(Record::Stable),
        vote().prop_map(|Vote { sequence, digest, .. }| Record::Checkpoint { sequence, digest }),
        change().prop_map(|change| Record::Left(Box::new(change))),
        new_view().prop_map(Record::Entered),
    ]
}

fn encoded(message: &Message) -> Bytes {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes.into()
}

#[test]
fn what_is_beyond_the_limits_is_refused() {
    let is_read = |message: &Message| Message::decode(&encoded(message)).is_ok();
    let most = limits::BFT_NUMBER_MAX;
    assert!(is_read(&Message::Fetch { from: Sequence(most) }));
    assert!(!is_read(&Message::Fetch { from: Sequence(most + 1) }));
    let request = |length| Bytes::from(alloc::vec![0; length]);
    assert!(is_read(&Message::Request(request(limits::BFT_REQUEST_MAX_BYTES))));
    assert!(!is_read(&Message::Request(request(limits::BFT_REQUEST_MAX_BYTES + 1))));
    let batch = |count, length| {
        let batch = Batch::new(alloc::vec![request(length); count]);
        Message::Batch { sequence: Sequence(1), batch }
    };
    assert!(is_read(&batch(limits::BFT_BATCH_MAX_REQUESTS, 1)));
    assert!(!is_read(&batch(limits::BFT_BATCH_MAX_REQUESTS + 1, 1)));
    assert!(is_read(&batch(4, limits::BFT_BATCH_MAX_BYTES / 4)));
    assert!(!is_read(&batch(5, limits::BFT_BATCH_MAX_BYTES / 5 + 1)));
    let part = |offset, total_bytes, bytes: &'static [u8]| Message::State {
        sequence: Sequence(1),
        total_bytes,
        offset,
        bytes: Bytes::from_static(bytes),
    };
    assert!(is_read(&part(2, 5, b"abc")));
    assert!(!is_read(&part(3, 5, b"abc")) && !is_read(&part(2, 5, b"")));
    assert!(!is_read(&part(u64::MAX, 5, b"abc")));
}

proptest! {
    #[test]
    fn messages_round_trip(message in message()) {
        prop_assert_eq!(Message::decode(&encoded(&message)), Ok(message));
    }

    #[test]
    fn a_shortened_or_longer_message_is_refused(message in message(), cut in any::<Index>()) {
        let bytes = encoded(&message);
        let short = bytes.slice(..cut.index(bytes.len()));
        prop_assert_eq!(Message::decode(&short), Err(DecodeError));
        let long = Bytes::from([&bytes[..], &[0]].concat());
        prop_assert_eq!(Message::decode(&long), Err(DecodeError));
    }

    #[test]
    fn arbitrary_bytes_cause_no_panic(tag in 0..20u8, bytes in vec(any::<u8>(), 0..400)) {
        let bytes = Bytes::from([&[tag], &bytes[..]].concat());
        if let Ok(message) = Message::decode(&bytes) {
            prop_assert_eq!(encoded(&message), bytes.clone());
        }
        let _ = Record::decode(&bytes);
    }

    #[test]
    fn records_are_read_back(record in record(), cut in any::<Index>()) {
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        let bytes = Bytes::from(bytes);
        prop_assert_eq!(Record::decode(&bytes), Ok(record));
        let short = bytes.slice(..cut.index(bytes.len()));
        prop_assert_eq!(Record::decode(&short), Err(DecodeError));
    }
}

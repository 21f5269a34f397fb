//! Ledgers that continue those of backups.

use std::io::Cursor;

use base::ClusterId;
use base::codec::Codec;
use crypto::SigningKey;
use ledger::{Ancestry, Archived, Predecessor};

use super::ledgers::{decisions, disk};
use super::{NEW, OLD, Opened, back_up, id, keys, secret, shape};
use crate::audit::audit_disk;
use crate::{Keys, Sparse, check_ledger_unused, install_ledger};

/// Founders whose secret keys begin at a number.
fn founders(cluster: ClusterId, first: u16) -> (Keys, Vec<SigningKey>) {
    let secrets = Vec::from_iter((first..first + 3).map(|it| SigningKey::take(&mut secret(it))));
    let members = (1..).map(id).zip(secrets.iter().map(SigningKey::verifying_key)).collect();
    (Keys { cluster, keyring: crypto::Keyring::new(cluster, 0, members).unwrap() }, secrets)
}

fn continued(backup: &mut Opened, keys: &Keys, secrets: &[SigningKey]) -> (Predecessor, Vec<u8>) {
    let mut file = Vec::new();
    (backup.continue_ledger(keys, secrets, &mut file).unwrap(), file)
}

fn empty_disk() -> Sparse {
    let mut disk = Sparse::new(shape(1, 64).disk_sectors);
    shape(1, 64).format(&mut disk, (NEW, id(1))).unwrap();
    disk
}

#[test]
fn the_new_ledger_has_the_old_head_and_says_who_vouches_for_that() {
    let (log, _, old) = decisions(36);
    let mut backup = back_up(&[disk(1, &log)], keys(OLD, 3));
    for old_secrets in 0..=3 {
        let (new, mut secrets) = founders(NEW, 11);
        secrets.extend(founders(OLD, 1).1.into_iter().take(old_secrets));
        let (predecessor, file) = continued(&mut backup, &new, &secrets);
        assert_eq!(predecessor.endorsement.is_some(), old_secrets >= 2);
        let mut disk = empty_disk();
        install_ledger(&mut disk, (NEW, id(1)), Cursor::new(&file)).unwrap();
        let audit = audit_disk(&disk, &new, Some(7), &mut |_, _| ()).unwrap();
        assert_eq!((audit.flaw, audit.chain.entries, audit.chain.head), (None, 72, old.head()));
        assert_eq!(audit.predecessors, [predecessor]);
        assert!(audit.proof.unwrap().contains("entry 7"));
    }
}

#[test]
fn an_ancestry_is_invalid_after_any_change() {
    let mut backup = back_up(&[disk(1, &decisions(2).0)], keys(OLD, 3));
    let (new, mut secrets) = founders(NEW, 11);
    secrets.extend(founders(OLD, 1).1);
    let ancestry = Ancestry(vec![continued(&mut backup, &new, &secrets).0]);
    assert!(ancestry.verify(&new.keyring) && !ancestry.verify(&founders(NEW, 21).0.keyring));
    for at in 0..ancestry.to_bytes().len() {
        let mut changed = ancestry.to_bytes();
        changed[at] ^= 1;
        assert!(!Ancestry::from_bytes(&changed).is_ok_and(|it| it.verify(&new.keyring)), "{at}");
    }
}

#[test]
fn an_interrupted_attempt_is_finished_and_another_ledger_is_not_overwritten() {
    let mut backup = back_up(&[disk(1, &decisions(5).0)], keys(OLD, 3));
    let [file, other] = [11, 21].map(|first| {
        let (new, secrets) = founders(NEW, first);
        continued(&mut backup, &new, &secrets).1
    });
    let mut records = crate::Records::open(&file[..]).unwrap();
    let part = crate::ARCHIVE_MAGIC.len() + 5 + records.read().unwrap().unwrap().1.len();
    let (mut disk, owner) = (empty_disk(), (NEW, id(1)));
    for written in [&file[..part], &file, &file] {
        check_ledger_unused(&disk, owner, &file[..]).unwrap();
        install_ledger(&mut disk, owner, Cursor::new(written)).unwrap();
        assert!(check_ledger_unused(&disk, owner, &other[..]).is_err());
    }
}

#[test]
fn it_takes_all_entries_and_the_new_keys() {
    let (log, state, _) = decisions(36);
    let gappy: Vec<Archived> = [&log[..3], &[state.unwrap()], &log[32..]].concat();
    let (new, secrets) = founders(NEW, 11);
    for (log, secrets, problem) in
        [(&gappy, &secrets[..], "entries 7 to 64"), (&log, &secrets[..1], "quorum")]
    {
        let mut backup = back_up(&[disk(1, log)], keys(OLD, 3));
        let error = backup.continue_ledger(&new, secrets, &mut Vec::new()).unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
    }
}

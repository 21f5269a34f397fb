//! Ledgers that have ended: their files, and the references from one ledger to the one before.

use std::io::{BufReader, Read};
use std::path::Path;

use backup::{Keys, Link, Records};
use base::LogIndex;

use super::chain::{Audit, Flaw};
use crate::cluster::backup::ledgers;

/// A ledger that a later one references.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Earlier {
    /// What the later one says about it.
    pub link: Link,
    /// Whether its file was found, is valid, and ends there.
    pub is_verified: bool,
}

/// Verifies the file of a ledger, and looks for the entry at the position `wanted`.
///
/// # Errors
/// If the keys are not those of a ledger. Problems in the file are part of the result.
pub fn audit_file(file: impl Read, keys: &Keys, wanted: Option<u64>) -> anyhow::Result<Audit> {
    let (mut chain, mut count) = (backup::Chain::new(keys, wanted)?, 0);
    let take_all = || -> Result<(), Flaw> {
        let unreadable = |error: anyhow::Error| Flaw::of_all(error.to_string());
        let mut records = Records::open(BufReader::new(file)).map_err(unreadable)?;
        while let Some((kind, payload)) = records.read().map_err(unreadable)? {
            chain
                .take(kind, &payload)
                .map_err(|fault| Flaw::of_record(fault, LogIndex(count + 1)))?;
            count += 1;
        }
        Ok(())
    };
    let mut audit = Audit { flaw: take_all().err(), ..Audit::default() };
    audit.note(&chain, count);
    Ok(audit)
}

/// Follows the references back from an audited ledger, as far as their files are in this folder.
///
/// # Errors
/// If a file there cannot be read.
pub fn follow(audit: &mut Audit, folder: &Path) -> anyhow::Result<()> {
    let mut files = ledgers::all(folder);
    let mut next = audit.summary.as_ref().and_then(|summary| summary.previous.clone());
    while let Some(link) = next.take() {
        let mut is_verified = false;
        // Each file is used once, so references in a circle end.
        while let Some(candidate) = files.pop() {
            let (keys, file) = candidate.open()?;
            if keys.cluster.to_string() != link.cluster {
                continue;
            }
            let Audit { flaw, summary, .. } = audit_file(file, &keys, None)?;
            let summary = summary.filter(|summary| summary.end == link);
            let problem = flaw.map(|flaw| flaw.reason).or_else(|| {
                summary.is_none().then(|| "it does not end as the next ledger says".into())
            });
            let path = candidate.entries.display();
            let flaw = problem.map(|it| Flaw::of_all(format!("the earlier ledger {path}: {it}")));
            is_verified = flaw.is_none();
            audit.flaw = audit.flaw.take().or(flaw);
            next = summary.and_then(|summary| summary.previous);
            break;
        }
        audit.earlier.push(Earlier { link, is_verified });
    }
    Ok(())
}

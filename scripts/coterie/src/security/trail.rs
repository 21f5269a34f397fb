//! `audit-trail`.

use anyhow::{Context, ensure};
use crypto::Digest;
use hostkit::text;
use serde::Deserialize;
use serde_json::json;

use super::{Outcome, Session, table};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only show the records after this one
    #[arg(long, value_name = "NUMBER")]
    after: Option<u64>,
    /// Print the result as JSON, with the hashes
    #[arg(long = "json")]
    is_json: bool,
}

#[derive(Deserialize)]
struct Record {
    number: u64,
    unix_ms: u64,
    actor: String,
    text: String,
    hash: String,
}

/// Checks that each record has the hash of its predecessor.
fn verify(records: &[Record]) -> anyhow::Result<()> {
    let mut previous =
        records.first().filter(|it| it.number == 1).map(|_| Digest::default().to_string());
    for Record { number, unix_ms, actor, text, hash } in records {
        let of = |previous| {
            Digest::of(format!("{previous} {number} {unix_ms} {actor} {text}").as_bytes())
        };
        let is_linked = previous.replace(hash.clone()).is_none_or(|it| of(it).to_string() == *hash);
        ensure!(
            is_linked,
            "record {number} of the audit trail does not follow from the one before it"
        );
    }
    Ok(())
}

pub(super) fn show(session: &Session, options: &Options) -> anyhow::Result<()> {
    let status = session.get("/v1/security")?;
    let listing = session.get("/v1/security/audit")?;
    let records = Vec::<Record>::deserialize(&listing).context("the audit trail is malformed")?;
    verify(&records)?;
    let number = &status["anchored_record"];
    let position = &status["anchor_position"];
    let mut text = "No record is anchored in the ledger yet.".to_owned();
    let mut anchored = records.iter().find(|it| *number == it.number);
    let is_pruned =
        anchored.is_some() && position.as_u64() <= session.get("/v1/ledger")?["pruned"].as_u64();
    if anchored.take_if(|_| is_pruned).is_some() {
        text = format!(
            "The anchor of the records up to {number} was NOT checked: entry {position} of the ledger is \
             pruned, and is only in its archive."
        );
    }
    if let Some(record) = anchored {
        let entry = &session.get(&format!("/v1/ledger/{position}"))?["entry"];
        ensure!(
            *entry == format!("coterie audit {number} {}", record.hash),
            "record {number} of the audit trail differs from entry {position} of the ledger"
        );
        text =
            format!("The records up to {number} are anchored in entry {position} of the ledger.");
    }
    let is_wanted = |number: u64| Some(number) > options.after;
    let row = |it: &Record| {
        let date = text::date_of_seconds(it.unix_ms / 1_000);
        json!({ "number": it.number, "date": date, "user": it.actor, "change": it.text })
    };
    let shown = records.iter().filter(|it| is_wanted(it.number)).map(row).collect();
    let wanted = Vec::from_iter(
        super::rows(&listing).iter().filter(|it| it["number"].as_u64().is_some_and(is_wanted)),
    );
    let report = json!({
        "records": wanted,
        "anchored_record": number,
        "anchor_position": position,
        "is_anchor_checked": anchored.is_some(),
    });
    let table = table(&shown, &["number", "date", "user", "change"]);
    Outcome::new(report, format!("{table}\n{text}")).print(options.is_json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_or_missing_record_is_noticed() {
        let mut hash = Digest::default();
        let mut records = Vec::from_iter((1..=3).map(|number| {
            hash = Digest::of(format!("{hash} {number} 5 admin lock").as_bytes());
            Record {
                number,
                unix_ms: 5,
                actor: "admin".into(),
                text: "lock".into(),
                hash: hash.to_string(),
            }
        }));
        assert!(verify(&records).is_ok() && verify(&records[1..]).is_ok());
        records[0].actor = "other".into();
        assert!(verify(&records).is_err());
        records[0].actor = "admin".into();
        records.remove(1);
        assert!(verify(&records).is_err());
    }
}

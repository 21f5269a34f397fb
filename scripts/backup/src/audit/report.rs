//! Prints the result of an audit as text or JSON.

use std::fmt::Write;

use base::ClusterId;
use ledger::Predecessor;
use serde_json::{Value, json};

use super::{Audit, Earlier, Flaw};

/// The result as text. The first line is the verdict.
pub fn to_text(audit: &Audit) -> String {
    let mut text = String::new();
    let chain = &audit.chain;
    let whose = match audit.owner {
        Some((node, cluster)) => format!("node {node} of cluster {cluster}: "),
        None => String::new(),
    };
    let entries =
        format!("{} in {}", counted(chain.entries, "entry", "entries"), blocks(chain.blocks));
    let verdict = match &audit.flaw {
        None => format!("{whose}valid: {entries}, {}", checkpoints(chain.checkpoints)),
        Some(flaw) => format!("{whose}INVALID: {}", sentence(flaw)),
    };
    let mut line = |line: String| writeln!(text, "{line}").expect("a string takes everything");
    line(verdict);
    if audit.flaw.is_some() && chain.records > 0 {
        line(format!("valid before that: {entries}"));
    }
    if chain.records > 0 {
        line(format!("head {}", chain.head));
    }
    for text in audit.predecessors.iter().map(continuation) {
        line(text);
    }
    for epoch in &audit.epochs {
        let nodes =
            Vec::from_iter(epoch.change.members.keys.iter().map(|(node, _)| node.to_string()));
        line(format!("after entry {} the replicas are {}", epoch.entries, nodes.join(", ")));
    }
    if audit.pruned() > 0 {
        line(format!(
            "the entries up to {} are not here: a quorum has signed their summary",
            audit.pruned()
        ));
    }
    if chain.absent > 0 {
        line(format!("{} replaced by a verified state", blocks(chain.absent)));
    }
    for Earlier { link, is_verified } in &audit.earlier {
        let entries = counted(link.entries, "entry", "entries");
        let verdict = if *is_verified { "valid" } else { "NOT VERIFIED" };
        line(format!("continues the ledger of cluster {}, {entries}: {verdict}", link.cluster));
    }
    if audit.remarks.headers_from_copies > 0 {
        let headers = counted(audit.remarks.headers_from_copies as u64, "header", "headers");
        line(format!("{headers} of the log damaged and read from the backup copy"));
    }
    if audit.remarks.torn > 0 {
        let records = counted(audit.remarks.torn, "record", "records");
        line(format!(
            "ignored {records} at the end: incomplete when the machine stopped, and never acknowledged"
        ));
    }
    text
}

/// The result as JSON. Unknown values are null.
pub fn to_json(audit: &Audit) -> Value {
    let chain = &audit.chain;
    let flaw = audit.flaw.as_ref();
    let members: Value = ledger_service::changes_proof(&audit.epochs).parse().expect("it is JSON");
    json!({
        "proven": flaw.is_none(),
        "node": audit.owner.map(|(node, _)| node.get()),
        "cluster": audit.owner.map(|(_, cluster)| cluster.to_string()),
        "records": chain.records,
        "blocks": chain.blocks,
        "entries": chain.entries,
        "checkpoints": chain.checkpoints,
        "changes": members["changes"],
        "absent": chain.absent,
        "continues": audit.predecessors.iter().map(|it| json!({
            "cluster": ClusterId(it.cluster).to_string(),
            "entries": it.entries,
            "is_endorsed": it.endorsement.is_some(),
        })).collect::<Vec<_>>(),
        "pruned": audit.pruned(),
        "head": chain.head.to_string(),
        "headers_from_copies": audit.remarks.headers_from_copies,
        "torn_records": audit.remarks.torn,
        "earlier": audit.earlier.iter().map(|Earlier { link, is_verified }| json!({
            "cluster": link.cluster,
            "entries": link.entries,
            "head": link.head,
            "verified": is_verified,
        })).collect::<Vec<_>>(),
        "fault": flaw.map(|flaw| json!({
            "block": flaw.block.map(|block| block.0),
            "record": flaw.record.map(|record| record.0),
            "reason": flaw.reason,
        })),
    })
}

fn continuation(Predecessor { cluster, entries, endorsement, .. }: &Predecessor) -> String {
    let verdict = match endorsement {
        Some(_) => "endorsed by its replicas; later entries may exist there",
        None => "NOT endorsed by its replicas; only the new keys say so",
    };
    format!(
        "goes on from the ledger of cluster {} after entry {entries}: {verdict}",
        ClusterId(*cluster)
    )
}

fn sentence(flaw: &Flaw) -> String {
    match flaw.block {
        Some(block) => format!("block {block}: {}", flaw.reason),
        None => flaw.reason.clone(),
    }
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

fn blocks(count: u64) -> String {
    counted(count, "block", "blocks")
}

fn checkpoints(count: u64) -> String {
    counted(count, "checkpoint", "checkpoints")
}

//! What a backup contains, as text and as JSON.

use backup::{LedgerSummary, Manifest};
use hostkit::text;
use serde_json::{Value, json};

/// The manifest, and the time as text.
pub(super) fn to_json(manifest: &Manifest) -> Value {
    let mut json = json!(manifest);
    json["created_at"] = text::date_of_seconds(manifest.created).into();
    json
}

/// One line for each kind of content.
pub(super) fn to_text(manifest: &Manifest) -> String {
    let Manifest { name, cluster, created, .. } = manifest;
    let mut text =
        format!("  cluster     '{name}' ({cluster}) at {}\n", text::date_of_seconds(*created));
    text += &contents(manifest);
    manifest.missing.iter().for_each(|missing| text += &format!("  missing     {missing}\n"));
    text
}

/// The lines about the data.
pub(super) fn contents(manifest: &Manifest) -> String {
    let it = &manifest.contents;
    let mut text = format!(
        "  store       {} ({} with a TTL) in {} KiB, up to entry {} of the log\n  mesh        {}, {}, {}\n  \
         containers  {}, {}\n",
        counted(it.keys, "key", "keys"),
        it.expiring_keys,
        it.memory_bytes.div_ceil(1 << 10),
        it.index,
        counted(it.services, "service", "services"),
        counted(it.instances, "instance", "instances"),
        counted(it.routes, "route table", "route tables"),
        counted(it.containers, "container", "containers"),
        counted(manifest.images.len() as u64, "image", "images"),
    );
    for LedgerSummary { end, pruned, .. } in manifest.ledgers.iter().rev() {
        let mut entries = counted(end.entries, "entry", "entries");
        entries.extend((*pruned > 0).then(|| format!(" (up to {pruned} only in an archive)")));
        text += &match end.cluster == manifest.cluster {
            true => format!("  ledger      {entries}, head {}\n", end.head),
            false => format!("  old ledger  {entries} of cluster {}\n", end.cluster),
        };
    }
    text
}

/// One indented line for each sentence.
pub(super) fn list(sentences: &[String]) -> String {
    sentences.iter().map(|sentence| format!("  - {sentence}\n")).collect()
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

//! What a backup contains, as text and as JSON.

use std::path::Path;

use backup::Manifest;
use serde_json::{Value, json};

use crate::script;

/// The manifest, and the time as text.
pub(super) fn to_json(manifest: &Manifest) -> Value {
    let mut json = json!(manifest);
    json["created_at"] = date(manifest.created).into();
    json
}

/// One line for each kind of content.
pub(super) fn to_text(manifest: &Manifest) -> String {
    let Manifest { name, cluster, created, .. } = manifest;
    let mut text = format!("  cluster     '{name}' ({cluster}) at {}\n", date(*created));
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
    for end in manifest.ledgers.iter().rev().map(|ledger| &ledger.end) {
        let entries = counted(end.entries, "entry", "entries");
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

/// A path as a word of a command line.
pub(super) fn word(path: &Path) -> String {
    script::escaped(&path.to_string_lossy())
}

/// A time in seconds since 1970, in UTC.
pub fn date(seconds: u64) -> String {
    let text = crate::cluster::serial_log::date(seconds.saturating_mul(1_000));
    format!("{}Z", text.split('.').next().unwrap_or_default())
}

fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

//! Which of the adapter's interfaces serve an import of a component.

const STORE: &str = "wasi:keyvalue/store@0.2.0-draft";
const ATOMICS: &str = "wasi:keyvalue/atomics@0.2.0-draft";
const BATCH: &str = "wasi:keyvalue/batch@0.2.0-draft";
const CONFIG: &str = "wasi:config/store@0.2.0-rc.1";
const LOGGING: &str = "wasi:logging/logging@0.1.0-draft";

/// Drafts promise no compatibility, so each version is listed. The adapter has the functions of an import
/// under the import's own name, or else under the second name.
const DRAFTS: [(&str, &str); 12] = [
    (STORE, STORE),
    (ATOMICS, ATOMICS),
    (BATCH, BATCH),
    ("wasi:keyvalue/store@0.2.0-draft2", STORE),
    ("wasi:keyvalue/atomics@0.2.0-draft2", ATOMICS),
    ("wasi:keyvalue/batch@0.2.0-draft2", BATCH),
    (CONFIG, CONFIG),
    ("wasi:config/store@0.2.0-draft", CONFIG),
    ("wasi:config/store@0.2.0-draft-2024-09-27", CONFIG),
    ("wasi:config/runtime@0.2.0-draft", CONFIG),
    (LOGGING, LOGGING),
    ("wasi:logging/logging", LOGGING),
];

/// The end of the message about an import that does not exist.
pub(crate) const AVAILABLE: &str = "only the stable functions of wasi:cli, clocks, filesystem, http, io, \
    random and sockets 0.2 exist, and the drafts of wasi:keyvalue, config and logging in \
    docs/use/interfaces.md";

/// The names under which the adapter may have the functions of an import, the best one first.
pub(crate) fn candidates(import: &str) -> Vec<&str> {
    match DRAFTS.into_iter().find(|(name, _)| *name == import) {
        Some((name, fallback)) => vec![name, fallback],
        None => stable_name(import).into_iter().collect(),
    }
}

/// The name of an interface without its version, if that is compatible with 0.2.0.
pub(crate) fn stable_name(name: &str) -> Option<&str> {
    let (interface, patch) = name.split_once("@0.2")?;
    (patch.is_empty() || patch.starts_with('.') && !patch.contains('-')).then_some(interface)
}

//! Files in TOML, YAML or JSON: an error names its line, and what is accepted can be written as YAML.

use configfile::{Document, to_yaml};
use serde_json::Value;

pub(super) fn run(mut bytes: &[u8]) {
    let document = match Document::read_from("a", &mut bytes) {
        Ok(document) => document,
        Err(error) => return assert!(error.to_string().starts_with("a:")),
    };
    let Ok(manifest) = document.parse::<mesh::config::Manifest>(&[]) else { return };
    if let Err(error) = manifest.validate() {
        return assert!(document.locate(&error.field).starts_with("a:"), "{error}");
    }
    let yaml = to_yaml(&serde_json::from_str::<Value>(&manifest.to_json()).expect("it is JSON"));
    let again = Document::read_from("b", &mut yaml.as_bytes()).expect("it is YAML");
    assert_eq!(again.parse(&[]).ok(), Some(manifest), "{yaml}");
}

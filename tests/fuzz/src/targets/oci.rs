//! What a registry sends, and references to it.

use base::limits::BLOB_MAX_BYTES;
use oci::{Challenge, Head, Manifest, Reference, Tree};

pub(super) fn run(bytes: &[u8]) {
    if let Ok(reference) = String::from_utf8_lossy(bytes).parse::<Reference>() {
        assert_eq!(reference.to_string().parse(), Ok(reference));
    }
    if let Ok(head) = Head::read(&mut &*bytes) {
        for challenge in head.fields("www-authenticate").filter_map(Challenge::parse) {
            assert!(!matches!(challenge, Challenge::Bearer(url) if url.contains('\n')));
        }
    }
    let layers = match Manifest::parse(bytes) {
        Ok(Manifest::Program(layer)) => vec![layer],
        Ok(Manifest::Image { layers, .. }) => layers,
        _ => Vec::new(),
    };
    assert!(layers.iter().map(|layer| layer.size_bytes).sum::<usize>() <= BLOB_MAX_BYTES);
    // Twice, so that its whiteouts find something.
    let mut tree = Tree::default();
    if (0..2).all(|_| tree.add_layer(bytes).is_ok())
        && let Ok(artifact) = tree.into_artifact(&serde_json::Value::Null)
    {
        let mut names = artifact.files.keys().flat_map(|path| path.split('/'));
        assert!(names.all(|name| !matches!(name, "" | "." | "..")));
    }
}

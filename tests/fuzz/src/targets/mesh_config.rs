//! The JSON of the mesh's settings, given to each parser: what is accepted survives its compact form, and a
//! registry that accepts a manifest can give it back.

use mesh::config::{Canary, Manifest, Region, RouteTable, ServiceInstance, TrafficPolicy};
use mesh::registry::{Command, Effect, Prune, Registry};

pub(super) fn run(bytes: &[u8]) {
    macro_rules! check {
        ($($type:ty),*) => {$(
            match <$type>::parse(bytes) {
                Ok(parsed) => assert_eq!(<$type>::parse(parsed.to_json().as_bytes()), Ok(parsed)),
                Err(error) => assert!(!error.problem.is_empty(), "an error names its problem"),
            }
        )*};
    }
    check!(TrafficPolicy, ServiceInstance, RouteTable, Canary, Region, Manifest);
    if let Ok(manifest) = Manifest::parse(bytes) {
        check_registry(manifest);
    }
}

fn check_registry(manifest: Manifest) {
    let command = |manifest| {
        Command::ApplyManifest { manifest, prune: Prune::Yes, expected_version: None }.encode()
    };
    let mut registry = Registry::new();
    let is_foreseen = registry.diff(&manifest, Prune::Yes).is_ok();
    assert_eq!(
        registry.apply(&command(manifest)).is_ok(),
        is_foreseen,
        "a dry run tells the truth"
    );
    registry.check_invariants();
    let exported = Manifest::parse(registry.to_manifest().to_json().as_bytes());
    let applied = registry.apply(&command(exported.expect("an export is valid")));
    assert_eq!(applied.map(|applied| applied.effect), Ok(Effect::Unchanged));
}

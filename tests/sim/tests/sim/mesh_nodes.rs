//! Traffic through the mesh of whole nodes.

use sim::counts::Kind;
use sim::mesh::MeshEvent;
use sim::plan::Profile;
use sim::runner::{self, Options};

#[test]
fn the_mesh_keeps_its_registry_and_serves_requests_despite_faults() {
    let options = Options { profile: Some(Profile::Mesh), ..Options::default() };
    let mut expected = vec![
        Kind::Crashes,
        Kind::CutOffs,
        Kind::Pauses,
        Kind::LeaderChanges,
        Kind::SnapshotsInstalled,
    ];
    expected.extend(MeshEvent::all().into_iter().map(Kind::Mesh));
    simkit::seeds::sweep(0..8, &expected, |seed| {
        runner::run(seed, &options).passed().counts.clone()
    });
}

//! The format of release 0.2.0, and its extensions.

use super::{Bench, name, put_image, specification};
use crate::spec::{HealthCheck, WithoutMajority};
use crate::state::{Command, SMALL_IMAGE_MAX_BYTES};

#[test]
fn only_a_default_falls_back_and_only_an_accepted_command_extends() {
    let sizes = [SMALL_IMAGE_MAX_BYTES, SMALL_IMAGE_MAX_BYTES + 1, u32::MAX];
    assert_eq!(sizes.map(|it| put_image("one", 1, it).extension().is_some()), [false, true, true]);
    let mut wanted = [(); 3].map(|()| specification("one", 2));
    wanted[1].template.without_majority = WithoutMajority::KeepRunning;
    wanted[2].template.check = Some(HealthCheck { restart_after: Some(3), ..Default::default() });
    let puts =
        wanted.map(|specification| Command::PutContainer { name: name("web"), specification });
    assert_eq!(puts.each_ref().map(|it| it.fallback().is_some()), [true, false, false]);
    for put in &puts {
        let mut bench = Bench::usual();
        bench.refused(|bench| bench.apply(&Command::Scale { name: name("web"), replicas: 1 }));
        bench.apply(&puts[0].fallback().unwrap()).unwrap();
        assert!(!bench.state.is_extended());
        bench.apply(put).unwrap();
        assert!(bench.state.is_extended() && Command::decode(&put.encode()).as_ref() == Ok(put));
        bench.state.check_invariants();
    }
}

//! Previous revisions, rollbacks, and the room that both may take.

use base::limits::{SCHED_ALL_REVISIONS_MAX, SCHED_IMAGE_BLOCK_BYTES, SCHED_REVISIONS_MAX};

use super::{Bench, PLENTY, digest, name, specification};
use crate::spec::Specification;
use crate::state::{Capacities, Command, Effect, Outcome, Step};
use crate::{Profile, ResourceRequirement};

fn version(number: usize, replicas: u16) -> Specification {
    let mut wanted = specification("one", replicas);
    wanted.template.arguments = vec![number.to_string()];
    wanted
}

impl Bench {
    fn keeping_revisions(mut self) -> Bench {
        self.apply(&Command::KeepRevisions).unwrap();
        self
    }

    fn deploy(&mut self, container: &str, wanted: Specification) {
        self.put(container, wanted).unwrap();
        self.finish();
    }

    /// Gives the name `one` to another image, and runs that in `web`.
    fn deploy_image(&mut self, number: u16) -> Vec<Step> {
        self.put_image("one", number).unwrap();
        self.report(1, vec![], vec![(digest(number), true)]).unwrap();
        self.put("web", specification("one", 1)).unwrap();
        self.finish()
    }

    fn previous(&self, container: &str) -> Vec<u32> {
        self.state.previous_revisions(&name(container)).map(|it| it.revision.number).collect()
    }

    fn roll_back(&mut self, number: Option<u32>) -> Outcome {
        let revision = self.state.rollback_target(&name("web"), number)?.number;
        self.apply(&Command::RollBack { name: name("web"), revision })
    }

    fn argument(&self) -> &str {
        &self.state.containers()["web"].target().template.arguments[0]
    }
}

#[test]
fn a_rollback_returns_to_the_previous_template_and_keeps_the_replicas() {
    let mut bench = Bench::usual().keeping_revisions();
    bench.deploy("web", version(1, 1));
    assert_eq!(bench.refused(|it| it.roll_back(None)), "the container has no previous revision");
    bench.deploy("web", version(2, 3));
    bench.apply(&Command::Restart { name: name("web"), number: None }).unwrap();
    bench.finish();
    assert_eq!(bench.previous("web"), [1]);

    assert_eq!(bench.roll_back(None), Ok(Effect::Updating { revision: 4 }));
    bench.finish();
    assert_eq!(
        (bench.argument(), bench.nodes_of("web").len(), bench.previous("web")),
        ("1", 3, vec![3])
    );
    assert!(bench.refused(|it| it.roll_back(Some(1))).contains("revision 1 is not in"));

    bench.put("web", version(5, 3)).unwrap();
    assert_eq!((bench.roll_back(None), bench.argument()), (Ok(Effect::Updated), "1"));
    bench.delete("web").unwrap();
    assert!(bench.previous("web").is_empty());
}

#[test]
fn nothing_is_kept_while_a_member_is_too_old() {
    let mut bench = Bench::usual();
    (1..=3).for_each(|number| _ = bench.deploy_image(number));
    assert_eq!(
        (bench.previous("web"), bench.state.images().len(), bench.state.save()[0]),
        (vec![], 1, 3)
    );
}

#[test]
fn the_number_of_revisions_is_limited() {
    let mut bench = Bench::usual().keeping_revisions();
    (1..=30).for_each(|number| bench.deploy("web", version(number, 0)));
    assert_eq!((bench.previous("web"), SCHED_REVISIONS_MAX), (vec![29, 28, 27, 26, 25], 5));
    let names = Vec::from_iter((0..SCHED_ALL_REVISIONS_MAX + 50).map(|it| format!("c{it}")));
    for number in [1, 2] {
        names.iter().for_each(|name| _ = bench.put(name, version(number, 0)).unwrap());
        bench.finish();
    }
    assert_eq!(names.iter().flat_map(|name| bench.previous(name)).count(), SCHED_ALL_REVISIONS_MAX);
}

#[test]
fn revisions_give_way_to_settings() {
    let capacities = Capacities { settings_bytes: 2_000, ..Capacities::NODE };
    let counts =
        [Bench::new(capacities, PLENTY), Bench::new(capacities, PLENTY).keeping_revisions()].map(
            |mut bench| {
                (1..=6).for_each(|number| bench.deploy("web", version(number, 0)));
                let count = (0..)
                    .take_while(|it| bench.put(&format!("c{it}"), version(1, 0)).is_ok())
                    .count();
                bench.state.check_invariants();
                assert!(bench.previous("web").len() <= 1);
                count
            },
        );
    assert_eq!(counts[0], counts[1]);
}

#[test]
fn the_oldest_image_gives_way_when_the_catalogue_is_full() {
    let mut bench =
        Bench::new(Capacities { images: 3, ..Capacities::NODE }, PLENTY).keeping_revisions();
    (1..=5).for_each(|number| _ = bench.deploy_image(number));
    assert!(bench.state.spare_images().eq([digest(3), digest(4)]));
    assert!(
        bench.refused(|it| it.roll_back(Some(2))).contains("is no longer kept: upload sha256:")
    );
    bench.roll_back(Some(3)).unwrap();
    assert_eq!(bench.apply(&Command::ReleaseImage { digest: digest(3) }), Ok(Effect::Unchanged));
    assert_eq!(bench.apply(&Command::ReleaseImage { digest: digest(4) }), Ok(Effect::Deleted));
    bench.finish();
}

#[test]
fn images_give_way_on_a_disk_that_is_needed_and_are_not_in_backups() {
    let capacity = ResourceRequirement { storage_bytes: 4 * SCHED_IMAGE_BLOCK_BYTES, ..PLENTY };
    let mut bench = Bench::with(Capacities::NODE, [Profile::of(capacity)]).keeping_revisions();
    (1..=4).for_each(|number| _ = bench.deploy_image(number));
    assert_eq!(bench.state.spare_images().count(), 3);
    let mut wanted = specification("one", 1);
    wanted.template.resources.storage_bytes = 2 * SCHED_IMAGE_BLOCK_BYTES;
    bench.deploy("large", wanted);
    assert_eq!(bench.nodes_of("large"), [1]);
    assert!(bench.state.spare_images().eq([digest(3)]));
    bench.state.forget_nodes();
    bench.state.check_invariants();
    assert_eq!((bench.state.images().len(), bench.previous("web")), (1, vec![3, 2, 1]));
}

/// Node 1 has the only copy of an image of a previous revision. It is drained beside three other nodes.
fn draining_with_spare_image(others: ResourceRequirement) -> Bench {
    let mut bench = Bench::usual().keeping_revisions();
    (1..=2).for_each(|number| _ = bench.deploy_image(number));
    assert!(bench.state.spare_images().eq([digest(1)]));
    (2..=4).for_each(|node| _ = bench.join(node, others).unwrap());
    bench.cordon(1, true);
    for _ in 0..3 {
        bench.finish();
        let images = bench.state.images().iter();
        let copies =
            images.flat_map(|(digest, it)| it.holders.keys().map(|node| (node.0, *digest)));
        for (node, digest) in Vec::from_iter(copies) {
            bench.report(node, vec![], vec![(digest, true)]).unwrap();
        }
    }
    bench
}

#[test]
fn a_drain_takes_the_images_of_previous_revisions_along() {
    let mut bench = draining_with_spare_image(PLENTY);
    assert!(bench.is_drained());
    assert_eq!(bench.state.sources(&bench.state.images()[&digest(1)]).count(), 4);
    bench.roll_back(None).unwrap();
}

#[test]
fn a_drain_does_not_wait_for_an_image_of_a_previous_revision_that_has_no_room() {
    let small = ResourceRequirement { storage_bytes: SCHED_IMAGE_BLOCK_BYTES, ..PLENTY };
    assert!(draining_with_spare_image(small).is_drained());
}

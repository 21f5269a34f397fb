//! A user who uploads images, and puts and deletes containers.

use crypto::Digest;

use super::world::World;
use crate::spec::{HealthCheck, RestartPolicy, Specification};
use crate::state::Command;
use crate::tests::{digest, name, specification};

const IMAGES: [&str; 2] = ["one", "two"];
const CONTAINERS: [&str; 3] = ["a", "b", "c"];

/// The last two would cost availability without any fault.
const PROGRAMS: [&str; 9] =
    ["good", "good", "good", "good", "sick", "broken", "brief", "job", "flaky"];

/// A container of the image `one`.
pub(super) fn container(program: &str, replicas: u16) -> Specification {
    let mut container = specification("one", replicas);
    container.template.arguments = vec![program.into()];
    container.template.check = Some(HealthCheck::default());
    (container.policy.deadline_ms, container.policy.drain_ms) = (4_000, 1_000);
    container
}

impl World {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.prng.below(choices.len() as u64) as usize]
    }

    pub(super) fn operate(&mut self) {
        let machine = self.any_machine();
        if !self.machines[machine].is_in_touch() {
            return;
        }
        let (image, subject) = (self.pick(&IMAGES), name(self.pick(&CONTAINERS)));
        let command = match self.prng.below(16) {
            action if action < 2 || !self.log.state.image_names().contains_key(image) => {
                let digest = digest(self.prng.below(4) as u16);
                return self.upload(machine, image, digest);
            }
            2 => Command::DeleteImage { name: name(image) },
            3 => Command::DeleteContainer { name: subject },
            4..=6 if self.log.state.containers().contains_key(&subject) => {
                let mut specification = self.log.state.containers()[&subject].specification();
                specification.policy.replicas = self.prng.below(6) as u16;
                Command::PutContainer { name: subject, specification }
            }
            _ => Command::PutContainer { name: subject, specification: self.any_container(image) },
        };
        self.propose(machine, None, command.encode());
    }

    pub(super) fn upload(&mut self, index: usize, image: &str, digest: Digest) {
        let machine = &mut self.machines[index];
        let now = machine.clock(self.now);
        machine.disk.insert(digest);
        machine.scheduler.as_mut().unwrap().handle_image(digest, true, now);
        self.drain(index);
        self.propose(
            index,
            None,
            Command::PutImage { name: name(image), digest, size_bytes: 9, members: 1 }.encode(),
        );
    }

    fn any_container(&mut self, image: &str) -> Specification {
        let program = self.pick(&PROGRAMS[..PROGRAMS.len() - if self.is_calm { 2 } else { 0 }]);
        let mut container = container(program, self.prng.between(1, 4) as u16);
        container.image = image.parse().unwrap();
        let template = &mut container.template;
        template.resources.cpu_millis = self.pick(&[100, 300, 600]);
        template.resources.memory_bytes = self.pick(&[1 << 20, 24 << 20]);
        template.restart =
            self.pick(&[RestartPolicy::Always, RestartPolicy::OnFailure, RestartPolicy::Never]);
        container.policy.surge = self.pick(&[1, 1, 3]);
        if !self.is_calm && self.prng.chance(1, 4) {
            (container.policy.surge, container.policy.unavailable) = (self.pick(&[0, 1]), 1);
        }
        container
    }
}

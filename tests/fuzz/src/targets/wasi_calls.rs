//! A program that makes any call, with an owner that does anything: one copy runs undisturbed, another in
//! slices and from snapshots, and nobody can tell them apart.

use crate::container::Container;
use crate::input::Input;

pub(super) fn run(bytes: &[u8]) {
    compare(bytes, Container::step);
}

pub(super) fn run_in_pool(bytes: &[u8]) {
    compare(bytes, Container::step_in_pool);
}

fn compare(bytes: &[u8], step: fn(&mut Container, &mut Input<'_>)) {
    let [plain, restless] = [false, true].map(|is_restless| {
        let (mut container, mut input) = (Container::new(is_restless), Input::new(bytes));
        while !input.is_empty() {
            step(&mut container, &mut input);
        }
        (container.process.digest(container.now), container.history)
    });
    assert_eq!(plain, restless);
}

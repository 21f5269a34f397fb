//! A program that makes any call, with an owner that does anything: one copy runs undisturbed, another in
//! slices and from snapshots, and nobody can tell them apart.

use crate::container::Container;
use crate::input::Input;

pub(super) fn run(bytes: &[u8]) {
    let [plain, restless] = [false, true].map(|is_restless| {
        let (mut container, mut input) = (Container::new(is_restless), Input::new(bytes));
        while !input.is_empty() {
            container.step(&mut input);
        }
        (container.process.digest(container.now), container.history)
    });
    assert_eq!(plain, restless);
}

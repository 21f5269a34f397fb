//! What a machine that has booted from a disk does for its node now and then.

use core::fmt::Write;

use node::Node;
use platform::screen::Screen;
use platform::trial;

/// At most so many lines of the log are shown at a time, because the screen is slow.
const LINES_MAX: usize = 6;

/// Shows the node's log on the screen, and ends the trial of its image.
pub struct Overseer {
    /// The number of the last line that was shown; `None` without a screen.
    shown: Option<u64>,
    is_on_trial: bool,
}

impl Overseer {
    /// For a node that a boot loader has started like this, if one has.
    pub fn new(loaded: Option<bootdisk::Start>) -> Overseer {
        Overseer {
            shown: loaded.map(|_| 0),
            is_on_trial: loaded.is_some_and(|it| it.trial_seconds.is_some()),
        }
    }

    /// Catches up with the node.
    #[optimize(size)]
    pub fn look(&mut self, node: &Node) {
        let Some(shown) = &mut self.shown else { return };
        let last = *shown;
        for (number, line) in node.log().numbered_lines().filter(|it| it.0 > last).take(LINES_MAX) {
            // The screen does not fail.
            let _ = writeln!(Screen, "{line}");
            *shown = number;
        }
        if self.is_on_trial && node.is_confirmed() {
            self.is_on_trial = false;
            trial::disarm();
        }
    }
}

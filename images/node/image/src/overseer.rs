//! What the machine does for its node now and then.

use core::fmt::Write;

use base::Instant;
use node::Node;
use platform::idle::Idle;
use platform::screen::Screen;
use platform::trial;
use platform::watchdog::Watchdog;

/// At most so many lines of the log are shown at a time, because the screen is slow.
const LINES_MAX: usize = 6;

/// Feeds the watchdog, shows the node's log on the screen, and ends the trial of its image.
pub struct Overseer {
    /// The number of the last line that was shown; `None` without a screen.
    shown: Option<u64>,
    /// `None` while the image is on trial, whose alarm also ends a hang.
    watchdog: Option<Watchdog>,
}

impl Overseer {
    /// For a node that a boot loader has started like this, if one has.
    pub fn new(loaded: Option<bootdisk::Start>, idle: &Idle, now: Instant) -> Overseer {
        let is_on_trial = loaded.is_some_and(|it| it.trial_seconds.is_some());
        let watchdog = (!is_on_trial).then(|| Watchdog::start(idle, now));
        Overseer { shown: loaded.map(|_| 0), watchdog }
    }

    /// Catches up with the node. It must be called about once a second.
    #[optimize(size)]
    pub fn look(&mut self, node: &Node, idle: &Idle, now: Instant) {
        match &mut self.watchdog {
            Some(watchdog) => watchdog.feed(now),
            None if node.is_confirmed() => {
                trial::disarm();
                self.watchdog = Some(Watchdog::start(idle, now));
            }
            None => {}
        }
        let Some(shown) = &mut self.shown else { return };
        let last = *shown;
        for (number, line) in node.log().numbered_lines().filter(|it| it.0 > last).take(LINES_MAX) {
            // The screen does not fail.
            let _ = writeln!(Screen, "{line}");
            *shown = number;
        }
    }
}

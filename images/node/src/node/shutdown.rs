//! Graceful shutdown: transfers leadership, so that no election timeout has to pass, and answers the writes
//! that it has accepted.

use base::{Duration, Instant};
use service::Stop;

use super::Node;
use super::console::Terminal;
use crate::commands::SUCCESS;
use crate::output::Output;

/// Maximum duration of a shutdown. After that, the other nodes have to notice that this one is gone; no
/// acknowledged write is lost.
const LEAVE_WITHIN: Duration = Duration::from_millis(500);
/// Over a distance, a shutdown may take so many round trips more: the successor catches up, is told to stand,
/// and is elected.
const LEAVE_ROUND_TRIPS: u64 = 3;

/// A restart waits until no input has arrived on the console for this long. The reset would cut a line in
/// two, and its end would be run as a command.
const QUIET_FOR: Duration = Duration::from_millis(50);
/// A restart waits at most this much longer for a quiet console than another shutdown may take.
const QUIET_WITHIN: Duration = Duration::from_secs(10);

/// A shutdown in progress.
#[derive(Debug)]
pub(super) struct Leaving {
    stop: Stop,
    /// When the node stops even if it is still busy.
    until: Instant,
    /// The node leads, and has nobody to hand over to.
    keeps_leading: bool,
    /// When the console will have been quiet for long enough.
    quiet_at: Option<Instant>,
}

impl Leaving {
    pub(super) fn until(&self) -> Instant {
        self.quiet_at.unwrap_or(self.until)
    }
}

impl Node {
    /// Replies to the shutdown command, and starts to shut down.
    pub(super) fn leave(&mut self, terminal: &Terminal, farewell: &str, stop: Stop, now: Instant) {
        self.console.close();
        self.print(terminal, farewell, SUCCESS);
        // A response over HTTP needs a moment to leave.
        let quiet_at = matches!(terminal, Terminal::Http(..)).then(|| now + QUIET_FOR);
        self.begin_to_leave(stop, quiet_at, now);
    }

    /// The hypervisor asks for a shutdown that ends with [`Stop::PowerOff`] or [`Stop::Restart`].
    pub fn handle_button(&mut self, stop: Stop, now: Instant) {
        self.note_time(now);
        self.pending = super::Pending::Anything;
        self.console.close();
        let verb = if stop == Stop::Restart { "restarting" } else { "stopping" };
        log::info!(logger: self.log.at(now), target: "node", "{verb} at the request of the hypervisor");
        self.begin_to_leave(stop, None, now);
    }

    /// Starts to shut down, unless the node does so already. It stops no earlier than `quiet_at`.
    pub(super) fn begin_to_leave(&mut self, stop: Stop, quiet_at: Option<Instant>, now: Instant) {
        if self.leaving.is_some() {
            return;
        }
        self.clients.drain();
        let successor = self.replica.hand_over(None, now);
        if let Ok(to) = successor {
            let text = format_args!("transferring leadership to node {to}");
            log::info!(logger: self.log.at(now), target: "node", "{text}");
        }
        let keeps_leading = successor.is_err() && self.leads();
        let round_trip = self.replica.member().map(|it| it.raft.round_trip()).unwrap_or_default();
        let until = now + LEAVE_WITHIN + round_trip.times(LEAVE_ROUND_TRIPS);
        self.leaving = Some(Leaving { stop, until, keeps_leading, quiet_at });
        self.put_off_restart(now);
    }

    /// Lets a restart wait for the end of the console's input.
    pub(super) fn put_off_restart(&mut self, now: Instant) {
        if let Some(leaving) = self.leaving.as_mut().filter(|it| it.stop == Stop::Restart) {
            leaving.quiet_at = (now < leaving.until + QUIET_WITHIN).then(|| now + QUIET_FOR);
        }
    }

    /// Transfers leadership if the node was elected during the shutdown.
    pub(super) fn hand_over_if_leaving(&mut self, now: Instant) {
        if self.leaving.is_some() && self.leads() {
            // An error means that a transfer is impossible or already in progress.
            let _ = self.replica.hand_over(None, now);
        }
    }

    /// Stops the node once there is nothing left to wait for.
    pub(super) fn stop_if_left(&mut self, now: Instant) {
        let Some(leaving) = &mut self.leaving else { return };
        leaving.quiet_at.take_if(|at| now >= *at);
        let keeps_leading = leaving.keeps_leading;
        if self.console.room() == 0 {
            self.put_off_restart(now);
        }
        let is_busy = (self.leads() && !keeps_leading)
            || self.state.coordinator().is_some_and(|coordinator| coordinator.writes() > 0)
            || self.clients.have_replies_in_flight();
        let is_over = |it: &mut Leaving| it.quiet_at.is_none() && (!is_busy || now >= it.until);
        let Some(leaving) = self.leaving.take_if(is_over) else { return };
        self.is_stopped = true;
        self.outputs.push_back(Output::Stop(leaving.stop));
    }

    fn leads(&self) -> bool {
        self.replica.member().is_some_and(|member| member.raft.is_leader())
    }
}

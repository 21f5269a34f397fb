//! Cooperation of the workers of one NIC: see [`crate::group`].

use alloc::vec::Vec;

use base::Instant;
use netio::OffloadSet;
use pool::{Frame, Pool};

use super::{Finished, Job, Role, Seed, Unfinished, Worker};
use crate::group::{self, Asked, Command, Member, Report};
use crate::meter::Meter;
use crate::probe::{Arrivals, Probe, RunKey};
use crate::tcp::Tcp;
use crate::trial::{Outcome, Plan};

impl Worker {
    /// Creates one of several workers of a NIC, each with a queue pair of its own. The first one has the
    /// TCP/IP stack: the `tcp` of the others is not used.
    pub fn of_group(
        mac: [u8; 6],
        pool: Pool,
        templates: Pool,
        tcp: Tcp,
        seed: Seed,
        member: Member,
    ) -> Worker {
        Worker { group: Some(member), ..Worker::new(mac, pool, templates, tcp, seed) }
    }

    /// Its membership in the group, if it is not the only worker of its NIC.
    pub fn group(&self) -> Option<&Member> {
        self.group.as_ref()
    }

    /// Whether it has given commands to others since the last call. The caller must wake them.
    pub fn take_call(&mut self) -> bool {
        core::mem::take(&mut self.is_calling)
    }

    /// Publishes the counters, and executes commands from the other workers.
    pub fn synchronize(&mut self, now: Instant) {
        let Some(member) = self.group.clone() else { return };
        for (frame, is_verified) in member.take_packets() {
            self.tcp.handle_frame(frame, is_verified);
        }
        loop {
            let commands = member.exchange(self.report());
            if commands.is_empty() {
                return;
            }
            commands.into_iter().for_each(|command| self.obey(command, now));
        }
    }

    fn obey(&mut self, command: Command, now: Instant) {
        match command {
            Command::Trial(plan, run) => self.begin_trial(&plan, run, now),
            Command::Become(role) => self.take_role(role),
            Command::Answer(probe, arrivals) => self.handle_answer(&probe, arrivals),
            Command::Reply(probe, at) => self.handle_reply(&probe, at),
            Command::Report(asked) => self.reported.note(asked),
            Command::Stop => {
                self.end_job(now);
                self.finished = None;
            }
        }
    }

    fn command(&mut self, lane: u8, command: Command) {
        if let Some(member) = &self.group {
            member.command(lane, command);
            self.is_calling = true;
        }
    }

    fn command_others(&mut self, command: Command) {
        if let Some(member) = &self.group {
            member.command_others(command);
            self.is_calling = true;
        }
    }

    /// The report of this worker.
    pub fn report(&self) -> Report {
        Report {
            is_busy: self.is_busy(),
            counters: self.counters,
            nic: self.nic,
            meters: self.meters,
            flows: self.flows(),
            pool: self.pool.statistics(),
            finished: self.finished,
            reported: self.reported,
        }
    }

    /// The reports of all workers of the NIC, this one first.
    pub fn reports(&self) -> Vec<Report> {
        let others = self.group.iter().flat_map(Member::others);
        core::iter::once(self.report()).chain(others).collect()
    }

    /// The counters of all workers for a run.
    pub(super) fn meter_of_all(&self, run: RunKey) -> Meter {
        let others = self.group.iter().flat_map(Member::others);
        others.fold(self.meters.of(run), |sum, other| sum.joined(other.meters.of(run)))
    }

    /// Whether the other workers have reported since the first call for this request. If not, they are told
    /// to, and the caller asks again later.
    pub(super) fn have_all_reported(&mut self, asked: Asked) -> bool {
        let has_reported = |other: Report| other.reported.has(asked);
        let have_all = self.group.iter().flat_map(Member::others).all(has_reported);
        if !have_all {
            self.command_others(Command::Report(asked));
        }
        have_all
    }

    /// Handles a frame that is not a test frame: it is passed to the stack of the first worker.
    pub(super) fn handle_foreign(&mut self, frame: Frame, is_verified: bool) {
        match &self.group {
            Some(member) if member.lane() > 0 => {
                self.counters.overrun += u64::from(!member.hand_over(frame, is_verified));
                self.is_calling = true;
            }
            Some(_) | None => self.tcp.handle_frame(frame, is_verified),
        }
    }

    /// An echo has returned, possibly to another queue pair than the one that sent it.
    pub(super) fn handle_reply(&mut self, probe: &Probe, at: Instant) {
        if self.lane() != probe.lane {
            self.command(probe.lane, Command::Reply(*probe, at));
            return;
        }
        match &mut self.job {
            Some(Job::Echo(echo)) => echo.handle_reply(probe, at),
            Some(Job::Survey(survey)) => survey.handle_reply(probe, at),
            Some(Job::Trial(_) | Job::Search(..)) | None => {}
        }
    }

    /// The counters of the receiver have arrived, possibly at another queue pair, too.
    pub(super) fn handle_answer(&mut self, probe: &Probe, arrivals: Arrivals) {
        if self.lane() != probe.lane {
            self.command(probe.lane, Command::Answer(*probe, arrivals));
            return;
        }
        match &mut self.job {
            Some(Job::Trial(trial) | Job::Search(_, _, trial)) => {
                trial.handle_answer(probe.run, arrivals);
            }
            Some(Job::Survey(survey)) => survey.handle_answer(probe.run, arrivals),
            Some(Job::Echo(_)) | None => {}
        }
    }

    /// Its lane in the group.
    fn lane(&self) -> u8 {
        self.group.as_ref().map_or(0, Member::lane)
    }

    /// Changes the role of all workers of the NIC, and resets the counters.
    ///
    /// # Errors
    /// If frames cannot be forwarded because of offloads; then nothing has changed.
    pub fn set_role(&mut self, role: Role) -> Result<(), Unfinished> {
        let OffloadSet { receive_checksum, mergeable_buffers, .. } =
            self.tcp.offload_status().negotiated;
        if role == Role::Forwarder && (receive_checksum || mergeable_buffers) {
            return Err(Unfinished);
        }
        self.take_role(role);
        self.command_others(Command::Become(role));
        Ok(())
    }

    /// Starts a trial that is shared among all workers of the NIC, and ends any other measurement.
    pub fn start_trial(&mut self, plan: &Plan, now: Instant) {
        self.end_job(now);
        let run = self.runs.next_run();
        let lanes = self.group.as_ref().map_or(1, Member::lanes);
        for lane in 1..lanes {
            let share = plan.share(lane, lanes);
            self.command(lane, share.map_or(Command::Stop, |plan| Command::Trial(plan, run)));
        }
        let own = plan.share(0, lanes).unwrap_or(*plan);
        self.begin_trial(&own, run, now);
    }

    /// Ends the measurements of all workers of the NIC.
    pub fn stop(&mut self, now: Instant) {
        self.end_job(now);
        self.command_others(Command::Stop);
    }

    /// Whether any worker of the NIC has a measurement running.
    pub fn is_any_busy(&self) -> bool {
        self.is_busy() || self.group.iter().flat_map(Member::others).any(|other| other.is_busy)
    }

    /// The combined result of the last trial, of all workers that took part.
    pub fn whole(&self, own: Outcome) -> Outcome {
        let others = self.group.iter().flat_map(Member::others);
        let others = others.filter_map(|report| match report.finished {
            Some(Finished::Trial(outcome)) => Some(outcome),
            Some(
                Finished::Search(..) | Finished::Survey(_) | Finished::Echo(_) | Finished::Tcp(_),
            )
            | None => None,
        });
        others.fold(own, group::together)
    }
}

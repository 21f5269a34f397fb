//! Restarts in the log: those that users ask for, and what a replica leaves to its successor.

use alloc::format;
use alloc::vec::Vec;

use base::LogIndex;
use base::codec::record;

use super::{Container, Effect, Exit, Outcome, Phase, Refusal, RefusalKind, Replica, Spot, State};
use crate::capacity::Role;

use crate::{Epoch, Name, NodeKey, ReplicaId};

/// A replica of the target revision that is still wanted, but has lost its place and has no successor yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Vacancy {
    pub(crate) number: u16,
    /// Its last record.
    pub(crate) replica: Replica,
    /// Why it has lost its place, and when.
    pub(crate) exit: Exit,
    pub(crate) unix_seconds: u32,
}

record!(Vacancy { number, replica, exit, unix_seconds } if !Exit::is_own(exit));

impl Vacancy {
    /// Whether its program may still be running on this node.
    fn may_return_to(&self, node: NodeKey) -> bool {
        let Replica { node: owner, phase, .. } = self.replica;
        (self.exit, owner) == (Exit::NodeLost, node) && phase.is_active()
    }
}

/// Where the output of a replica is, which may have been removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Former {
    /// Its number.
    pub number: u16,
    /// Its last node.
    pub node: NodeKey,
    /// Its first epoch.
    pub origin: Epoch,
    /// What it ran.
    pub revision: u32,
}

record!(Former { number, node, origin, revision });

impl Former {
    pub(super) fn of((number, replica): (u16, &Replica)) -> Former {
        Former { number, node: replica.node, origin: replica.origin, revision: replica.revision }
    }
}

impl Container {
    /// Drops what no longer goes with its target revision and its wanted number of replicas.
    pub(super) fn drop_stale_records(&mut self) {
        if !self.vacancies.is_empty() {
            let target = self.target_number();
            self.vacancies.retain(|it| it.replica.revision == target);
            self.vacancies.truncate(self.unplaced().into());
        }
        let is_no_server =
            self.listens_since > self.stable || self.target().template.ports.is_empty();
        if self.is_deleted || (self.update.is_none() && is_no_server) {
            self.listens_since = 0;
        }
    }

    /// The replica that is replaced next, if the update only restarts the container.
    fn restarted_replica(&self) -> Option<&Replica> {
        let stable = self.revision(self.stable).filter(|_| self.update.is_some())?;
        stable.is_like(self.target()).then_some(())?;
        let mut replicas = self.replicas.values().map(|it| &**it);
        replicas.rfind(|it| it.revision == self.stable && it.phase != Phase::Reserved)
    }
}

impl State {
    pub(super) fn restart(&mut self, name: Name, number: Option<u16>) -> Outcome {
        let container = self.existing(&name)?;
        if container.timetable.is_some() {
            return self.launch_now(&name, number);
        }
        if let Some(number) = number {
            return self.restart_replica(&ReplicaId { container: name, number });
        }
        Refusal::conflict_unless(
            container.update.is_none(),
            "an update is in progress: try again when it has ended",
        )?;
        if container.replicas.values().any(|it| it.phase.is_active()) {
            let specification = container.specification();
            return self.put_container(name, specification, true);
        }
        let ended = container.replicas.iter().filter(|(_, it)| it.phase.is_final());
        let mut effect = Effect::Unchanged;
        for number in ended.map(|(number, _)| *number).collect::<Vec<u16>>() {
            self.replace(&ReplicaId { container: name.clone(), number }, Exit::Operator);
            effect = Effect::Updated;
        }
        Ok(effect)
    }

    fn restart_replica(&mut self, id: &ReplicaId) -> Outcome {
        let conflict = |problem: &str| {
            Refusal::new(RefusalKind::Conflict, "", &format!("replica {id} is {problem}"))
        };
        let replica = *self.replica(id).ok_or_else(|| conflict("not on any node"))?;
        match replica.phase {
            _ if replica.migration.is_some() => return Err(conflict("migrating: try again")),
            phase if phase.is_final() => self.replace(id, Exit::Operator),
            phase if phase.is_active() => {
                let restart_requests = replica.restart_requests.wrapping_add(1);
                self.change(id, Replica { restart_requests, ..replica });
            }
            phase => return Err(conflict(phase.as_str())),
        }
        Ok(Effect::Updated)
    }

    /// Removes a replica that has no owner any more, and keeps the reason for its successor.
    pub(super) fn replace(&mut self, id: &ReplicaId, exit: Exit) {
        let Some(&replica) = self.replica(id) else { return };
        self.remove_replica(id);
        self.vacate(id, replica, exit);
    }

    /// A replica no longer counts for its container, and has had this record.
    pub(super) fn vacate(&mut self, id: &ReplicaId, replica: Replica, exit: Exit) {
        if replica.phase.is_active()
            && self.containers.get_mut(&id.container).is_some_and(|it| it.gives_up(&replica))
        {
            return;
        }
        if replica.phase.is_active() || replica.phase.is_final() {
            let replica = Replica { migration: None, ..replica };
            let unix_seconds = self.unix_seconds();
            self.add_vacancy(
                &id.container,
                Vacancy { number: id.number, replica, exit, unix_seconds },
            );
        }
    }

    /// A nominated replica that loses its place passes on what it has inherited.
    pub(super) fn return_vacancy(&mut self, id: &ReplicaId, mut replica: Replica) {
        if let Some(exit) = replica.last_exit.filter(|exit| !exit.is_own()) {
            replica.restarts = replica.restarts.saturating_sub(1);
            let unix_seconds = replica.last_exit_unix_seconds;
            self.add_vacancy(
                &id.container,
                Vacancy { number: id.number, replica, exit, unix_seconds },
            );
        }
    }

    /// Vacancies take the room in a snapshot that replicas leave.
    fn add_vacancy(&mut self, name: &Name, vacancy: Vacancy) {
        if self.is_extended
            && self.usage.vacancies < self.replicas_left()
            && let Some(container) = self.containers.get_mut(name)
        {
            container.vacancies.push(vacancy);
            self.usage.vacancies += 1;
        }
    }

    fn take_vacancy(&mut self, name: &Name, index: usize) -> Option<Vacancy> {
        let vacancies = &mut self.containers.get_mut(name)?.vacancies;
        let vacancy = (index < vacancies.len()).then(|| vacancies.remove(index))?;
        self.usage.vacancies -= 1;
        if vacancies.is_empty() {
            *vacancies = Vec::new();
        }
        Some(vacancy)
    }

    /// Called once after each command, because a lost node may leave hundreds of vacancies.
    pub(super) fn trim_vacancies(&mut self) {
        if self.usage.vacancies == 0 {
            return;
        }
        let room = self.replicas_left();
        let mut count = 0;
        for container in self.containers.values_mut().filter(|it| !it.vacancies.is_empty()) {
            container.drop_stale_records();
            container.vacancies.truncate(room - count);
            count += container.vacancies.len();
        }
        self.usage.vacancies = count;
    }

    /// Gives a new replica the count of the one that it replaces, and the reason.
    pub(super) fn inherit(&mut self, id: &ReplicaId, new: &mut Replica) -> Option<()> {
        let container = self.containers.get(&id.container).filter(|_| self.is_extended)?;
        let restarted = container.restarted_replica().map(|it| it.restarts);
        let index = container.vacancies.iter().position(|it| it.number == id.number);
        let (restarts, exit, unix_seconds) =
            match self.take_vacancy(&id.container, index.unwrap_or(0)) {
                Some(it) => (it.replica.restarts, it.exit, it.unix_seconds),
                None => (restarted?, Exit::Operator, self.unix_seconds()),
            };
        new.restarts = restarts.saturating_add(1);
        new.last_exit = Some(exit);
        new.last_exit_unix_seconds = unix_seconds;
        Some(())
    }

    /// Whether a replica that was lost with this node has no successor so far.
    pub(crate) fn is_vacant(&self, node: NodeKey, id: &ReplicaId, epoch: Epoch) -> bool {
        let is_it = |it: &Vacancy| it.replica.epoch == epoch && it.may_return_to(node);
        self.containers.get(&id.container).is_some_and(|it| it.vacancies.iter().any(is_it))
    }

    /// An epoch may go on here, because nobody else has had the replica since.
    pub(super) fn rejoin(&mut self, node: NodeKey, previous: LogIndex, kept: &[Epoch]) -> Outcome {
        Refusal::conflict_unless(
            self.nodes.get(&node).is_some_and(|it| !it.is_live),
            "the node has no expired session",
        )?;
        let record = &self.nodes[&node];
        let effect = self.join(node, record.boot, previous, record.profile.clone())?;
        let vacant = self.containers.iter().filter(|(_, it)| !it.vacancies.is_empty());
        for name in vacant.map(|(name, _)| name.clone()).collect::<Vec<Name>>() {
            for index in (0..self.containers[&name].vacancies.len()).rev() {
                let vacancy @ Vacancy { number, replica, .. } =
                    self.containers[&name].vacancies[index];
                let id = ReplicaId { container: name.clone(), number };
                let spot = Spot { node, gpus: replica.gpus };
                if vacancy.may_return_to(node)
                    && kept.contains(&replica.epoch)
                    && self.replica(&id).is_none()
                    && !self.origins.contains_key(&replica.origin)
                    && self.admits(&id, replica.revision, spot, Role::Resident).is_ok()
                {
                    self.take_vacancy(&name, index);
                    self.change(&id, replica);
                    self.note_change(&name);
                }
            }
        }
        Ok(effect)
    }
}

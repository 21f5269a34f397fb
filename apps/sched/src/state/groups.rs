//! Placement groups, and the settings of the cluster.

use alloc::format;
use alloc::rc::Rc;

use super::capacities::check_room;
use super::{Effect, Outcome, Phase, Refusal, RefusalKind, Replica, Revision, State};
use crate::encoding::encoded_bytes;
use crate::spec::{Constraints, Group, Settings};
use crate::{Name, ReplicaId};

impl State {
    /// The group with this name.
    pub fn group(&self, name: &str) -> Option<&Rc<Group>> {
        Some(&self.room.groups().get(name)?.group)
    }

    /// The members of a group that count for [`Group::members_min`]: those that have a node and are to stay,
    /// or have done their job.
    pub fn members(&self, group: &Name) -> usize {
        self.members.get(group).copied().unwrap_or(0)
    }

    /// How many members a group lacks for its minimum. A minimum of 1 binds nobody.
    pub fn members_missing(&self, group: &Name) -> usize {
        self.members_min(group).saturating_sub(self.members(group))
    }

    pub(super) fn members_min(&self, group: &Name) -> usize {
        let min = self.group(group.as_str()).map_or(0, |group| group.members_min);
        if min < 2 { 0 } else { min.into() }
    }

    /// The first group of a revision that is below its minimum, and by how much.
    pub fn lack_of_members<'a>(&self, revision: &'a Revision) -> Option<(&'a Name, u16)> {
        let groups = revision.template.constraints.groups.iter();
        groups
            .map(|name| (name, self.members_missing(name) as u16))
            .find(|(_, missing)| *missing > 0)
    }

    /// The groups for whose minimum a replica counts.
    pub(crate) fn memberships(&self, id: &ReplicaId, replica: &Replica) -> &[Name] {
        let container = self.containers.get(&id.container);
        let revision = container.and_then(|container| container.revision(replica.revision));
        let counts = !matches!(replica.phase, Phase::Draining | Phase::Reserved);
        revision.filter(|_| counts).map_or(&[], |revision| &revision.template.constraints.groups)
    }

    /// Counts a replica in or out.
    pub(super) fn count_member(&mut self, id: &ReplicaId, replica: &Replica, change: isize) {
        for name in self.memberships(id, replica).to_vec() {
            match self.members(&name).saturating_add_signed(change) {
                0 => self.members.remove(&name),
                count => self.members.insert(name, count),
            };
        }
    }

    pub(super) fn put_group(&mut self, name: Name, group: Group) -> Outcome {
        group.validate()?;
        for (field, others) in [("near", &group.near), ("apart", &group.apart)] {
            if others.contains(&name) {
                return Err(Refusal::new(RefusalKind::Invalid, field, "must name other groups"));
            }
            self.check_groups(field, others)?;
        }
        let before = self.group(name.as_str()).cloned();
        if before.as_deref() == Some(&group) {
            return Ok(Effect::Unchanged);
        }
        let count = self.room.groups().len() + usize::from(before.is_none());
        check_room(count, self.capacities.groups, "groups")?;
        let others =
            self.usage.settings_bytes - before.as_ref().map_or(0, |it| group_bytes(&name, it));
        let settings_bytes = others + group_bytes(&name, &group);
        check_room(settings_bytes, self.capacities.settings_bytes, "bytes of settings")?;
        self.usage.settings_bytes = settings_bytes;
        self.room.put_group(name, Rc::new(group));
        Ok(if before.is_some() { Effect::Updated } else { Effect::Created })
    }

    pub(super) fn delete_group(&mut self, name: &Name) -> Outcome {
        let Some(bytes) = self.group(name.as_str()).map(|group| group_bytes(name, group)) else {
            return Ok(Effect::Unchanged);
        };
        let names_it = |constraints: &Constraints| constraints.groups.contains(name);
        let mut containers = self.containers.iter();
        let container = containers
            .find(|(_, it)| it.revisions.iter().any(|it| names_it(&it.template.constraints)));
        let group =
            self.room.groups().iter().find(|(_, it)| it.group.related().any(|other| other == name));
        let user =
            container.map(|(it, _)| ("container", it)).or(group.map(|(it, _)| ("group", it)));
        if let Some((kind, user)) = user {
            let problem = format!("{kind} {user} still refers to this group");
            return Err(Refusal::new(RefusalKind::Conflict, "", &problem));
        }
        self.usage.settings_bytes -= bytes;
        self.room.remove_group(name);
        Ok(Effect::Deleted)
    }

    /// A misspelt name would otherwise be a rule that binds nobody.
    pub(crate) fn check_groups(&self, field: &str, names: &[Name]) -> Result<(), Refusal> {
        match names.iter().find(|name| self.group(name.as_str()).is_none()) {
            Some(name) => Err(Refusal::new(
                RefusalKind::Conflict,
                field,
                &format!("there is no group {name}"),
            )),
            None => Ok(()),
        }
    }

    pub(super) fn configure(&mut self, settings: Settings) -> Outcome {
        settings.validate()?;
        let mut hosts = self.room.hosts().iter();
        if let Some(host) = hosts.find(|host| !host.held.fits(&host.capacity_with(&settings))) {
            let problem = format!(
                "the replicas of node {} have asked for more than that; move or delete some first",
                host.key
            );
            return Err(Refusal::new(RefusalKind::Conflict, "", &problem));
        }
        if settings == core::mem::replace(&mut self.settings, settings) {
            return Ok(Effect::Unchanged);
        }
        self.nodes.iter().for_each(|(key, node)| self.room.put_node(*key, node, &settings));
        Ok(Effect::Updated)
    }
}

/// Its share of [`super::Capacities::settings_bytes`].
pub(super) fn group_bytes(name: &Name, group: &Group) -> usize {
    encoded_bytes(name) + encoded_bytes(group)
}

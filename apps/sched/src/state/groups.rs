//! Placement groups, and the settings of the cluster.

use alloc::format;
use alloc::rc::Rc;

use super::capacities::check_room;
use super::{Container, Effect, Outcome, Phase, Refusal, RefusalKind, Replica, State};
use crate::Name;
use crate::encoding::encoded_bytes;
use crate::spec::{Constraints, Group, Settings};

impl State {
    /// The group with this name.
    pub fn group(&self, name: &str) -> Option<&Rc<Group>> {
        Some(&self.room.groups().get(name)?.group)
    }

    /// The members of a group that count for [`Group::members_min`]: those that have a node and are to stay,
    /// or have done their job. This visits all containers.
    pub fn members(&self, group: &Name) -> usize {
        let counts = |container: &Container, replica: &Replica| {
            let revision = container.revision(replica.revision);
            !matches!(replica.phase, Phase::Draining | Phase::Reserved)
                && revision.is_some_and(|it| it.template.constraints.groups.contains(group))
        };
        let count = |it: &Container| it.replicas.values().filter(|one| counts(it, one)).count();
        self.containers.values().map(count).sum()
    }

    /// Whether each of these groups has at least its minimum of members without `fewer` of them.
    pub(super) fn are_complete(&self, groups: &[Name], fewer: usize) -> bool {
        groups.iter().all(|name| {
            let min = self.group(name.as_str()).map_or(0, |group| group.members_min.into());
            min < 2 || self.members(name) >= min + fewer
        })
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

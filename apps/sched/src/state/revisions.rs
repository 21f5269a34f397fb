//! The previous revisions of containers, to which users can roll back.
//!
//! They only take room that nothing else needs: the oldest give way to settings, and their images to other
//! images.

use alloc::format;
use alloc::rc::Rc;

use base::codec::{Decoded, ensure, record};
use base::limits::{SCHED_ALL_REVISIONS_MAX, SCHED_REVISIONS_MAX};
use crypto::Digest;

use super::{Outcome, Refusal, RefusalKind, Revision, State};
use crate::Name;
use crate::encoding::encoded_bytes;
use crate::spec::Specification;

/// A revision that was the stable one of its container.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PreviousRevision {
    /// The container.
    pub container: Name,
    /// The revision, without its `code_bytes`. Its image may be gone.
    pub revision: Rc<Revision>,
    /// When another one took its place, in seconds since 1970.
    pub replaced_unix_seconds: u32,
}

record!(PreviousRevision { container, revision, replaced_unix_seconds });

impl State {
    /// The previous revisions of a container, the latest first.
    pub fn previous_revisions<'a>(
        &'a self,
        name: &'a Name,
    ) -> impl Iterator<Item = &'a PreviousRevision> {
        self.previous_revisions.iter().rev().filter(move |it| it.container == *name)
    }

    /// The images that only previous revisions use, the oldest first. An image may appear more than once.
    pub fn spare_images(&self) -> impl Iterator<Item = Digest> {
        self.previous_revisions.iter().map(|it| it.revision.digest).filter(|it| self.is_unused(it))
    }

    /// The revision with this number to which a container can roll back. Without a number, it is the one
    /// that an update is replacing, or else the latest previous one.
    ///
    /// # Errors
    /// If there is no such container or revision, or the revision's image is gone.
    pub fn rollback_target<'a>(
        &'a self,
        name: &'a Name,
        number: Option<u32>,
    ) -> Result<&'a Revision, Refusal> {
        let container = self.existing(name)?;
        let stable = container.revision(container.stable);
        let stable = stable.filter(|_| container.update.is_some() || number.is_some());
        let mut all =
            stable.into_iter().chain(self.previous_revisions(name).map(|it| &it.revision));
        let conflict = |problem: &str| Refusal::new(RefusalKind::Conflict, "", problem);
        let found =
            all.find(|it| number.is_none_or(|number| it.number == number)).ok_or_else(|| {
                match number {
                    Some(number) => {
                        conflict(&format!("revision {number} is not in the container's history"))
                    }
                    None => conflict("the container has no previous revision"),
                }
            })?;
        match self.resolve(&found.image()) {
            Some(_) => Ok(found),
            None => Err(conflict(&format!(
                "the image of revision {} is no longer kept: upload sha256:{} again",
                found.number, found.digest
            ))),
        }
    }

    /// Updates a container to the image and the template of a revision that it has had.
    pub(super) fn return_to(&mut self, name: Name, number: u32) -> Outcome {
        let revision = self.rollback_target(&name, Some(number))?;
        let specification = Specification {
            image: revision.image(),
            template: revision.template.clone(),
            policy: self.existing(&name)?.policy,
        };
        self.put_container(name, specification, false)
    }

    /// The target revision of a container has taken the place of this stable one.
    pub(super) fn remember_revision(&mut self, name: &Name, replaced: &Revision) {
        let Some(container) = self.containers.get(name).filter(|_| self.keeps_revisions) else {
            return;
        };
        let target = container.target();
        if replaced.is_like(target) {
            return;
        }
        let all = &mut self.previous_revisions;
        all.retain(|it| it.container != *name || !it.revision.is_like(target));
        let mut own = (0..all.len()).rev().filter(|index| all[*index].container == *name);
        if let Some(oldest) = own.nth(SCHED_REVISIONS_MAX - 1) {
            all.remove(oldest);
        }
        let revision = Rc::new(Revision { code_bytes: 0, ..replaced.clone() });
        let replaced_unix_seconds = self.unix_seconds();
        self.previous_revisions.push(PreviousRevision {
            container: name.clone(),
            revision,
            replaced_unix_seconds,
        });
        self.trim_revisions();
    }

    /// Drops the oldest previous revisions until the rest fit into the room that settings leave.
    pub(super) fn trim_revisions(&mut self) {
        let excess = self.previous_revisions.len() - self.revisions_that_fit();
        self.previous_revisions.drain(..excess);
    }

    fn revisions_that_fit(&self) -> usize {
        let mut bytes = self.usage.settings_bytes;
        let latest = self.previous_revisions.iter().rev().take(SCHED_ALL_REVISIONS_MAX);
        let fitting = latest.take_while(|it| {
            bytes += encoded_bytes(*it);
            bytes <= self.capacities.settings_bytes
        });
        fitting.count()
    }

    pub(super) fn check_revisions(&self) -> Decoded<()> {
        ensure(self.revisions_that_fit() == self.previous_revisions.len())?;
        self.previous_revisions.iter().try_for_each(|it| {
            let container = self.existing(&it.container);
            ensure(container.is_ok_and(|container| it.revision.number < container.stable))?;
            ensure(it.revision.template.validate().is_ok())
        })
    }
}

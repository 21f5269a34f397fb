//! What the [table](super::table) says about a command.

use acl::Permission;

use super::name::Name;

pub(super) const READ_SLOW: &[&str] = &["readonly"];
pub(super) const WRITE_SLOW: &[&str] = &["write"];

/// Which arguments of a command are keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Keys {
    /// None.
    None,
    /// The first argument.
    First,
    /// The first two arguments.
    FirstTwo,
    /// Every argument.
    All,
    /// Every second argument, starting with the first.
    Pairs,
    /// Every argument but the last.
    AllButLast,
    /// As many as the first argument says, after it.
    Counted,
    /// As many as the second argument says, after it.
    CountedSecond,
    /// The first argument, and as many as the second says, after that.
    FirstAndCounted,
}

/// A row of the command table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Spec {
    /// Identifies the command.
    pub(super) id: Name,
    /// The name, in lower case.
    pub name: &'static str,
    /// The number of words, including the name. If negative, its absolute value is the minimum.
    pub arity: i64,
    /// The flags, as named by Redis.
    pub flags: &'static [&'static str],
    /// Which arguments are keys.
    pub keys: Keys,
    /// The command's group in the manual.
    pub group: &'static str,
    /// The version of Redis that introduced the command.
    pub since: &'static str,
    /// A short description.
    pub summary: &'static str,
    /// What a user needs for it, beside rights to its keys.
    pub permission: Permission,
}

impl Spec {
    /// A command of another service of the node. The fields of [`Spec`] describe the parameters.
    pub const fn of_service(
        name: &'static str,
        arity: i64,
        permission: Permission,
        group: &'static str,
        summary: &'static str,
    ) -> Spec {
        let flags = if permission.is_change { WRITE_SLOW } else { READ_SLOW };
        let id = Name::Service;
        let keys = Keys::None;
        let since = "7.0.0";
        Spec { id, name, arity, flags, keys, group, since, summary, permission }
    }

    /// Whether a client may send it before it has authenticated.
    pub fn is_for_anybody(&self) -> bool {
        matches!(self.id, Name::Auth | Name::Hello | Name::Quit | Name::Reset)
    }

    /// Whether it is a command for hashes, sets, sorted sets or lists.
    pub fn is_for_collections(&self) -> bool {
        matches!(self.id, Name::Collection | Name::LaterCollection)
    }

    /// Whether members before [`APPLICATIONS_VERSION`](crate::APPLICATIONS_VERSION) do not know the command.
    pub fn is_recent(&self) -> bool {
        matches!(self.id, Name::LaterCollection | Name::Move | Name::Service)
    }

    /// Whether the command changes data.
    pub fn is_write(&self) -> bool {
        self.flags.contains(&"write")
    }

    /// Whether the command accepts this number of words, including the name.
    pub fn accepts(&self, words: usize) -> bool {
        let words = i64::try_from(words).unwrap_or(i64::MAX);
        if self.arity < 0 { words >= -self.arity } else { words == self.arity }
    }
}

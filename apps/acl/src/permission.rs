//! What commands and routes require of a user.

use base::codec::record;

/// A set of the categories that rules name with `@`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Categories(u64);

record!(Categories(bits));

/// The names of the categories. The index of a name is its bit, and bits are stored, so new names go to the
/// end. Some categories of Redis have no commands here.
#[rustfmt::skip]
const NAMES: [&str; 37] = [
    "all", "keyspace", "read", "write", "string", "bitmap", "pubsub", "admin", "fast", "slow",
    "dangerous", "connection", "transaction", "set", "sortedset", "list", "hash", "hyperloglog", "geo",
    "stream", "blocking", "scripting", "metrics", "machine", "mesh", "mesh-read", "containers",
    "containers-read", "ledger", "ledger-read", "members", "members-read", "trace", "trace-read",
    "security", "security-read", "backup",
];

impl Categories {
    /// The category that has everything.
    pub const ALL: Categories = Categories(1);

    /// The categories with these names, and `all`.
    ///
    /// # Panics
    /// If a name is unknown, which in a constant fails the build.
    pub const fn of(names: &[&str]) -> Categories {
        match names {
            [] => Categories::ALL,
            [first, rest @ ..] => {
                Categories::of(rest).and(Categories::named(first).expect("the category exists"))
            }
        }
    }

    /// The category with this name, in any case.
    pub const fn named(name: &str) -> Option<Categories> {
        let mut bit = 0;
        while bit < NAMES.len() {
            if NAMES[bit].eq_ignore_ascii_case(name) {
                return Some(Categories(1 << bit));
            }
            bit += 1;
        }
        None
    }

    /// The union of two sets.
    pub const fn and(self, other: Categories) -> Categories {
        Categories(self.0 | other.0)
    }

    /// Whether two sets have a category in common.
    pub const fn intersects(self, other: Categories) -> bool {
        self.0 & other.0 != 0
    }

    /// The names of the categories in the set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        (0..).zip(NAMES).filter(move |(bit, _)| self.0 >> bit & 1 == 1).map(|(_, name)| name)
    }

    /// The names of all categories but `all`.
    pub fn known() -> &'static [&'static str] {
        &NAMES[1..]
    }
}

/// A part of the cluster beyond the store. Each area has a category, and a smaller one for reading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Area {
    /// Services and routes.
    Mesh,
    /// Containers, images and placement.
    Containers,
    /// The ledger.
    Ledger,
    /// Consensus, membership, links, and the node's own reports.
    Members,
    /// Traces.
    Trace,
    /// Users, certificates, secrets and the audit trail.
    Security,
}

/// The names of the two categories of an area.
struct AreaNames {
    /// The category that allows everything in the area.
    all: &'static str,
    /// The category that allows only reading.
    read: &'static str,
}

impl Area {
    const fn names(self) -> AreaNames {
        match self {
            Area::Mesh => AreaNames { all: "mesh", read: "mesh-read" },
            Area::Containers => AreaNames { all: "containers", read: "containers-read" },
            Area::Ledger => AreaNames { all: "ledger", read: "ledger-read" },
            Area::Members => AreaNames { all: "members", read: "members-read" },
            Area::Trace => AreaNames { all: "trace", read: "trace-read" },
            Area::Security => AreaNames { all: "security", read: "security-read" },
        }
    }

    /// The permission to look at the area.
    pub const fn read(self) -> Permission {
        let AreaNames { all, read } = self.names();
        let categories = Categories::of(&[all, read, "dangerous"]);
        Permission { name: read, categories, is_change: false }
    }

    /// The permission to change the area.
    pub const fn change(self) -> Permission {
        let name = self.names().all;
        Permission { name, categories: Categories::of(&[name, "dangerous"]), is_change: true }
    }
}

/// What a command or a route requires. Everything beyond the store is in `@dangerous`, and in neither
/// `@read` nor `@write`, so that rules that were written for Redis grant no more here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Permission {
    /// The Redis command, perhaps as `command|subcommand`; or else the smallest category that grants it.
    pub name: &'static str,
    /// The categories that grant the permission.
    pub categories: Categories,
    /// Whether the command or route changes something.
    pub is_change: bool,
}

impl Permission {
    /// What every user may do.
    pub const ANY: Permission =
        Permission { name: "", categories: Categories(0), is_change: false };
    /// Reading `/metrics`.
    pub const METRICS: Permission = Permission {
        name: "metrics",
        categories: Categories::of(&["metrics", "dangerous"]),
        is_change: false,
    };
    /// Reading and replacing a node's disk and image, which amounts to every other permission.
    pub const MACHINE: Permission = Permission {
        name: "machine",
        categories: Categories::of(&["machine", "dangerous"]),
        is_change: true,
    };

    /// Reading a node's disk, and having a backup signed and recorded.
    pub const BACKUP: Permission = Permission {
        name: "backup",
        categories: Categories::of(&["backup", "machine", "dangerous"]),
        is_change: true,
    };

    /// This permission under the name of a Redis command, so that rules can also grant it by that name.
    pub const fn of_command(self, name: &'static str) -> Permission {
        Permission { name, ..self }
    }
}

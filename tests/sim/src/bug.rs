//! Planted bugs. A green run means nothing unless the checkers find them.

/// A bug in a service. Nodes only contain it with the feature `mutants`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// A bug in consensus.
    Raft(raft::Mutant),
    /// A bug in the key-value service.
    Kv(kv::Mutant),
    /// A bug in what runs containers.
    Containers(containers_service::slicing::ContainerMutant),
    /// The mesh confirms a removal while a shard still routes by an older version.
    RemovalsIgnoreShards,
}

impl Bug {
    /// All bugs.
    pub fn all() -> impl Iterator<Item = Bug> {
        let raft = raft::Mutant::ALL.into_iter().map(Bug::Raft);
        let containers = containers_service::slicing::ContainerMutant::ALL.map(Bug::Containers);
        raft.chain(kv::Mutant::ALL.map(Bug::Kv))
            .chain(containers)
            .chain([Bug::RemovalsIgnoreShards])
    }

    /// The name of the bug.
    pub fn name(self) -> String {
        match self {
            Bug::Raft(mutant) => format!("{mutant:?}"),
            Bug::Kv(mutant) => format!("{mutant:?}"),
            Bug::Containers(mutant) => format!("{mutant:?}"),
            Bug::RemovalsIgnoreShards => format!("{self:?}"),
        }
    }

    /// The bug with this name, ignoring case.
    pub fn parse(name: &str) -> Option<Bug> {
        Bug::all().find(|bug| bug.name().eq_ignore_ascii_case(name))
    }
}

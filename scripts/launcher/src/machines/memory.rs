//! How much memory the machines get. The image grows from release to release, so the size that a cluster was
//! created with may no longer be enough.

use std::fs;
use std::sync::atomic::{AtomicU32, Ordering};

use api::description::at_least_smallest;

use crate::{Local, layout, state};

/// More than the image can grow, so that any data that has fit under a release fits again.
const EXTRA_MIB: u32 = 16;
/// The end of the last line of a node whose data does not fit in its memory.
const LACKS_MEMORY: &str = "give it more memory";

/// The memory in MiB that the machines of a cluster start with.
pub fn machine_mib(cluster: &Local) -> u32 {
    let needs_more = cluster.nodes().any(|node| is_recorded(cluster, node));
    cluster.description.machine_mib() + if needs_more { EXTRA_MIB } else { 0 }
}

/// Tells the user if machines get more memory than was `asked` for. A command says so only once.
pub fn announce(asked_mib: u32, given_mib: u32) {
    static ANNOUNCED_MIB: AtomicU32 = AtomicU32::new(0);
    if given_mib > asked_mib && ANNOUNCED_MIB.swap(given_mib, Ordering::Relaxed) != given_mib {
        let reason = if given_mib > at_least_smallest(asked_mib) { "their data" } else { "a node" };
        eprintln!(
            "note: the machines get {given_mib} MiB of memory, because {asked_mib} MiB are too little for \
             {reason}"
        );
    }
}

/// Gives the machines more memory from their next start on, if that can help a node that has stopped with
/// this last line. Returns whether the node should be started again.
pub(super) fn enlarge_for(cluster: &Local, node: u16, last_line: &str) -> bool {
    let asked_mib = cluster.description.memory_mib;
    // Whoever reduces the memory is told that it is too little. The new size is saved once it has worked.
    let is_reduced =
        || state::load(&cluster.folder).ok().flatten().is_some_and(|it| it.memory_mib > asked_mib);
    last_line.ends_with(LACKS_MEMORY)
        && !is_recorded(cluster, node)
        && !is_reduced()
        && fs::write(cluster.join(layout::short_memory(node)), asked_mib.to_string()).is_ok()
}

/// Whether a node's data has not fit in the memory that is configured now.
fn is_recorded(cluster: &Local, node: u16) -> bool {
    let recorded = fs::read_to_string(cluster.join(layout::short_memory(node)));
    recorded.is_ok_and(|mib| mib.parse() == Ok(cluster.description.memory_mib))
}

#[cfg(test)]
mod tests {
    use api::description::Description;
    use api::folder::{Folder, Relative};
    use hostkit::state_dir::StateDir;

    use super::*;

    #[test]
    fn machines_get_what_a_node_needs_and_once_what_its_data_needs() {
        let state = tempfile::tempdir().unwrap();
        let folder = Folder::within(&StateDir::default(), state.path(), "small").unwrap();
        let _lock = folder.lock().unwrap();
        let with = |memory_mib| {
            Local::new(folder.clone(), Description { memory_mib, ..Description::example("small") })
        };
        let sizes = || [32, 47, 48, 50].map(|mib| machine_mib(&with(mib)));
        assert_eq!(sizes(), [48, 48, 48, 50]);

        state::save(&folder, &with(50).description).unwrap();
        fs::create_dir_all(with(50).join(Relative::node_folder(1))).unwrap();
        assert!(!enlarge_for(&with(50), 1, "unknown setting"));
        assert!(!enlarge_for(&with(48), 1, LACKS_MEMORY), "the user has reduced the memory");
        assert!(enlarge_for(&with(50), 1, LACKS_MEMORY));
        assert!(!enlarge_for(&with(50), 1, LACKS_MEMORY), "it has had its second try");
        assert_eq!(sizes(), [48, 48, 48, 66]);
    }
}

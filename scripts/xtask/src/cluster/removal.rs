//! `remove`: takes a node out of a running cluster.

use super::state::{Description, Folder};

/// Finishes the removals that were committed after their commands had ended.
pub(super) fn catch_up(_: &Folder, _: &mut Description) -> anyhow::Result<()> {
    Ok(())
}

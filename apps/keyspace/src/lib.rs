//! The memory of the key-value store: items in cells, and their indexes. It knows no protocol and no command.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod cells;
mod checks;
mod deadlines;
mod extension;
mod hash;
mod history;
mod item;
mod keyspace;
mod leases;
mod lending;
mod ordering;
mod ranges;
mod room;
mod saving;
mod table;
mod treap;
mod tree;
mod undo;
mod walk;

pub use cells::{Bookmark, CELL_BYTES, CONTENT_BYTES, CellId, Cells, Pieces};
pub use extension::Metadata;
pub use hash::position_of;
pub use history::{CHANGES_MAX, Change, Revisions};
pub use item::{Kind, NEVER, NewItem, item_cells};
pub use keyspace::{ENTRY_CELLS_MAX, Keyspace, Part, Properties, first_release_cost, tag_of};
pub use leases::{LEASE_CELLS, Lease};
pub use ranges::{Keys, Scan, Visit};
pub use room::LARGE_ENTRY_CELLS;
pub use saving::Lineage;

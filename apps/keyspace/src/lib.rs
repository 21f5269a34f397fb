//! The memory of the key-value store: items in cells, and their indexes. It knows no protocol and no command.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod cells;
mod checks;
mod collection;
mod databases;
mod deadlines;
mod extension;
mod hash;
mod history;
mod item;
mod keyspace;
mod leases;
mod lending;
mod listing;
mod ordering;
mod pins;
mod ranges;
mod room;
mod saving;
mod table;
mod treap;
mod tree;
mod undo;
mod walk;

pub use cells::{Bookmark, CELL_BYTES, CONTENT_BYTES, CellId, Cells, Pieces};
pub use collection::{
    COLLECTION_MAX_BYTES, Collection, ELEMENTS_MAX, Element, Finger, ROOTS_BYTES, TRANSIENT_CELLS,
    VALUE_ELEMENTS_MAX, VALUE_ENCODING_MAX_BYTES, Value, element_cells, netstring_bytes,
    write_netstring,
};
pub use databases::{WAITERS, tag_in};
pub use extension::Metadata;
pub use hash::{position_of, siphash};
pub use history::{CHANGES_MAX, Change, Revisions};
pub use item::{Kind, NEVER, NewItem, item_cells};
pub use keyspace::{ENTRY_CELLS_MAX, Keyspace, Part, Properties, first_release_cost, tag_of};
pub use leases::{LEASE_CELLS, Lease};
pub use ranges::{Keys, Scan, Visit};
pub use room::LARGE_ENTRY_CELLS;
pub use saving::Lineage;

//! The memory of the key-value store: items in cells, and their indexes. It knows no protocol and no command.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

mod cells;
mod deadlines;
mod hash;
mod item;
mod keyspace;
mod lending;
mod table;
mod walk;

pub use cells::{CELL_BYTES, CONTENT_BYTES, CellId, Cells, Pieces};
pub use hash::position_of;
pub use item::{NEVER, NewItem, item_cells};
pub use keyspace::{ENTRY_CELLS_MAX, Keyspace, Part, first_release_cost, tag_of};

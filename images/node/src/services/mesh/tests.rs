//! The mesh of a whole node.

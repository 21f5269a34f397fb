//! The routing.

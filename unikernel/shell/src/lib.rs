//! A shell on a serial line, for people and for programs on the same line. It is independent of the available
//! commands: the caller supplies the command table, and executes complete lines.
//!
//! - [`console`] combines everything: it takes bytes, and returns command lines and output. Log lines never
//!   garble the line being edited.
//! - [`keys`] decodes keys, [`editor`] edits a line, [`history`] remembers lines.
//! - [`commands`] matches lines against the table, completes them, and generates help texts.
//! - [`words`] splits a line into words.
//! - [`report`] formats the output of a command as text for people, or as JSON for programs.
//!
//! # Requests from programs
//!
//! ```text
//! RS tag SP command LF               tag: 1 to 16 of 0-9 a-z
//! STX tag LF output ETX status LF     status: 0, or 1 if the command failed, 2 if it was not understood
//! ```
//!
//! RS, STX and ETX are the bytes 30, 2 and 3; they do not occur anywhere else. Log lines are printed between
//! answers, never within one.
//!
//! The command `!sync` is answered when all lines that were typed before it have been. Its output is the
//! number of lines typed so far, and its status the highest of theirs since the previous `!sync`.
#![cfg_attr(not(test), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod commands;
pub mod console;
pub mod editor;
pub mod history;
pub mod keys;
pub mod report;
pub mod words;

pub use commands::{Command, CommandTable, Match, distance};
pub use console::{Console, Line, Source};
pub use editor::LINE_MAX;
pub use report::{Listing, ListingBuilder, Record, Report, Value};

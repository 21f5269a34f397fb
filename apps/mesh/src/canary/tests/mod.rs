//! Tests of the judgement, and of nodes that exchange reports.

mod cluster;
mod verdicts;

//! Tests of a group of members: scenarios, randomized runs, and transcripts.

mod behaviour;
mod check_quorum;
mod cluster;
mod company;
mod discard_damaged;
mod disk;
mod flow;
mod leadership;
mod load;
mod members;
mod named;
mod reads;
mod recall;
mod repair;
mod silence;
mod snapshots;
mod spares;
mod split_votes;
mod stage;
mod steps;
mod transcripts;
mod words;

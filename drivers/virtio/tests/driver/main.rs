//! The drivers with simulated devices. Tests that run on both kinds of ring are programs of their own.

mod liar;
mod liar_control;
mod mmio;
mod offloads;
mod pairs;
mod pci;
mod reminders;
mod threads;

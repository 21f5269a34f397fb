//! The drivers with simulated devices. Tests that run on both kinds of ring are programs of their own.

mod faulty;
mod faulty_control;
mod mmio;
mod offloads;
mod pairs;
mod pci;
mod threads;

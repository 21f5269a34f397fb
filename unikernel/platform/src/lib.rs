//! The machine under a node: boot, memory, clock, interrupts, console and power control.
//!
//! This is the only crate that depends on the kernel. Its interface is simple: a [`memory::Arena`] that
//! devices can access, a [`clock::Clock`], a way to [`idle`] until something happens, a serial port, and
//! random numbers. All other crates can be built for any host without it.
//!
//! The node runs to completion as the kernel's first and only task, with interrupts disabled; they are only
//! enabled while [`idle::Idle::wait`] has halted the processor, and do nothing but wake it. Only the
//! [`watchdog`] interrupts its work, except in [`ring3`]. Further [`processors`] run in the same way, but
//! without the kernel.
#![no_std]
#![feature(abi_x86_interrupt)]

extern crate alloc;
// Provides `_start`, an allocator and a panic handler, which are linked by name.
extern crate hermit;

mod apic;
pub mod backtrace;
pub mod boot;
pub mod buttons;
mod calibration;
pub mod clock;
pub mod continuity;
pub mod devices;
pub mod entropy;
pub mod firmware;
pub mod heap;
pub mod idle;
pub mod instructions;
pub mod interrupts;
mod ioapic;
mod kvm;
pub mod memory;
pub mod mmio;
mod paging;
pub mod pci;
pub mod power;
pub mod processors;
pub mod ring3;
mod rtc;
pub mod screen;
pub mod serial;
pub mod trial;
pub mod watchdog;

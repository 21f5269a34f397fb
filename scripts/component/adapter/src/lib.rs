//! WASI 0.2 on top of WASI preview 1. The crate `component` joins this module with those of a component, the
//! guest, so all of its state is in the program's memory and part of a snapshot.
//!
//! A guest that breaks a rule of an interface traps, as the specification demands. Here that is a panic.
#![no_std]

extern crate alloc;

mod abi;
mod channel;
mod cli;
mod config;
mod event_loop;
mod filesystem;
mod handles;
mod heap;
mod http;
mod http_error;
mod io;
mod joiner;
mod keys;
mod keyvalue;
mod logging;
mod memory;
mod pool;
mod sockets;
mod store;
mod stream;
mod system;
mod wait;

use core::cell::{RefCell, RefMut};

/// A static variable.
struct Global<T>(RefCell<T>);

// SAFETY: a program has one thread.
unsafe impl<T> Sync for Global<T> {}

impl<T> Global<T> {
    const fn new(value: T) -> Global<T> {
        Global(RefCell::new(value))
    }

    #[inline(always)]
    fn get(&self) -> RefMut<'_, T> {
        self.0.borrow_mut()
    }
}

abi::exports! { "adapter":
    "run"() -> () {
        start();
        cli::exit(joiner::run())
    }
    "serve"() -> () {
        start();
        event_loop::serve()
    }
    "memory.size"() -> u32 { memory::guest_pages() }
    "memory.grow"(pages: u32) -> u32 { memory::grow_guest(pages).unwrap_or(u32::MAX) }
}

fn start() {
    system::find_preopens();
    joiner::instantiate();
}

#[panic_handler]
fn panic(info: &core::panic::PanicInfo<'_>) -> ! {
    system::log(info.message().as_str().unwrap_or("internal error"));
    core::arch::wasm32::unreachable()
}

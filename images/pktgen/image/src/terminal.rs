//! The console on the serial port. It never waits for the port: output that does not fit is sent later.
//!
//! A Unix socket holds a few hundred bytes that were written one by one. When it is full, QEMU's main loop
//! has to notice that there is space again, which may take long on a busy host. If the end of an answer were
//! dropped, it would look as if there were no answer.

use alloc::format;
use alloc::vec::Vec;
use core::fmt::Display;

use base::{Duration, Instant};
use pktgen::{Worker, commands};
use platform::clock::Clock;
use platform::power::{self, Exit};
use platform::serial::Serial;
use shell::Console;

/// Delay before the next attempt when the port was full.
const TRY_AGAIN_AFTER: Duration = Duration::from_millis(5);

/// The shell, attached to the serial port.
pub(crate) struct Terminal {
    console: Console,
    serial: Serial,
    /// Output that was not sent yet.
    unsent: Vec<u8>,
}

impl Terminal {
    /// Prints a greeting.
    pub(crate) fn new(greeting: &dyn Display) -> Terminal {
        let mut console = commands::console();
        console.print_log(&format!("pktgen: {greeting}; 'help' lists the commands"));
        let (serial, unsent) = (Serial::new(), Vec::new());
        let mut terminal = Terminal { console, serial, unsent };
        terminal.send();
        terminal
    }

    /// Handles input once the previous answer is sent. Returns true if there was none.
    pub(crate) fn serve(&mut self, worker: &mut Worker, clock: Clock) -> bool {
        self.send();
        if !self.unsent.is_empty() {
            return true;
        }
        let mut bytes = [0; shell::console::READ_BYTES];
        let room = self.console.room();
        let count = self.serial.read(&mut bytes[..room]);
        self.console.handle_bytes(&bytes[..count]);
        while let Some(line) = self.console.poll_line() {
            let is_over = commands::execute(&line, &mut self.console, worker, move || clock.now());
            self.send();
            if is_over {
                self.serial.write_all(&self.unsent);
                power::exit(Exit::PowerOff)
            }
        }
        self.send();
        // The port does not interrupt again until it was empty.
        count == 0 && room > 0
    }

    /// When to call `serve` again, if there is unsent output.
    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        (!self.unsent.is_empty()).then_some(now + TRY_AGAIN_AFTER)
    }

    fn send(&mut self) {
        while let Some(output) = self.console.poll_output() {
            self.unsent.extend_from_slice(&output);
        }
        let count = self.serial.write(&self.unsent);
        self.unsent.drain(..count);
    }
}

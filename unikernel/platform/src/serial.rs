//! The serial port COM1 (a 16550 UART), which is the console of the node. Only final messages wait for it.

use core::fmt;
use core::sync::atomic::{AtomicU16, Ordering};

use uart_16550::SerialPort;
use x86_64::instructions::port::Port;

const COM1: u16 = 0x3f8;

/// Offsets of registers. With `DIVISOR_ACCESS`, the first two are the divisor of the baud rate.
const DATA: u16 = 0;
const INTERRUPT_ENABLE: u16 = 1;
const FIFO_CONTROL: u16 = 2;
const LINE_CONTROL: u16 = 3;
const MODEM_CONTROL: u16 = 4;

const DIVISOR_ACCESS: u8 = 0x80;
const DIVISOR_38400_BAUD: u8 = 3;
const EIGHT_BITS: u8 = 0x03;
const LOOPBACK: u8 = 0x10;
/// DTR, RTS, and the output that connects the interrupt line.
const READY: u8 = 0x0b;
/// Enables the FIFOs, with an interrupt at 14 bytes.
const FIFOS_ON: u8 = 0xc1;
const ON_INPUT: u8 = 0x01;

/// The byte that arrived before the port was initialized, or `NO_BYTE`.
static EARLY: AtomicU16 = AtomicU16::new(NO_BYTE);
const NO_BYTE: u16 = u16::MAX;

/// Initializes the port without losing input that arrived during the boot, as the kernel's driver would.
///
/// Until now the port has held one byte, and the hypervisor the rest. Enabling the FIFOs discards that byte,
/// so it is read first; in loopback mode, because otherwise QEMU delivers the next one at once.
pub(crate) fn initialize() {
    // SAFETY: these are the registers of COM1, which nothing else uses at this time.
    let set = |register, value: u8| unsafe { Port::new(COM1 + register).write(value) };
    set(LINE_CONTROL, DIVISOR_ACCESS);
    set(DATA, DIVISOR_38400_BAUD);
    set(INTERRUPT_ENABLE, 0);
    set(LINE_CONTROL, EIGHT_BITS);
    set(MODEM_CONTROL, LOOPBACK);
    let early = Serial::new().port.try_receive();
    set(FIFO_CONTROL, FIFOS_ON);
    set(MODEM_CONTROL, READY);
    set(INTERRUPT_ENABLE, ON_INPUT);
    EARLY.store(early.map_or(NO_BYTE, u16::from), Ordering::Relaxed);
}

/// Access to COM1.
#[derive(Debug)]
pub struct Serial {
    port: SerialPort,
}

impl Serial {
    /// Maximum number of attempts to write a final message: a blocked reader must not keep a node running.
    const ATTEMPTS_MAX: usize = 100_000;

    /// Access to COM1.
    pub fn new() -> Serial {
        // SAFETY: COM1 is at this address on every machine that is supported, and access is not shared:
        // the node has one thread, and the kernel writes only when it ends the machine.
        Serial { port: unsafe { SerialPort::new(COM1) } }
    }

    /// Reads received bytes into `room`; returns their number. If that fills `room`, call it again before
    /// halting: the port only interrupts again after it was empty.
    pub fn read(&mut self, room: &mut [u8]) -> usize {
        let mut count = 0;
        for index in room {
            let early = u8::try_from(EARLY.load(Ordering::Relaxed)).ok();
            let Some(byte) = early.or_else(|| self.port.try_receive().ok()) else { break };
            EARLY.store(NO_BYTE, Ordering::Relaxed);
            *index = byte;
            count += 1;
        }
        count
    }

    /// Writes as many bytes as the port accepts now; returns their number.
    pub fn write(&mut self, bytes: &[u8]) -> usize {
        bytes.iter().take_while(|&&byte| self.port.try_send_raw(byte).is_ok()).count()
    }

    /// Writes all bytes, and waits if necessary; for messages before the main loop has started and after it
    /// has ended.
    pub fn write_all(&mut self, mut bytes: &[u8]) {
        let mut attempts = Serial::ATTEMPTS_MAX;
        while !bytes.is_empty() && attempts > 0 {
            let count = self.write(bytes);
            bytes = &bytes[count..];
            attempts -= usize::from(count == 0);
        }
    }

    /// Waits for a limited time until all bytes are sent.
    pub fn flush(&mut self) {
        self.write_all(b"");
    }
}

impl Default for Serial {
    fn default() -> Serial {
        Serial::new()
    }
}

impl fmt::Write for Serial {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for line in text.split_inclusive('\n') {
            match line.strip_suffix('\n') {
                Some(line) => {
                    self.write_all(line.as_bytes());
                    self.write_all(b"\r\n");
                }
                None => self.write_all(line.as_bytes()),
            }
        }
        Ok(())
    }
}

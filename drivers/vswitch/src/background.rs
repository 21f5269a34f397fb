//! Threads that do what may block, so that the forwarding thread never does.

use std::io;
use std::thread::Builder;

use nix::sys::signal::{SigSet, SigmaskHow};

/// Starts a thread that receives no signals: they are for the thread that the program expects them in.
///
/// # Errors
/// If the process cannot have another thread.
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let before = SigSet::all().thread_swap_mask(SigmaskHow::SIG_SETMASK)?;
    let spawned = Builder::new().name(name.into()).spawn(run);
    before.thread_set_mask()?;
    spawned.map(drop)
}

//! The thread of a capture.

use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use super::output::Output;
use super::{BATCH_BYTES, Batch, DRAIN_TIMEOUT, Shared};

/// The writer looks for frames this often, because waking it would cost the forwarding thread system calls.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Writes batches until the capture is stopped or the output fails, and then says why it has ended.
pub(super) fn run(port: &str, output: Output, batches: &Receiver<Batch>, shared: &Shared) {
    let reason = match copy(output, batches, shared) {
        Ok(()) => "stopped".into(),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => "the reader has left".into(),
        Err(error) => error.to_string(),
    };
    log::info!("port {port}: the capture has ended: {reason}");
    shared.ended.get_or_init(|| reason);
}

fn copy(mut output: Output, batches: &Receiver<Batch>, shared: &Shared) -> io::Result<()> {
    let may_wait = || {
        if shared.is_stopped_for(DRAIN_TIMEOUT) {
            return Err(io::Error::other("stopped; the last frames could not be written in time"));
        }
        Ok(())
    };
    while !output.is_ready()? {
        if shared.stopped.get().is_some() {
            return Err(io::Error::other("stopped; nobody has opened the pipe"));
        }
        std::thread::sleep(LOOK_EVERY);
    }
    loop {
        // Read first: all batches are in the queue before the capture counts as stopped.
        let is_stopped = shared.stopped.get().is_some();
        let batch = gather(batches);
        if batch.frames > 0 {
            may_wait()?;
            output.write(&batch.bytes, may_wait)?;
            shared.written.fetch_add(batch.frames, Ordering::Relaxed);
            shared.queued_bytes.fetch_sub(batch.bytes.len(), Ordering::Relaxed);
        } else if is_stopped {
            return Ok(());
        } else {
            output.rest(LOOK_EVERY)?;
        }
    }
}

/// Joins small batches, for fewer writes.
fn gather(batches: &Receiver<Batch>) -> Batch {
    let mut all = batches.try_recv().unwrap_or_default();
    while all.bytes.len() < BATCH_BYTES
        && let Ok(batch) = batches.try_recv()
    {
        all.bytes.extend_from_slice(&batch.bytes);
        all.frames += batch.frames;
    }
    all
}

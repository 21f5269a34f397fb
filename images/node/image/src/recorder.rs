//! Keeps the end of the node's log on the disk, for the next start. It shares the disk's driver with the
//! event loop, so that it can still write after a panic.

use alloc::boxed::Box;
use alloc::rc::Rc;
use core::cell::{RefCell, RefMut};
use core::fmt::Display;

use base::{Duration, Instant};
use block::{BlockCompletion, BlockDevice, BlockRequest, Operation, SECTOR_BYTES};
use bootdisk::area::{self, Ending, LogTail};
use node::Node;
use platform::clock::Clock;
use platform::power::FailureHandler;
use pool::Pool;
use virtio::VirtioBlk;
use virtio::transport::Transport;

/// The tag of the recorder's requests. Those of the node never have all bits set.
const TAG: u64 = u64::MAX;
/// The log is written at most this often, so that a slow disk stays free for the cluster's data.
const WRITE_EVERY: Duration = Duration::from_secs(2);
/// The disk may be the reason why the node ends, so it waits no longer for its last write.
const LAST_WRITE_WITHIN: Duration = Duration::from_secs(1);

/// The log of this run, and where it goes.
pub struct Recorder {
    tail: LogTail,
    /// The first sector of the machine's area, counted from the start of the disk.
    area_sector: u64,
    /// One buffer, so that there is never more than one write.
    buffer: Pool,
    /// The date at which the clock began, in seconds since 1970.
    origin_unix_seconds: u64,
    /// Whether there are lines that no write has taken.
    has_news: bool,
    write_at: Instant,
}

impl Recorder {
    /// The size of the buffer.
    pub const BUFFER_BYTES: usize = area::LOG.slot_bytes;

    /// A recorder that starts at this date, in milliseconds since 1970.
    pub fn new(tail: LogTail, area_sector: u64, buffer: Pool, unix_ms: u64) -> Recorder {
        let now = Clock::new().now();
        let origin_unix_seconds = unix_ms.saturating_sub(now.as_millis()) / 1_000;
        Recorder { tail, area_sector, buffer, origin_unix_seconds, has_news: false, write_at: now }
    }

    /// Begins a write, unless one is in progress or the disk's queue is full.
    #[optimize(size)]
    fn write(&mut self, disk: &mut dyn BlockDevice, now: Instant) {
        let Some(mut buffer) = self.buffer.allocate() else { return };
        self.tail.encode(self.origin_unix_seconds + now.as_millis() / 1_000, &mut buffer);
        let sectors = (Recorder::BUFFER_BYTES / SECTOR_BYTES) as u32;
        let operation = Operation::Write { sector: self.area_sector + self.tail.sector(), sectors };
        self.has_news =
            disk.submit(BlockRequest { tag: TAG, operation, buffer: Some(buffer) }).is_err();
        self.write_at = now + WRITE_EVERY;
    }

    /// Writes the log with the reason for its end, and waits for that.
    #[optimize(size)]
    fn finish(&mut self, disk: &mut dyn BlockDevice, ending: Ending<&dyn Display>) {
        self.tail.end(ending);
        self.has_news = true;
        let clock = Clock::new();
        let deadline = clock.now() + LAST_WRITE_WITHIN;
        while clock.now() < deadline {
            if self.has_news {
                self.write(disk, clock.now());
            }
            match disk.poll() {
                Some(BlockCompletion { tag: TAG, .. }) if !self.has_news => return,
                Some(BlockCompletion { tag: TAG, .. }) | None => core::hint::spin_loop(),
                // A panic may have interrupted the pool of its buffer.
                Some(other) => core::mem::forget(other),
            }
        }
    }
}

struct Shared<T: Transport> {
    driver: VirtioBlk<T>,
    recorder: Option<Recorder>,
}

impl<T: Transport> Shared<T> {
    fn finish(&mut self, ending: Ending<&dyn Display>) {
        if let Some(recorder) = &mut self.recorder {
            recorder.finish(&mut self.driver, ending);
        }
    }
}

/// The node's disk, with its recorder if it has one.
pub struct RecordedDisk<T: Transport> {
    shared: Rc<RefCell<Shared<T>>>,
    /// The number of the last line that the recorder has got.
    last_line: u64,
}

impl<T: Transport> RecordedDisk<T> {
    /// Joins the two.
    pub fn new(driver: VirtioBlk<T>, recorder: Option<Recorder>) -> RecordedDisk<T> {
        RecordedDisk { shared: Rc::new(RefCell::new(Shared { driver, recorder })), last_line: 0 }
    }

    /// What records a failure. It does nothing if the failure has interrupted the driver or the recorder.
    pub fn failure_handler(&self) -> FailureHandler
    where
        T: 'static,
    {
        let shared = Rc::downgrade(&self.shared);
        Box::new(move |reason| {
            if let Some(Ok(mut shared)) = shared.upgrade().as_deref().map(RefCell::try_borrow_mut) {
                shared.finish(Ending::Failed(reason));
            }
        })
    }

    /// The driver. Completions must be taken with [`RecordedDisk::poll`].
    #[inline]
    pub fn driver(&self) -> RefMut<'_, VirtioBlk<T>> {
        RefMut::map(self.shared.borrow_mut(), |it| &mut it.driver)
    }

    /// The next completed request of the node.
    #[inline]
    pub fn poll(&self) -> Option<BlockCompletion> {
        let mut driver = self.driver();
        // A write of the log that has failed is made up for by the next one.
        core::iter::from_fn(|| driver.poll()).find(|it| it.tag != TAG)
    }

    /// Takes the lines that the node has added to its log.
    #[inline]
    pub fn follow(&mut self, node: &Node) {
        if node.log().count() != self.last_line {
            self.take_lines(node);
        }
    }

    #[cold]
    #[optimize(size)]
    fn take_lines(&mut self, node: &Node) {
        let known = core::mem::replace(&mut self.last_line, node.log().count());
        if let Some(recorder) = &mut self.shared.borrow_mut().recorder {
            let lines = node.log().numbered_lines().filter(|(number, _)| *number > known);
            lines.for_each(|(_, line)| recorder.tail.push(line));
            recorder.has_news = true;
        }
    }

    /// Writes the log if that is due. Call it about once a second.
    pub fn record(&self, now: Instant) {
        let Shared { driver, recorder } = &mut *self.shared.borrow_mut();
        if let Some(recorder) = recorder.as_mut().filter(|it| it.has_news && it.write_at <= now) {
            recorder.write(driver, now);
        }
    }

    /// Writes the log with the reason for its end. The node must not use the disk afterwards.
    pub fn finish(&self, ending: Ending<&dyn Display>) {
        self.shared.borrow_mut().finish(ending);
    }
}

//! Receives images in parts: each is validated, measured and written to the disk.
//!
//! Validating a large one takes megabytes, so there is one upload at a time. Others wait.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;

use base::limits::{SCHED_IMAGE_GRACE_MS, UPLOAD_IDLE_MAX_MS};
use base::{Duration, Instant};
use blobs::Store;
use bytes::{Buf, Bytes};
use crypto::Digest;
use net::http;
use sched::Name;
use sched::state::{Command, State};
use service::{Effect, ErrorCode, NEXT_PART, RequestId, Response, ServiceError, invalid};
use wasm::Translator;

use super::outbox::{Awaited, Outbox};
use super::programs;
use super::translation::{Purpose, Translation};
use crate::request::Request;

const IDLE_MAX: Duration = Duration::from_millis(UPLOAD_IDLE_MAX_MS);
/// On a full disk, an upload waits this long for the room of deleted images.
const ROOM_WAIT_MAX: Duration = Duration::from_millis(SCHED_IMAGE_GRACE_MS + 2_000);
/// How often an upload that waits for room tries to write.
const ROOM_RETRY: Duration = Duration::from_millis(250);
const GIVEN_UP: ServiceError =
    ServiceError::new(ErrorCode::Busy, "the upload has stalled, and was given up: send it again");

/// An image that is on this node's disk, and the request that waits for it.
pub(super) struct Stored {
    pub(super) id: RequestId,
    pub(super) name: Name,
    pub(super) size_bytes: u32,
    pub(super) code_bytes: u32,
}

/// A part of an image, and the request that has brought it.
struct Part {
    id: RequestId,
    connection: u64,
    name: Name,
    untranslated: Bytes,
    unwritten: Bytes,
    is_last: bool,
}

enum Stage {
    /// The client has until then to send the next part.
    Receiving {
        until: Instant,
    },
    Working {
        part: Part,
        is_blocked: bool,
    },
    Committing(Stored),
}

struct Upload {
    connection: u64,
    write: blobs::Id,
    /// `None` while a worker has it, and once it is finished.
    translation: Option<Box<Translation>>,
    size_bytes: usize,
    stage: Stage,
    /// Until when the upload may wait for room, once it has begun to.
    waits_until: Option<Instant>,
    /// When the upload tries to write again.
    retry_at: Option<Instant>,
    /// The oldest image of those that it has last asked the scheduler to release.
    released: Option<Digest>,
}

pub(super) struct Uploads {
    limits: wasm::Limits,
    current: Option<Upload>,
    /// The first parts of the uploads that wait. Their memory is counted with their connections.
    queue: VecDeque<Part>,
    /// Whether a worker has a translation. Even if that upload is given up, the next waits for its memory.
    is_lent: bool,
}

impl Uploads {
    /// An image is rejected if validating it takes more than `translated_bytes`.
    pub(super) fn new(translated_bytes: usize) -> Uploads {
        let limits = wasm::Limits { translated_bytes, ..wasm::Limits::default() };
        Uploads { limits, current: None, queue: VecDeque::new(), is_lent: false }
    }

    pub(super) fn handle_part(
        &mut self,
        id: RequestId,
        request: &Request,
        outbox: &mut Outbox,
    ) -> Result<(), ServiceError> {
        let net::http::BodyPart { connection, offset, is_last } = request.part;
        let name = request.name()?;
        let bytes = request.body.clone();
        let part =
            Part { id, connection, name, untranslated: bytes.clone(), unwritten: bytes, is_last };
        if offset == 0 {
            self.queue.push_back(part);
        } else {
            let is_continued =
                |it: &&mut Upload| it.connection == connection && it.size_bytes == offset;
            self.current.as_mut().filter(is_continued).ok_or(GIVEN_UP)?.take(part);
        }
        outbox.effects.push_back(Effect::Defer(id));
        Ok(())
    }

    /// The client of this request has left. An image that is complete is stored nevertheless.
    pub(super) fn cancel(&mut self, id: RequestId, store: &mut Store) {
        self.queue.retain(|part| part.id != id);
        if matches!(&self.current, Some(Upload { stage: Stage::Working { part, .. }, .. }) if part.id == id)
        {
            self.give_up(store);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.current.is_none() && !self.is_lent && self.queue.is_empty()
    }

    /// Whether the next upload can begin once there is memory for it.
    pub(super) fn has_next(&self) -> bool {
        self.current.is_none() && !self.is_lent && !self.queue.is_empty()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        match self.current.as_ref()? {
            Upload { stage: Stage::Receiving { until }, .. } => Some(*until),
            upload => upload.retry_at,
        }
    }

    pub(super) fn handle_timeout(&mut self, store: &mut Store, now: Instant) {
        if self.current.as_mut().and_then(|it| it.retry_at.take_if(|at| *at <= now)).is_some() {
            self.handle_writable();
        } else if self.poll_timeout().is_some_and(|until| until <= now) {
            self.give_up(store);
        }
    }

    /// Whether [`Uploads::work`] would make progress.
    pub(super) fn has_work(&self) -> bool {
        matches!(self.current, Some(Upload { stage: Stage::Working { is_blocked: false, .. }, .. }))
            && !self.is_lent
    }

    /// Gives the translation away if it has bytes to work on.
    pub(super) fn lend(&mut self) -> Option<Box<Translation>> {
        let translation = self.current.as_mut()?.translation.take_if(|it| it.has_bytes())?;
        self.is_lent = true;
        Some(translation)
    }

    /// Undoes [`Uploads::lend`].
    pub(super) fn take_back(&mut self, translation: Box<Translation>) {
        self.is_lent = false;
        if let Some(upload) = &mut self.current {
            upload.translation = Some(translation);
        }
    }

    /// Does a bounded amount of work.
    pub(super) fn work(
        &mut self,
        store: &mut Store,
        state: &State,
        outbox: &mut Outbox,
        now: Instant,
    ) {
        let budget = self.limits.translated_bytes;
        if let Some(Err(error)) =
            self.current.as_mut().map(|it| it.work(budget, store, state, outbox, now))
        {
            self.fail(error, store, outbox);
        }
    }

    pub(super) fn handle_writable(&mut self) {
        if let Some(Upload { stage: Stage::Working { is_blocked, .. }, .. }) = &mut self.current {
            *is_blocked = false;
        }
    }

    /// Returns the upload if it has succeeded.
    pub(super) fn handle_written(
        &mut self,
        write: blobs::Id,
        result: Result<Digest, blobs::Error>,
        store: &mut Store,
        outbox: &mut Outbox,
    ) -> Option<Stored> {
        self.current.as_ref().filter(|upload| upload.write == write)?;
        if let Err(error) = result {
            self.fail(not_stored(error, 0, store), store, outbox);
        }
        match self.current.take()?.stage {
            Stage::Committing(stored) => Some(stored),
            _ => unreachable!("a write succeeds only after its commit"),
        }
    }

    pub(super) fn begin(&mut self, store: &mut Store, outbox: &mut Outbox) {
        let Some(part) = self.queue.pop_front() else { return };
        match store.begin() {
            Ok(write) => {
                store.skip_hashing(write);
                let translator = Translator::measuring(&self.limits);
                let connection = part.connection;
                let stage = Stage::Receiving { until: Instant::ORIGIN };
                let upload = Upload {
                    connection,
                    write,
                    translation: Some(Translation::new(Purpose::Upload, translator)),
                    size_bytes: 0,
                    stage,
                    waits_until: None,
                    retry_at: None,
                    released: None,
                };
                self.current.insert(upload).take(part);
            }
            Err(error) => outbox
                .respond(part.id, Response::Error(not_stored(error, part.unwritten.len(), store))),
        }
    }

    fn fail(&mut self, error: ServiceError, store: &mut Store, outbox: &mut Outbox) {
        if let Some(
            Stage::Working { part: Part { id, .. }, .. } | Stage::Committing(Stored { id, .. }),
        ) = self.give_up(store)
        {
            outbox.respond(id, Response::Error(error));
        }
    }

    fn give_up(&mut self, store: &mut Store) -> Option<Stage> {
        let upload = self.current.take()?;
        store.abort(upload.write);
        Some(upload.stage)
    }
}

impl Upload {
    fn take(&mut self, part: Part) {
        self.size_bytes += part.unwritten.len();
        self.stage = Stage::Working { part, is_blocked: false };
    }

    /// Translates a piece of the part, or else writes it, or else finishes it.
    fn work(
        &mut self,
        budget_bytes: usize,
        store: &mut Store,
        state: &State,
        outbox: &mut Outbox,
        now: Instant,
    ) -> Result<(), ServiceError> {
        let (Stage::Working { part, is_blocked }, Some(translation)) =
            (&mut self.stage, &mut self.translation)
        else {
            return Ok(());
        };
        if let Some(error) = translation.error() {
            return Err(invalid(programs::explain(*error, budget_bytes)));
        } else if translation.has_bytes() {
            translation.step();
        } else if !part.untranslated.is_empty() {
            translation.add(core::mem::take(&mut part.untranslated));
        } else if !part.unwritten.is_empty() {
            let written = store.write(self.write, &part.unwritten);
            let is_full = matches!(written, Err(blobs::Error::Full));
            if is_full && store.digests().any(|digest| !state.images().contains_key(&digest)) {
                self.waits_until.get_or_insert(now + ROOM_WAIT_MAX);
            } else if is_full
                && release_spare(&mut self.released, self.size_bytes, store, state, outbox)
            {
                self.waits_until = Some(now + ROOM_WAIT_MAX);
            }
            self.retry_at =
                self.waits_until.filter(|until| is_full && now < *until).map(|_| now + ROOM_RETRY);
            let count = match self.retry_at {
                Some(_) => 0,
                None => written.map_err(|it| not_stored(it, self.size_bytes, store))?,
            };
            part.unwritten.advance(count);
            *is_blocked = count == 0;
        } else if !part.is_last {
            outbox.respond(part.id, Response::Http(Box::new(http::Response::text(NEXT_PART, ""))));
            self.stage = Stage::Receiving { until: now + IDLE_MAX };
        } else if let Some(translation) = self.translation.take() {
            let module = Arc::new(translation.finish().map_err(invalid)?);
            let code_bytes = programs::bytes_to_borrow(module.heap_bytes(), budget_bytes);
            let digest = wasi::Program::new(module).map_err(invalid)?.module().digest();
            store
                .commit(self.write, digest)
                .map_err(|it| not_stored(it, self.size_bytes, store))?;
            let id = part.id;
            let name = part.name.clone();
            let size_bytes = self.size_bytes as u32;
            self.stage = Stage::Committing(Stored { id, name, size_bytes, code_bytes });
        }
        Ok(())
    }
}

/// Asks the scheduler to release the oldest images of previous revisions on this disk, unless the first
/// of them is `released` already. Returns whether it has asked.
///
/// Their room takes seconds to become free, so it asks for as much again as the upload has so far.
fn release_spare(
    released: &mut Option<Digest>,
    wanted_bytes: usize,
    store: &Store,
    state: &State,
    outbox: &mut Outbox,
) -> bool {
    let spare = || state.spare_images().filter(|it| store.digests().any(|own| own == *it));
    let oldest = spare().next();
    if oldest.is_none() || core::mem::replace(released, oldest) == oldest {
        return false;
    }
    let mut freed_bytes = 0;
    for digest in spare() {
        outbox.propose(Awaited::Nothing, Command::ReleaseImage { digest }.encode());
        freed_bytes += state.images()[&digest].size_bytes as usize;
        if freed_bytes >= wanted_bytes {
            break;
        }
    }
    true
}

/// The error for an image that fails after so many of its bytes have arrived.
fn not_stored(error: blobs::Error, size_bytes: usize, store: &Store) -> ServiceError {
    let (code, advice) = match error {
        blobs::Error::Full => (
            ErrorCode::Full,
            format_args!(
                "it needs at least {size_bytes} bytes, which other images do not leave of the {} that all \
                 get: delete images, or create the cluster with larger disks ('coterie up --disk-size')",
                store.capacity_bytes()
            ),
        ),
        _ => (ErrorCode::Busy, format_args!("try again, or use another node")),
    };
    ServiceError::of(code, format_args!("the image is not stored: {error}; {advice}"))
}

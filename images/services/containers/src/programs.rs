//! The translated images of a node, which all replicas share.
//!
//! Small programs share a budget. A large one borrows what the log has set aside for it, and uses that budget
//! only if it has grown since it was measured, with a new version of the runtime.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;

use base::LiteMap;
use blobs::Store;
use bytes::Bytes;
use crypto::{Digest, Hasher};
use sched::state::Revision;
use wasi::Program;
use wasm::{Problem, TranslateError, Translator};

use super::translation::{Purpose, Translation};

/// A program that needs more than this is large, so that a few cannot use up the budget.
const SMALL_MAX_BYTES: usize = 1 << 20;
/// Translation needs one part in so many of a program's size for a while, and this much more.
const SCRATCH_PART: usize = 16;
const SCRATCH_BYTES: usize = 256 << 10;
/// While a large program is loaded, it holds one part in so many of the free budget.
const EXCESS_PART: usize = 4;

/// Why there is no program.
pub(super) enum Failure {
    /// The copy on the disk cannot be read, or has another digest.
    Damaged,
    /// The copy is intact, but this node cannot run it, for this reason.
    Rejected(String),
}

/// A program that is ready to run.
struct Loaded {
    /// Each replica that runs the program has a reference.
    program: Arc<Program>,
    /// The memory that a large program has borrowed; 0 for a small one.
    borrowed_bytes: usize,
}

impl Loaded {
    fn is_running(&self) -> bool {
        Arc::strong_count(&self.program) > 1
    }

    fn heap_bytes(&self) -> usize {
        self.program.module().heap_bytes()
    }
}

/// An image that is being read and translated.
struct Load {
    digest: Digest,
    borrowed_bytes: usize,
    /// The part of the budget that the translation may use.
    local_bytes: usize,
    /// `None` while a worker has it. The load then stays, because it accounts for that memory.
    translation: Option<Box<Translation>>,
    is_wanted: bool,
    /// Set in the second attempt, which is made because a disk may return a wrong sector once. That attempt
    /// reads on after an error: only the digest tells whether damage is the cause.
    hasher: Option<Hasher>,
    next_block: u32,
    /// The disk reads a block while the previous one is translated.
    read: Option<blobs::Id>,
    ahead: Bytes,
}

pub(super) struct Programs {
    budget_bytes: usize,
    loaded: LiteMap<Digest, Loaded>,
    /// The load of a small program, and that of a large one, which may take a minute.
    loads: [Option<Load>; 2],
}

impl Programs {
    pub(super) fn new(budget_bytes: usize) -> Programs {
        Programs { budget_bytes, loaded: LiteMap::new(), loads: [None, None] }
    }

    pub(super) fn get(&self, digest: &Digest) -> Option<Arc<Program>> {
        self.loaded.get(digest).map(|loaded| loaded.program.clone())
    }

    fn loads(&self) -> impl Iterator<Item = &Load> {
        self.loads.iter().flatten()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.loaded.values().map(Loaded::heap_bytes).sum()
    }

    /// What large programs need of the memory for data.
    pub(super) fn borrowed_bytes(&self) -> usize {
        let loaded = self.loaded.values().map(|loaded| loaded.borrowed_bytes);
        loaded.chain(self.loads().map(|load| load.borrowed_bytes)).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loaded.is_empty() && self.loads().next().is_none()
    }

    /// Drops the programs that neither run nor are wanted.
    pub(super) fn prune(&mut self, is_wanted: &dyn Fn(&Digest) -> bool) {
        self.loaded.retain(|digest, it| it.is_running() || is_wanted(digest));
        for load in &mut self.loads {
            load.take_if(|load| {
                load.is_wanted = is_wanted(&load.digest);
                !load.is_wanted && load.translation.is_some()
            });
        }
    }

    /// Whether the program of a revision is missing, and cannot begin to load either.
    pub(super) fn must_wait(&self, revision: &Revision) -> bool {
        self.loads[usize::from(revision.code_bytes > 0)].is_some()
            && !self.loaded.contains_key(&revision.digest)
    }

    /// Whether [`Programs::work`] would make progress.
    pub(super) fn has_work(&self) -> bool {
        self.loads().any(Load::has_work)
    }

    /// What is left of the budget if no load takes more of it than this.
    fn free_bytes(&self, load_bytes: usize) -> usize {
        let loaded =
            self.loaded.values().map(|it| it.heap_bytes().saturating_sub(it.borrowed_bytes));
        let used = loaded.chain(self.loads().map(|load| load.local_bytes.min(load_bytes))).sum();
        self.budget_bytes.saturating_sub(used)
    }

    /// What compiled code may use. A load may take all that is free, but needs that only if its program has
    /// grown since it was measured.
    pub(super) fn spare_bytes(&self) -> usize {
        self.free_bytes(SMALL_MAX_BYTES + SCRATCH_BYTES)
    }

    /// Starts to load an image. Small programs that do not run make room for another.
    pub(super) fn load(&mut self, revision: &Revision) {
        let borrowed_bytes = revision.code_bytes as usize;
        let is_large = borrowed_bytes > 0;
        self.loaded.retain(|_, it| is_large || it.borrowed_bytes > 0 || it.is_running());
        let free = self.free_bytes(usize::MAX);
        let local_bytes = if is_large { free / EXCESS_PART } else { free };
        self.loads[usize::from(is_large)] =
            Some(Load::new(revision.digest, borrowed_bytes, local_bytes, None));
    }

    /// Takes a block from the disk. One that cannot be read is left out, so the digest will differ.
    pub(super) fn handle_read(&mut self, id: blobs::Id, result: Result<Bytes, blobs::Error>) {
        if let Some(load) = self.loads.iter_mut().flatten().find(|load| load.read == Some(id)) {
            load.read = None;
            load.ahead = result.unwrap_or_default();
        }
    }

    /// Gives away a translation that has bytes to work on.
    pub(super) fn lend(&mut self) -> Option<Box<Translation>> {
        self.loads.iter_mut().flatten().find_map(|it| it.translation.take_if(|it| it.has_bytes()))
    }

    /// Undoes [`Programs::lend`].
    pub(super) fn take_back(&mut self, is_large: bool, translation: Box<Translation>) {
        match &mut self.loads[usize::from(is_large)] {
            Some(load) if load.is_wanted => load.translation = Some(translation),
            place => *place = None,
        }
    }

    /// Does a bounded amount of work. Returns the image that has turned out to be useless.
    pub(super) fn work(&mut self, store: &mut Store) -> Option<(Digest, Failure)> {
        let place = self.loads.iter_mut().find(|it| it.as_ref().is_some_and(Load::has_work))?;
        let Load { digest, borrowed_bytes, local_bytes, translation, hasher, .. } =
            place.take_if(|load| !load.advance(store))?;
        let failure = match (translation?.finish(), hasher.map(Hasher::finish)) {
            (Ok(module), _) if module.digest() == digest => match Program::new(Arc::new(module)) {
                Ok(program) => {
                    self.loaded
                        .insert(digest, Loaded { program: Arc::new(program), borrowed_bytes });
                    return None;
                }
                Err(error) => Failure::Rejected(error.to_string()),
            },
            (_, None) => {
                *place = Some(Load::new(digest, borrowed_bytes, local_bytes, Some(Hasher::new())));
                return None;
            }
            (Err(error), Some(found)) if found == digest => {
                Failure::Rejected(explain(error, borrowed_bytes + local_bytes))
            }
            _ => Failure::Damaged,
        };
        Some((digest, failure))
    }
}

/// What the log must set aside for a program of this size; 0 if it is small.
pub fn bytes_to_borrow(heap_bytes: usize, budget_bytes: usize) -> u32 {
    let bytes = heap_bytes + heap_bytes / SCRATCH_PART;
    if bytes <= SMALL_MAX_BYTES.min(budget_bytes) {
        return 0;
    }
    u32::try_from((bytes + SCRATCH_BYTES).next_multiple_of(wasm::CHUNK_BYTES)).unwrap_or(u32::MAX)
}

/// Adds advice if a translation has failed because it had only this much memory.
pub(super) fn explain(error: TranslateError, limit_bytes: usize) -> String {
    match error.problem {
        Problem::TooLarge { limit, .. } if limit != limit_bytes => error.to_string(),
        Problem::TooLarge { .. } | Problem::OutOfMemory => {
            format!("{error}; give the nodes more memory ('coterie up --memory')")
        }
        _ => error.to_string(),
    }
}

impl Load {
    fn new(
        digest: Digest,
        borrowed_bytes: usize,
        local_bytes: usize,
        hasher: Option<Hasher>,
    ) -> Load {
        let translated_bytes = borrowed_bytes + local_bytes;
        let limits = wasm::Limits { translated_bytes, ..wasm::Limits::default() };
        let purpose = Purpose::Load { is_large: borrowed_bytes > 0 };
        Load {
            digest,
            borrowed_bytes,
            local_bytes,
            translation: Some(Translation::new(purpose, Translator::new(&limits))),
            is_wanted: true,
            hasher,
            next_block: 0,
            read: None,
            ahead: Bytes::new(),
        }
    }

    fn has_work(&self) -> bool {
        self.translation.as_ref().is_some_and(|it| self.read.is_none() || it.has_bytes())
    }

    /// Translates a piece. Returns false at the end of the attempt.
    fn advance(&mut self, store: &mut Store) -> bool {
        let Some(translation) = &mut self.translation else { return true };
        if translation.has_bytes() {
            translation.step();
            return true;
        }
        if translation.error().is_some() && self.hasher.is_none() {
            return false;
        }
        let block = core::mem::take(&mut self.ahead);
        self.read = store.read(&self.digest, self.next_block).ok();
        self.next_block += 1;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&block);
        }
        let has_more = self.read.is_some() || !block.is_empty();
        translation.add(block);
        has_more
    }
}

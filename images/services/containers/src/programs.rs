//! The translated images of a node, which all replicas share. They are read from the disk one at a time.

use alloc::boxed::Box;
use alloc::rc::Rc;
use alloc::string::{String, ToString};

use base::LiteMap;
use blobs::Store;
use bytes::{Buf, Bytes};
use crypto::{Digest, Hasher};
use wasi::Program;
use wasm::Translator;

/// Why there is no program.
pub(super) enum Failure {
    /// The copy on the disk cannot be read, or has another digest.
    Damaged,
    /// The copy is intact, but this node cannot run it, for this reason.
    Rejected(String),
}

struct Load {
    digest: Digest,
    /// After an error, the rest is still read: only the digest tells whether damage is its cause.
    translator: Result<Box<Translator>, String>,
    hasher: Hasher,
    next_block: u32,
    read: Option<blobs::Id>,
    untranslated: Bytes,
    /// A disk may return a wrong sector once.
    is_repeated: bool,
}

pub(super) struct Programs {
    budget_bytes: usize,
    loaded: LiteMap<Digest, Rc<Program>>,
    load: Option<Load>,
}

impl Programs {
    pub(super) fn new(budget_bytes: usize) -> Programs {
        Programs { budget_bytes, loaded: LiteMap::new(), load: None }
    }

    pub(super) fn get(&self, digest: &Digest) -> Option<Rc<Program>> {
        self.loaded.get(digest).cloned()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.loaded.values().map(|program| program.module().heap_bytes()).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.loaded.is_empty() && self.load.is_none()
    }

    /// Drops the programs without replicas.
    pub(super) fn prune(&mut self) {
        self.loaded.retain(|_, program| Rc::strong_count(program) > 1);
    }

    pub(super) fn is_loading(&self) -> bool {
        self.load.is_some()
    }

    /// Whether [`Programs::work`] would make progress.
    pub(super) fn has_work(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.read.is_none())
    }

    /// Starts to load an image. Programs without replicas make room for it.
    pub(super) fn load(&mut self, digest: Digest) {
        self.prune();
        let translated_bytes = self.budget_bytes.saturating_sub(self.memory_bytes());
        let limits = wasm::Limits { translated_bytes, ..wasm::Limits::default() };
        self.load = Some(Load {
            digest,
            translator: Ok(Box::new(Translator::new(&limits))),
            hasher: Hasher::new(),
            next_block: 0,
            read: None,
            untranslated: Bytes::new(),
            is_repeated: false,
        });
    }

    /// A block that cannot be read is left out, so the digest will differ.
    pub(super) fn handle_read(&mut self, id: blobs::Id, result: Result<Bytes, blobs::Error>) {
        if let Some(load) = self.load.as_mut().filter(|load| load.read == Some(id)) {
            (load.read, load.untranslated) = (None, result.unwrap_or_default());
            load.hasher.update(&load.untranslated);
        }
    }

    /// Does a bounded amount of work. Returns the result when a load has ended.
    pub(super) fn work(&mut self, store: &mut Store) -> Option<(Digest, Result<(), Failure>)> {
        let load = self.load.as_mut().filter(|load| load.read.is_none())?;
        if let (Ok(translator), false) = (&mut load.translator, load.untranslated.is_empty()) {
            match translator.feed(&load.untranslated) {
                Ok(count) => load.untranslated.advance(count),
                Err(error) => load.translator = Err(error.to_string()),
            }
            return None;
        }
        if let Ok(id) = store.read(&load.digest, load.next_block) {
            (load.read, load.next_block) = (Some(id), load.next_block + 1);
            return None;
        }
        self.finish()
    }

    fn finish(&mut self) -> Option<(Digest, Result<(), Failure>)> {
        let Load { digest, translator, hasher, is_repeated, .. } = self.load.take()?;
        if hasher.finish() != digest {
            drop(translator);
            if is_repeated {
                return Some((digest, Err(Failure::Damaged)));
            }
            self.load(digest);
            self.load.as_mut()?.is_repeated = true;
            return None;
        }
        let program = translator
            .and_then(|translator| translator.finish().map_err(|error| error.to_string()))
            .and_then(|module| Program::new(Rc::new(module)).map_err(|error| error.to_string()));
        let result = program.map(|program| _ = self.loaded.insert(digest, Rc::new(program)));
        Some((digest, result.map_err(Failure::Rejected)))
    }
}

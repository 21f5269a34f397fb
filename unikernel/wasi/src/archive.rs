//! A snapshot as a file, which contains everything that is needed to resume it.
//!
//! ```text
//! file   magic, the length of the image (u32, little-endian), the image, and the parts of a capture
//! ```

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use base::Instant;
use base::codec::{Reader, Writer};
use base::limits;
use crypto::Digest;
use wasm::CHUNK_BYTES;
use wasm::SnapshotError::{Damaged, OtherModule};

use crate::capture::RECORD_FOLLOWS;
use crate::config::Limits;
use crate::pool;
use crate::process::Process;
use crate::program::Program;
use crate::record::Result;
use crate::snapshot::Restorer;

/// The digit is the version of the format.
const MAGIC: &[u8; 8] = b"COTSNAP1";

/// The image and the state of a process. Only [`Archive::restore`] checks that they are intact.
#[derive(Clone, PartialEq, Eq)]
pub struct Archive<'a> {
    image: &'a [u8],
    chunks: BTreeMap<u32, &'a [u8; CHUNK_BYTES]>,
    record: &'a [u8],
    digest: Digest,
}

impl<'a> Archive<'a> {
    /// Joins the binary of a module with all parts of a [`Capture`](crate::Capture), one behind the other.
    ///
    /// # Errors
    /// If they end before the record.
    pub fn new(image: &'a [u8], parts: &'a [u8]) -> Result<Archive<'a>> {
        let mut reader = Reader::new(parts);
        let mut chunks = BTreeMap::new();
        loop {
            let index = reader.u32()?;
            if index == RECORD_FOLLOWS {
                let record = reader.rest();
                let digest = Digest(*record.last_chunk().ok_or(Damaged)?);
                return Ok(Archive { image, chunks, record, digest });
            }
            let bytes = reader.bytes(CHUNK_BYTES)?.try_into().map_err(|_| Damaged)?;
            if index == pool::DIRECTORY {
                let earlier = chunks.get(&index).copied();
                chunks.retain(|other, _| pool::outlasts(*other, earlier, bytes));
            }
            chunks.insert(index, bytes);
        }
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If it is none.
    pub fn decode(file: &'a [u8]) -> Result<Archive<'a>> {
        let mut reader = Reader::new(file.strip_prefix(MAGIC).ok_or(Damaged)?);
        let image = reader.length_prefixed(limits::WASM_MODULE_MAX_BYTES)?;
        Archive::new(image, reader.rest())
    }

    /// The file, which has each chunk once.
    pub fn encode(&self) -> Vec<u8> {
        let mut file = Vec::new();
        let mut writer = Writer::new(&mut file);
        writer.bytes(MAGIC).length_prefixed(self.image);
        for (index, bytes) in &self.chunks {
            writer.u32(*index).bytes(*bytes);
        }
        writer.u32(RECORD_FOLLOWS).bytes(self.record);
        file
    }

    /// The digest of the complete state, as [`Process::digest`] returns it in the release that wrote it.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The number of chunks of the memory and blocks of files.
    pub fn chunks(&self) -> usize {
        self.chunks.len()
    }

    /// The size of the chunks and the record.
    pub fn state_bytes(&self) -> usize {
        self.chunks.len() * CHUNK_BYTES + self.record.len()
    }

    /// Translates the image and restores the process, with limits that any process of a node fits.
    ///
    /// # Errors
    /// As for [`Restorer::finish`]. An image that is no program counts as another module.
    pub fn restore(&self, now: Instant) -> Result<Process> {
        let limits = widest_limits();
        let module =
            wasm::Module::translate(self.image, &limits.runtime).map_err(|_| OtherModule)?;
        let program = Program::new(Arc::new(module)).map_err(|_| OtherModule)?;
        let mut restorer = Restorer::new(Arc::new(program), limits).map_err(|_| OtherModule)?;
        self.chunks.iter().try_for_each(|(index, bytes)| restorer.put_chunk(*index, bytes))?;
        restorer.finish(self.record, now)
    }
}

fn widest_limits() -> Limits {
    Limits {
        runtime: wasm::Limits {
            translated_bytes: 1 << 30,
            memory_bytes: 1 << 32,
            touched_bytes: 1 << 32,
            stack_bytes: 1 << 24,
            call_depth: 1 << 20,
            ..wasm::Limits::default()
        },
        cpu: None,
        bandwidth: None,
        descriptors: limits::WASI_DESCRIPTORS_MAX,
        streams: limits::WASI_STREAMS_MAX,
        stream_buffer_bytes: limits::WASI_STREAM_BUFFER_MAX_BYTES,
        file_bytes: limits::WASI_FILES_MAX_BYTES,
        inodes: limits::WASI_INODES_MAX,
        log_bytes: limits::WASI_LOG_MAX_BYTES,
    }
}

impl core::fmt::Debug for Archive<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Archive({}, {} chunks)", self.digest, self.chunks.len())
    }
}

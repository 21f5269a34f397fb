//! Batches of requests.

use alloc::sync::Arc;
use alloc::vec::Vec;

use base::codec::{DecodeError, Reader, Writer, ensure};
use base::limits;
use bytes::Bytes;
use crypto::{Digest, Hasher};

/// A timestamp is a last request of these bytes and a number. Earlier releases skip it as an invalid one.
const TIMESTAMP_MAGIC: &[u8; 8] = b"cot-time";

pub(crate) fn timestamp(time_ms: u64) -> Bytes {
    [*TIMESTAMP_MAGIC, time_ms.to_le_bytes()].concat().into()
}

/// A request with its digest, so that a large one is hashed only once.
#[derive(Clone, Debug)]
pub struct HashedRequest {
    pub(crate) bytes: Bytes,
    pub(crate) digest: Digest,
}

impl HashedRequest {
    /// Computes the digest.
    pub fn new(bytes: Bytes) -> HashedRequest {
        HashedRequest { digest: Digest::of(&bytes), bytes }
    }
}

/// The requests of one sequence number in their order of execution, and their digest. A batch without
/// requests is the *null request* of a new view, which does nothing (OSDI '99, section 4.4).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    requests: Arc<Vec<Bytes>>,
    digests: Arc<Vec<Digest>>,
    digest: Digest,
}

impl Batch {
    /// Creates a batch of these requests.
    pub fn new(requests: Vec<Bytes>) -> Batch {
        Batch::of_hashed(requests.into_iter().map(HashedRequest::new))
    }

    pub(crate) fn of_hashed(requests: impl IntoIterator<Item = HashedRequest>) -> Batch {
        let (requests, digests): (Vec<_>, Vec<_>) =
            requests.into_iter().map(|it| (it.bytes, it.digest)).unzip();
        let digest = Batch::digest_of(&digests);
        Batch { requests: Arc::new(requests), digests: Arc::new(digests), digest }
    }

    /// The digest of a batch whose requests have these digests. With a single request and these digests one
    /// can verify that the request is in the batch.
    pub fn digest_of(requests: &[Digest]) -> Digest {
        let mut hasher = Hasher::new();
        hasher.update(b"coterie batch\0\0\x02").update(&(requests.len() as u64).to_le_bytes());
        for request in requests {
            hasher.update(&request.0);
        }
        hasher.finish()
    }

    /// The null request.
    pub fn null() -> Batch {
        Batch::new(Vec::new())
    }

    /// Whether this is the null request.
    pub fn is_null(&self) -> bool {
        self.requests.is_empty()
    }

    /// The requests.
    pub fn requests(&self) -> &[Bytes] {
        &self.requests
    }

    /// Its timestamp in milliseconds since 1970, if it has one.
    pub fn time_ms(&self) -> Option<u64> {
        self.requests.last()?.strip_prefix(TIMESTAMP_MAGIC)?.try_into().ok().map(u64::from_le_bytes)
    }

    /// The digest of each request.
    pub fn digests(&self) -> &[Digest] {
        &self.digests
    }

    /// The digest of the batch, which replicas vote on.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Total size of the requests.
    pub fn length(&self) -> usize {
        self.requests.iter().map(Bytes::len).sum()
    }

    pub(crate) fn encode(&self, writer: &mut Writer<'_>) {
        writer.u16(u16::try_from(self.requests.len()).expect("the limit is below 2^16"));
        for request in self.requests.iter() {
            writer.length_prefixed(request);
        }
    }

    /// Decodes a batch, and checks its limits; requests are slices of `bytes`.
    pub(crate) fn decode(reader: &mut Reader<'_>, bytes: &Bytes) -> Result<Batch, DecodeError> {
        let count = usize::from(reader.u16()?);
        ensure(count <= limits::BFT_BATCH_MAX_REQUESTS)?;
        let mut requests = Vec::with_capacity(count);
        let mut room = limits::BFT_BATCH_MAX_BYTES;
        for _ in 0..count {
            let request = reader.length_prefixed(limits::BFT_REQUEST_MAX_BYTES)?;
            room = room.checked_sub(request.len()).ok_or(DecodeError)?;
            requests.push(bytes.slice_ref(request));
        }
        Ok(Batch::new(requests))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The boundaries between requests are part of the digest.
    #[test]
    fn other_requests_have_another_digest() {
        let batch = |requests: &[&'static str]| {
            let requests = requests.iter().map(|request| Bytes::from_static(request.as_bytes()));
            Batch::new(requests.collect()).digest()
        };
        let all =
            [batch(&[]), batch(&[""]), batch(&["ab"]), batch(&["a", "b"]), batch(&["b", "a"])];
        assert!(all.iter().enumerate().all(|(at, one)| !all[..at].contains(one)));
        assert!(Batch::null().is_null() && Batch::null().digest() == batch(&[]));
    }
}

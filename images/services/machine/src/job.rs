//! What a request does on the disk.

use alloc::collections::VecDeque;

use bootdisk::Record;
use bootdisk::area::Overrides;
use bytes::Bytes;
use service::Response;

/// A part of a job.
pub(crate) enum Step {
    /// Read these sectors. They become the response.
    Read { sector: u64, sectors: u32 },
    /// Write from this sector on. The last sector is filled up with zeros.
    Write { sector: u64, content: Bytes },
    /// Make the earlier writes durable.
    Flush,
    /// Note that this record of the loader is on the disk now.
    Recorded(Record),
    /// Note that these overrides are on the disk now, and whether they confirm the settings on trial.
    Overridden { overrides: Overrides, ends_trial: bool },
    /// Take the disk, and wait until the rest of the node has no more requests on it.
    Seize,
    /// Tell the node that the image that runs is confirmed.
    EndTrial,
}

/// The steps of a request, and its response.
pub(crate) struct Job {
    /// The steps that have not begun.
    pub(crate) steps: VecDeque<Step>,
    /// `None` if the request is answered with the status of the machine.
    pub(crate) response: Option<Response>,
}

impl Job {
    pub(crate) fn of(steps: impl IntoIterator<Item = Step>) -> Job {
        Job { steps: steps.into_iter().collect(), response: None }
    }

    /// A job that has nothing left to do but to respond.
    pub(crate) fn responding(response: Response) -> Job {
        Job { steps: VecDeque::new(), response: Some(response) }
    }
}

//! The capability to replace the node's disk, image and settings.

use crate::Ticket;

/// An effect of [`Capability::Machine`](crate::Capability::Machine).
#[derive(Clone, Copy, Debug)]
pub enum MachineEffect {
    /// Let only this service use the disk, and drop the traffic with other nodes, until the node restarts.
    /// The outcome follows when all earlier requests to the disk have ended.
    SeizeDisk(Ticket),
    /// The image that runs is confirmed, so the machine need not go back to the other one.
    EndTrial,
    /// Shut down, and start again.
    Restart,
}

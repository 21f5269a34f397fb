//! What a program tells its [pool](crate::pool).
//!
//! It does so with further kinds of `fd_advise`, and not with further imports. A node without pools refuses
//! the advice but not the program, which then serves on its own.

use super::{Context, Outcome};
use crate::descriptors::Target;
use crate::errno::{Errno, require};
use crate::pool::Assignment;

/// The `offset` of the call is a flag.
#[derive(Clone, Copy)]
pub(super) enum PoolAdvice {
    /// Any instance may serve the HTTP clients of this listener. The flag says that instances keep nothing
    /// between requests.
    Join,
    /// The instance begins to serve a request on this connection. The flag says that the response has a body.
    Begin,
    /// The instance has served that request.
    End,
    /// This connection is between two requests. Its descriptor is closed, and the listener offers the
    /// connection again when it has input.
    Park,
}

impl PoolAdvice {
    pub(super) fn from_number(number: u64) -> Option<PoolAdvice> {
        match number {
            256 => Some(PoolAdvice::Join),
            257 => Some(PoolAdvice::Begin),
            258 => Some(PoolAdvice::End),
            259 => Some(PoolAdvice::Park),
            _ => None,
        }
    }
}

impl Context<'_> {
    pub(super) fn advise_pool(&mut self, fd: u64, advice: PoolAdvice, flag: bool) -> Outcome<()> {
        let is_pooled = self.system.streams.is_pooled();
        match advice {
            PoolAdvice::Join => self.join_pool(fd, flag)?,
            _ if !is_pooled => return Err(Errno::Inval.into()),
            PoolAdvice::Begin => {
                self.task.assignment = Some(Assignment::new(self.stream(fd)?, flag))
            }
            PoolAdvice::End => self.task.assignment = None,
            PoolAdvice::Park => {
                let id = self.stream(fd)?;
                self.system.streams.park(id, self.system.clock.monotonic)?;
                self.system.descriptors.take(fd)?;
            }
        }
        Ok(())
    }

    fn join_pool(&mut self, fd: u64, is_stateless: bool) -> Result<(), Errno> {
        let Target::Listener(listener) = self.system.descriptors.get(fd)?.target else {
            return Err(Errno::NotSock);
        };
        require(self.system.pool.limits.is_some(), Errno::Inval)?;
        self.charge_tables();
        self.system.streams.pool_listener(listener)?;
        self.system.pool.is_stateless = is_stateless;
        Ok(())
    }

    /// How many connections the worker could accept. In a pool, a worker gets a second client only if no
    /// other worker can have it, because the failure of a worker resets all of its connections.
    pub(super) fn connections_at(&mut self, listener: u8) -> usize {
        let system = &*self.system;
        if system.streams.pooled_listener() != Some(listener) {
            return system.streams.backlog(listener);
        }
        let may_accept =
            system.pool.is_crowded || !system.workers_with_clients().has(self.task.slot);
        let count = if may_accept { system.streams.ready_count() } else { 0 };
        self.task.call.wants_connection |= count == 0;
        count
    }
}

//! Execution of writes that change the deadline of a key.

use bytes::Bytes;
use keyspace::{CellId, NEVER};

use super::events::Event;
use super::{KvMachine, OUT_OF_MEMORY};
use crate::command::ExpireCondition;
use crate::resp::Reply;

impl KvMachine {
    pub(super) fn expire(
        &mut self,
        key: &Bytes,
        deadline_ms: u64,
        condition: ExpireCondition,
    ) -> Reply {
        let Some(item) = self.visible(key) else {
            return Reply::Integer(0);
        };
        // The deadline of a key that never expires is greater than all others.
        let before_ms = self.deadline_of(Some(item));
        let holds = match condition {
            ExpireCondition::Always => true,
            ExpireCondition::NoDeadline => before_ms == NEVER,
            ExpireCondition::Deadline => before_ms != NEVER,
            ExpireCondition::Later | ExpireCondition::DeadlineLater => {
                before_ms != NEVER && deadline_ms > before_ms
            }
            ExpireCondition::Earlier => deadline_ms < before_ms,
            ExpireCondition::DeadlineEarlier => before_ms != NEVER && deadline_ms < before_ms,
        };
        if !holds {
            return Reply::Integer(0);
        }
        if deadline_ms > self.clock_ms() && !self.can_copy(item) {
            return OUT_OF_MEMORY;
        }
        self.set_deadline(item, deadline_ms);
        Reply::Integer(1)
    }

    /// Changes the deadline of an item. A deadline that has passed removes it.
    pub(super) fn set_deadline(&mut self, item: CellId, deadline_ms: u64) {
        if deadline_ms > self.clock_ms() {
            self.note_item(if deadline_ms == NEVER { Event::Persist } else { Event::Expire }, item);
            self.keyspace.set_deadline(item, deadline_ms);
        } else {
            self.remove(item, Event::Del);
        }
    }

    pub(super) fn persist(&mut self, key: &Bytes) -> Reply {
        match self.visible(key) {
            Some(item) if self.deadline_of(Some(item)) != NEVER => {
                if !self.can_copy(item) {
                    return OUT_OF_MEMORY;
                }
                self.set_deadline(item, NEVER);
                Reply::Integer(1)
            }
            Some(_) | None => Reply::Integer(0),
        }
    }
}

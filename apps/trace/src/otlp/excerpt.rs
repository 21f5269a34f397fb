//! Collects the spans of a batch for the views while it is read. A span that is too large for the store keeps
//! its place in its trace, with shorter texts and fewer attributes, events and links.

use alloc::vec::Vec;

use base::limits::TRACE_SPAN_MAX_BYTES;
use protobuf::{Definition, Encoder, Field, Type, whole_characters};

use super::schema::{resource_spans, traces};

/// A resource and its scope share the size of a span.
const SCOPE_MAX_BYTES: usize = 1024;
/// Stays free for IDs, times, the status, and the lengths of the open fields.
const RESERVE_BYTES: usize = 512;
/// Spans that precede their resource wait for it up to this size. No known SDK sends them in that order.
const WAITING_MAX_BYTES: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct Excerpt {
    /// The number of open groups: that of a resource, and within it, that of a scope.
    groups: usize,
    /// The resource, scope or span that is being read, its maximum size, and where its open fields start.
    part: Vec<u8>,
    part_max_bytes: usize,
    starts: Vec<usize>,
    /// The number of open fields that are left out.
    skipped: usize,
    /// How much more is kept of the open string.
    text_bytes: usize,
    /// Encoded fields of the group of a scope, of the group of a resource, and of the batch.
    scope: Vec<u8>,
    spans: Vec<u8>,
    resource: Vec<u8>,
    scopes: Vec<u8>,
    batch: Vec<u8>,
}

impl Excerpt {
    fn room(&self) -> usize {
        self.part_max_bytes.saturating_sub(self.part.len())
    }

    /// One long text leaves some room for what follows.
    fn room_for_text(&self) -> usize {
        self.room().saturating_sub(2 * RESERVE_BYTES).max(self.room() / 4)
    }

    pub(super) fn value(&mut self, field: &Definition, mut value: Field<'_>) {
        if field.is_item {
            Encoder(&mut self.spans).field(value);
        } else if self.skipped == 0 && self.room() > 0 {
            if value.bytes.len() > self.room_for_text() && !matches!(field.value, Type::Id(_)) {
                value.bytes = whole_characters(&value.bytes[..self.room_for_text()]);
            }
            Encoder(&mut self.part).field(value);
        }
    }

    pub(super) fn open(&mut self, field: &Definition) {
        if self.starts.is_empty() && matches!(field.value, Type::Nested(_)) {
            self.part_max_bytes = match (self.groups, field.is_repeated) {
                (0 | 1, true) => return self.groups += 1,
                (1, false) => TRACE_SPAN_MAX_BYTES - SCOPE_MAX_BYTES,
                (_, false) => SCOPE_MAX_BYTES,
                (_, true) => TRACE_SPAN_MAX_BYTES,
            };
        }
        if self.skipped > 0 || self.room() <= RESERVE_BYTES * usize::from(field.is_repeated) {
            return self.skipped += 1;
        }
        self.starts.push(Encoder(&mut self.part).open(field.number));
        self.text_bytes = self.room_for_text();
    }

    pub(super) fn piece(&mut self, bytes: &[u8]) {
        if self.skipped == 0 {
            self.part
                .extend_from_slice(bytes.get(..self.text_bytes).map_or(bytes, whole_characters));
            self.text_bytes = self.text_bytes.saturating_sub(bytes.len());
        }
    }

    pub(super) fn close(&mut self, field: &Definition) {
        if self.skipped > 0 {
            return self.skipped -= 1;
        }
        let Some(start) = self.starts.pop() else { return self.close_group() };
        Encoder(&mut self.part).close(start);
        if self.starts.is_empty() {
            match self.groups {
                _ if field.is_item => self.spans.append(&mut self.part),
                1 => self.resource = core::mem::take(&mut self.part),
                _ => self.scope = core::mem::take(&mut self.part),
            }
            self.part_max_bytes = 0;
        }
    }

    fn close_group(&mut self) {
        self.groups -= 1;
        if self.groups == 1 {
            wrap(&mut self.scopes, resource_spans::SCOPES, &self.scope, &mut self.spans);
            self.scope.clear();
        } else {
            wrap(&mut self.batch, traces::RESOURCES, &self.resource, &mut self.scopes);
            self.resource.clear();
        }
    }

    /// Removes the complete spans, as a batch.
    pub(super) fn take(&mut self) -> Vec<u8> {
        if !self.resource.is_empty() || self.spans.len() + self.scopes.len() > WAITING_MAX_BYTES {
            wrap(&mut self.scopes, resource_spans::SCOPES, &self.scope, &mut self.spans);
            wrap(&mut self.batch, traces::RESOURCES, &self.resource, &mut self.scopes);
        }
        core::mem::take(&mut self.batch)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let Excerpt { part, scope, spans, resource, scopes, batch, .. } = self;
        [part, scope, spans, resource, scopes, batch].map(Vec::capacity).iter().sum()
    }
}

/// Moves the members of a group, if it has any, into a field of its parent.
fn wrap(parent: &mut Vec<u8>, field: u8, head: &[u8], members: &mut Vec<u8>) {
    if !members.is_empty() {
        Encoder(parent).bytes(field, &[head, &core::mem::take(members)].concat());
    }
}

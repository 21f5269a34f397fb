//! Kinds of values: executes commands for collections, and keeps those for strings away from them.

use keyspace::{CellId, ENTRY_CELLS_MAX, Kind, NEVER, Part, ROOTS_BYTES};

use super::answer::Answer;
use super::{APPLICATIONS_VERSION, Event, KvMachine, OUT_OF_MEMORY};
use crate::collections::{self, Change, Content, Output, Rules, Workspace};
use crate::command::{Call, Keys};

impl KvMachine {
    #[inline]
    pub(super) fn kind(&self, item: CellId) -> Kind {
        self.keyspace.cells().kind(item)
    }

    #[inline]
    pub(super) fn is_collection(&self, item: Option<CellId>) -> bool {
        item.is_some_and(|item| self.kind(item) != Kind::String)
    }

    #[inline(never)]
    pub(super) fn has_collection(&self, key: &[u8]) -> bool {
        self.is_collection(self.visible(key))
    }

    /// Whether the cluster has large collections, databases and blocking commands.
    #[inline]
    pub(crate) fn has_trees(&self) -> bool {
        self.settings.version >= APPLICATIONS_VERSION
    }

    /// The cells of the items that a command for collections may write.
    pub(super) fn item_cells_of(&self, call: &Call) -> usize {
        let written = call.keys().filter(|(_, access)| *access != acl::Access::Read);
        let length = |key| call.packed_length_after(self.length_with(key, 0));
        written.map(|(key, _)| self.keyspace.item_cells(key.len(), length(key))).sum()
    }

    /// The cells that the trees of the current entry may grow by. Items get the others.
    pub(super) fn tree_cells_max(&self, item_cells: usize) -> usize {
        self.entry_cells_max().saturating_sub(item_cells.max(ENTRY_CELLS_MAX))
    }

    fn rules_for(&self, call: &Call, is_alone: bool) -> Rules {
        // Only a script may take more for its items than any entry has.
        let kept = self.keyspace.undo_cells();
        let items = if kept > 0 { kept + self.item_cells_of(call) } else { 0 };
        let of_entry = self.tree_cells_max(items);
        let of_store = self.usage.cells + self.spare_cells();
        Rules {
            clock_ms: self.clock_ms(),
            has_trees: self.has_trees(),
            packs: false,
            is_alone,
            cells_max: of_entry.min(of_store),
            is_nearly_full: self.spare_cells() <= of_entry,
            seed: self.applied.0,
        }
    }

    /// Executes a command for collections, which `is_alone` in its entry or not.
    #[inline(never)]
    pub(super) fn execute_call(&mut self, call: &Call, is_alone: bool) -> Answer {
        let (rules, usage) = (self.rules_for(call, is_alone), self.usage);
        let answer = self.execute_by(call, rules);
        if !is_alone || answer.error().is_none() || !self.may_fit_packed(call, &answer) {
            return answer;
        }
        self.usage = usage;
        let packed = self.execute_by(call, Rules { packs: true, ..rules });
        if packed.error().is_some() { answer } else { packed }
    }

    /// Whether a command has failed for lack of room, and its collection could be packed, which takes less.
    #[cold]
    fn may_fit_packed(&self, call: &Call, answer: &Answer) -> bool {
        let cells = self.keyspace.cells();
        let items = call.keys().filter_map(|(key, _)| self.visible(key));
        answer.error() == Answer::from(OUT_OF_MEMORY).error()
            && call.spec.keys == Keys::First
            && items.filter_map(|item| cells.collection(item)).all(|it| !it.is_oversized(cells))
    }

    fn execute_by(&mut self, call: &Call, rules: Rules) -> Answer {
        let work = Workspace::new(call, &mut self.keyspace, rules, self.usage);
        let output = collections::execute(&work);
        let (changes, usage) = work.finish();
        self.work += usage.steps - self.usage.steps;
        self.usage = usage;
        let answer = match output {
            Err(error) => error.reply().into(),
            Ok(_) if !self.has_room_for(&changes) => OUT_OF_MEMORY.into(),
            Ok(Output::Reply(reply)) => reply.into(),
            Ok(Output::Listing(item, listing)) => self.pin_elements(item, listing),
        };
        for change in changes {
            if answer.error().is_none() {
                self.store(&change);
            }
            if let Content::Tree(tree) = change.content {
                self.keyspace.give_back(tree);
            }
        }
        answer
    }

    /// Whether the data may have these changes. It always may if it does not grow.
    fn has_room_for(&self, changes: &[Change]) -> bool {
        let cells = self.keyspace.cells();
        let new_cells = |Change { key, content, .. }: &Change| match content {
            Content::Nothing => 0,
            Content::Packed(packed) => self.keyspace.item_cells(key.len(), packed.size_bytes()),
            Content::Tree(tree) => {
                self.keyspace.item_cells(key.len(), ROOTS_BYTES) + tree.cells(cells)
            }
        };
        let grown: usize = changes.iter().map(new_cells).sum();
        let freed: usize =
            changes.iter().filter_map(|it| it.item).map(|it| self.counted_cells(it)).sum();
        grown <= freed || grown - freed <= self.spare_cells()
    }

    fn store(&mut self, change: &Change) {
        let Change { key, kind, item, events, .. } = change;
        let deadline_ms = if change.is_replaced { NEVER } else { self.deadline_of(*item) };
        let mut later = *events;
        let mut put = |parts: &[Part<'_>]| {
            let event = later.split_off_first().expect("a write has an event");
            self.put_kind(*kind, key, parts, deadline_ms, *event);
        };
        match &change.content {
            Content::Nothing => {}
            Content::Packed(packed) => put(&packed.parts()),
            Content::Tree(tree) => put(&[Part::Tree(*tree)]),
        }
        later.iter().for_each(|event| self.note(*event, key));
        if let (Content::Nothing, Some(item)) = (&change.content, item) {
            self.remove(*item, Event::Del);
        }
        if let Some((gap, item)) = change.gap.and_then(|gap| Some((gap, self.visible(key)?))) {
            self.keyspace.reindex(item, gap);
        }
    }
}

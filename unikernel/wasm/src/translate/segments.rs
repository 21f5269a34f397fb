//! Element segments and data segments.

use alloc::vec::Vec;

use sandbox::Page;

use super::reader::Reader;
use super::{Expect, Parser, Result};
use crate::error::Problem::{Invalid, Malformed, TypeMismatch};
use crate::heap;
use crate::memory::{CHUNK_BYTES, INITIAL_DATA_END, PAGE_BYTES};
use crate::module::{Constant, Mode, Segment, Span};
use crate::types::ValType;

/// Up to this many data segments all get an entry, because records of snapshots have a flag for each.
const ALL_LISTED_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct DataSegments {
    /// By the data count section.
    pub(super) declared: Option<usize>,
    /// In the data section.
    pub(super) count: usize,
    /// The code names none from this one on.
    pub(super) named: usize,
    /// If the module is only measured, which chunks its image would have.
    pub(super) omitted_chunks: Vec<bool>,
}

impl Parser {
    pub(super) fn element_segment(&mut self, r: &mut Reader<'_>) -> Result<Expect> {
        let flags = r.u32()?;
        let mode = match flags {
            0 | 4 => Mode::Active { table: 0, offset: self.constant(r, ValType::I32)? },
            2 | 6 => Mode::Active { table: r.u32()?, offset: self.constant(r, ValType::I32)? },
            1 | 5 => Mode::Passive,
            3 | 7 => Mode::Dropped,
            _ => return Err(Malformed("unknown kind of element segment")),
        };
        let element = match flags {
            5..=7 => r.ref_type()?,
            1..=3 if r.byte()? != 0 => return Err(Malformed("unknown kind of element")),
            _ => ValType::FuncRef,
        };
        let left = r.u32()?;
        if let Mode::Active { table, .. } = mode {
            let table = self.module.tables.get(table as usize).ok_or(Invalid("unknown table"))?;
            if table.element != element {
                return Err(TypeMismatch { expected: Some(table.element), found: Some(element) });
            }
        }
        let items = Span::new(self.module.elements.len(), left as usize);
        self.budget
            .push(&mut self.module.segments, Segment { element: Some(element), mode, items })?;
        self.module.element_segments += 1;
        Ok(Expect::Elements { left, are_expressions: flags >= 4 })
    }

    pub(super) fn element(
        &mut self,
        r: &mut Reader<'_>,
        left: u32,
        are_expressions: bool,
    ) -> Result<Expect> {
        let Some(left) = left.checked_sub(1) else { return Ok(Expect::Entry) };
        let element = match self.module.segments.last().and_then(|segment| segment.element) {
            Some(ty) if are_expressions => self.constant(r, ty)?,
            _ => Constant::Function(self.declared_function(r)?),
        };
        self.budget.push(&mut self.module.elements, element)?;
        Ok(Expect::Elements { left, are_expressions })
    }

    pub(super) fn data_segment(&mut self, r: &mut Reader<'_>) -> Result<Expect> {
        let offset = match r.u32()? {
            1 => None,
            2 if r.u32()? != 0 => return Err(Invalid("unknown memory")),
            0 | 2 => Some(self.constant(r, ValType::I32)?),
            _ => return Err(Malformed("unknown kind of data segment")),
        };
        let end = r.sized()?;
        let length = end - r.offset();
        let (mode, address) = match offset {
            None => (Mode::Passive, None),
            Some(offset) => match self.address_in_image(offset, length)? {
                None => (Mode::Active { table: 0, offset }, None),
                address => (Mode::Dropped, address),
            },
        };
        let items = Span::new(self.module.data.len(), if address.is_some() { 0 } else { length });
        if !self.budget.omit(items.length as usize) {
            self.budget.reserve(&mut self.module.data, items.length as usize)?;
        }
        let is_named = self.data.count - (self.entries_left as usize) < self.data.named;
        if address.is_none() || is_named || self.data.count <= ALL_LISTED_MAX {
            self.budget.push(&mut self.module.segments, Segment { element: None, mode, items })?;
        }
        Ok(Expect::Data { end, address })
    }

    /// Where in the image an active segment goes, unless each instance has to copy it.
    fn address_in_image(&mut self, offset: Constant, length: usize) -> Result<Option<usize>> {
        let pages = self.module.memory.ok_or(Invalid("unknown memory"))?.min;
        let end = INITIAL_DATA_END.min(u64::from(pages) * PAGE_BYTES);
        match offset {
            Constant::Bits(address) if self.is_image_open && address + length as u64 <= end => {
                Ok(Some(address as usize))
            }
            _ => {
                self.is_image_open = false;
                Ok(None)
            }
        }
    }

    pub(super) fn data(
        &mut self,
        r: &mut Reader<'_>,
        end: usize,
        address: Option<usize>,
    ) -> Result<Expect> {
        let left = end - r.offset();
        if left == 0 {
            return Ok(Expect::Entry);
        }
        let Some(address) = address else {
            let bytes = r.some_bytes(left)?;
            if self.budget.omitted_bytes.is_none() {
                self.module.data.extend_from_slice(bytes);
            }
            return Ok(Expect::Data { end, address });
        };
        let bytes = r.some_bytes(left.min(CHUNK_BYTES - address % CHUNK_BYTES))?;
        self.write_image(address / CHUNK_BYTES, address % CHUNK_BYTES, bytes)?;
        Ok(Expect::Data { end, address: Some(address + bytes.len()) })
    }

    fn write_image(&mut self, index: usize, offset: usize, bytes: &[u8]) -> Result<()> {
        let chunk = match self.budget.entry(&mut self.module.image, index)? {
            Some(chunk) => chunk,
            None if self.budget.omitted_bytes.is_some() => {
                if !core::mem::replace(
                    self.budget.entry(&mut self.data.omitted_chunks, index)?,
                    true,
                ) {
                    self.budget.omit(CHUNK_BYTES);
                }
                return Ok(());
            }
            empty => {
                self.budget.take(CHUNK_BYTES)?;
                empty.insert(heap::boxed(Page([0; CHUNK_BYTES]))?)
            }
        };
        chunk[0].0[offset..offset + bytes.len()].copy_from_slice(bytes);
        Ok(())
    }
}

//! Element segments, data segments and constant expressions.

use base::limits::WASM_MEMORY_DEFAULT_BYTES;

use super::reader::{Reader, unknown_opcode};
use super::{Expect, Parser, Result};
use crate::error::Problem::{Invalid, Malformed, TypeMismatch, Unsupported};
use crate::error::Proposal;
use crate::heap;
use crate::memory::{CHUNK_BYTES, PAGE_BYTES};
use crate::module::{Constant, Mode, Segment, Span};
use crate::types::ValType;

/// Data beyond this address is copied into each instance, so that the image's table of chunks stays small.
const IMAGE_END: u64 = WASM_MEMORY_DEFAULT_BYTES;

impl Parser {
    pub(super) fn constant(&mut self, r: &mut Reader<'_>, expected: ValType) -> Result<Constant> {
        let (found, constant) = match r.byte()? {
            0x41 => (ValType::I32, Constant::Bits((r.signed(32)? as u32).into())),
            0x42 => (ValType::I64, Constant::Bits(r.signed(64)? as u64)),
            0x43 => (ValType::F32, Constant::Bits(u32::from_le_bytes(r.array()?).into())),
            0x44 => (ValType::F64, Constant::Bits(u64::from_le_bytes(r.array()?))),
            0xd0 => (r.heap_type()?, Constant::Bits(0)),
            0xd2 => (ValType::FuncRef, Constant::Function(self.declared_function(r)?)),
            0x23 => {
                let index = r.index(self.module.globals.len(), "unknown global")?;
                let global = self.module.globals[index];
                if global.initial.is_some() || global.ty.is_mutable {
                    return Err(Invalid("a constant reads a global that is no immutable import"));
                }
                (global.ty.value, Constant::Global(index as u32))
            }
            opcode @ (0xfb | 0xfd) => return Err(unknown_opcode(opcode)),
            _ => return Err(Invalid("constant expression required")),
        };
        match r.byte()? {
            0x0b if found == expected => Ok(constant),
            0x0b => Err(TypeMismatch { expected: Some(expected), found: Some(found) }),
            0x23 | 0x41 | 0x42 => Err(Unsupported(Proposal::ExtendedConst)),
            0xfb => Err(Unsupported(Proposal::Gc)),
            _ => Err(Invalid("constant expression required")),
        }
    }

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
        self.budget.reserve(&mut self.module.data, items.length as usize)?;
        self.budget.push(&mut self.module.segments, Segment { element: None, mode, items })?;
        Ok(Expect::Data { end, address })
    }

    /// Where in the image an active segment goes, unless each instance has to copy it.
    fn address_in_image(&mut self, offset: Constant, length: usize) -> Result<Option<usize>> {
        let pages = self.module.memory.ok_or(Invalid("unknown memory"))?.min;
        let end = IMAGE_END.min(u64::from(pages) * PAGE_BYTES);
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
            self.module.data.extend_from_slice(r.some_bytes(left)?);
            return Ok(Expect::Data { end, address });
        };
        let (index, offset) = (address / CHUNK_BYTES, address % CHUNK_BYTES);
        let bytes = r.some_bytes(left.min(CHUNK_BYTES - offset))?;
        let image = &mut self.module.image;
        if index >= image.len() {
            self.budget.reserve(image, index + 1 - image.len())?;
            image.resize_with(index + 1, || None);
        }
        let chunk = match &mut image[index] {
            Some(chunk) => chunk,
            empty => {
                self.budget.take(CHUNK_BYTES)?;
                empty.insert(heap::boxed([0; CHUNK_BYTES])?)
            }
        };
        chunk[0][offset..offset + bytes.len()].copy_from_slice(bytes);
        Ok(Expect::Data { end, address: Some(address + bytes.len()) })
    }
}

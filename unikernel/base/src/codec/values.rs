//! The standard binary form of a type, and that of numbers, texts and collections.
//!
//! These decoders allocate only for elements that they have read, so the input's size bounds their memory.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{DecodeError, Decoded, Reader, Writer, ensure};
use crate::{Duration, Instant, LiteMap, LogIndex, Name, NodeId, Term};

/// A type with a standard binary form.
pub trait Codec: Sized {
    /// Appends the value.
    fn write(&self, writer: &mut Writer<'_>);

    /// Reads one value, and fails if it is malformed.
    fn read(reader: &mut Reader<'_>) -> Decoded<Self>;

    /// The value in a buffer of its own.
    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write(&mut Writer::new(&mut bytes));
        bytes
    }

    /// Decodes `bytes`, and fails unless they are exactly one value.
    fn from_bytes(bytes: &[u8]) -> Decoded<Self> {
        let mut reader = Reader::new(bytes);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Types that a method of [`Reader`] and [`Writer`] handles, with conversions to and from its type if needed.
macro_rules! primitives {
    ($($type:ident: $method:ident $(($to:path, $from:path))?),*) => {$(
        impl Codec for $type {
            #[inline]
            fn write(&self, writer: &mut Writer<'_>) {
                writer.$method($($to)?(*self));
            }

            #[inline]
            fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
                reader.$method()$(.map($from))?
            }
        }
    )*};
}

primitives!(bool: bool, u8: u8, u16: u16, u32: u32, u64: u64);
primitives!(LogIndex: log_index, NodeId: node_id, Term: term);
primitives!(i64: u64(i64::cast_unsigned, u64::cast_signed));
primitives!(Duration: u64(Duration::as_nanos, Duration::from_nanos));
primitives!(Instant: u64(Instant::as_nanos, Instant::from_nanos));

impl<const COUNT: usize> Codec for [u8; COUNT] {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.bytes(self);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        reader.array()
    }
}

impl Codec for Name {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.u8(self.as_str().len() as u8).bytes(self.as_str().as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Name> {
        let length = reader.u8()?;
        let text = str::from_utf8(reader.bytes(length.into())?).map_err(|_| DecodeError)?;
        text.parse().map_err(|_| DecodeError)
    }
}

impl Codec for String {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.length_prefixed(self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        let bytes = reader.length_prefixed(usize::MAX)?;
        str::from_utf8(bytes).map(String::from).map_err(|_| DecodeError)
    }
}

macro_rules! pointers {
    ($($pointer:ident),*) => {$(
        impl<T: Codec> Codec for $pointer<T> {
            fn write(&self, writer: &mut Writer<'_>) {
                T::write(self, writer);
            }

            fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
                T::read(reader).map($pointer::new)
            }
        }
    )*};
}

pointers!(Arc, Box, Rc);

impl<T: Codec, E: Codec> Codec for Result<T, E> {
    fn write(&self, writer: &mut Writer<'_>) {
        match self {
            Ok(value) => value.write(writer.bool(true)),
            Err(error) => error.write(writer.bool(false)),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        if reader.bool()? { T::read(reader).map(Ok) } else { E::read(reader).map(Err) }
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.bool(self.is_some());
        if let Some(value) = self {
            value.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok(if reader.bool()? { Some(T::read(reader)?) } else { None })
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, writer: &mut Writer<'_>) {
        self.0.write(writer);
        self.1.write(writer);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

impl<const COUNT: usize> Codec for [u16; COUNT] {
    fn write(&self, writer: &mut Writer<'_>) {
        self.iter().for_each(|number| number.write(writer));
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        let mut numbers = [0; COUNT];
        numbers.iter_mut().try_for_each(|number| reader.u16().map(|read| *number = read))?;
        Ok(numbers)
    }
}

fn write_count(writer: &mut Writer<'_>, count: usize) {
    writer.u32(u32::try_from(count).unwrap_or(u32::MAX));
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, writer: &mut Writer<'_>) {
        write_count(writer, self.len());
        for element in self {
            element.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        let mut elements = Vec::new();
        for _ in 0..reader.u32()? {
            elements.push(T::read(reader)?);
        }
        Ok(elements)
    }
}

/// Sorted maps, each with its method for the last entry.
macro_rules! maps {
    ($($map:ident: $last:ident),*) => {$(
        impl<K: Codec + Ord, V: Codec> Codec for $map<K, V> {
            fn write(&self, writer: &mut Writer<'_>) {
                write_count(writer, self.len());
                for (key, value) in self {
                    key.write(writer);
                    value.write(writer);
                }
            }

            fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
                let mut map = Self::new();
                for _ in 0..reader.u32()? {
                    let key = K::read(reader)?;
                    ensure(map.$last().is_none_or(|(last, _)| *last < key))?;
                    map.insert(key, V::read(reader)?);
                }
                Ok(map)
            }
        }
    )*};
}

maps!(BTreeMap: last_key_value, LiteMap: last);

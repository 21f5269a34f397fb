//! The binary form of commands, snapshots and messages. Each value has exactly one form.
//!
//! A decoder allocates only for elements that it has read, so the size of its input bounds its memory.

use alloc::collections::BTreeMap;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use base::LogIndex;
use base::codec::{DecodeError, Reader, Writer, ensure};
use crypto::Digest;

/// The first byte of every command, snapshot and message.
const FORMAT: u8 = 2;

pub(crate) type Decoded<T> = Result<T, DecodeError>;

pub(crate) trait Codec: Sized {
    fn write(&self, writer: &mut Writer<'_>);
    fn read(reader: &mut Reader<'_>) -> Decoded<Self>;
}

pub(crate) fn encode(value: &impl Codec) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.write(Writer::new(&mut bytes).u8(FORMAT));
    bytes
}

pub(crate) fn decode<T: Codec>(bytes: &[u8]) -> Decoded<T> {
    let mut reader = Reader::new(bytes);
    ensure(reader.u8()? == FORMAT)?;
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

/// The size of a value within another.
pub(crate) fn encoded_bytes(value: &impl Codec) -> usize {
    encode(value).len() - size_of_val(&FORMAT)
}

/// Encodes a struct as these fields in this order. Those after the semicolon are derived, and not stored.
macro_rules! record {
    ($type:ident { $($field:tt),* $(; $($derived:ident),*)? }) => {
        impl $crate::encoding::Codec for $type {
            fn write(&self, writer: &mut base::codec::Writer<'_>) {
                $($crate::encoding::Codec::write(&self.$field, writer);)*
            }

            fn read(reader: &mut base::codec::Reader<'_>) -> $crate::encoding::Decoded<Self> {
                Ok($type {
                    $($field: $crate::encoding::Codec::read(reader)?,)*
                    $($($derived: Default::default(),)*)?
                })
            }
        }
    };
}

/// Encodes an enum as a tag and the fields of its variant. Tags are never reused.
macro_rules! choice {
    ($type:ident { $($tag:literal => $variant:ident $({ $($field:ident),* })?),* $(,)? }) => {
        impl $crate::encoding::Codec for $type {
            fn write(&self, writer: &mut base::codec::Writer<'_>) {
                match self {
                    $($type::$variant $({ $($field),* })? => {
                        writer.u8($tag);
                        $($($crate::encoding::Codec::write($field, writer);)*)?
                    })*
                }
            }

            fn read(reader: &mut base::codec::Reader<'_>) -> $crate::encoding::Decoded<Self> {
                match reader.u8()? {
                    $($tag => Ok($type::$variant $({
                        $($field: $crate::encoding::Codec::read(reader)?),*
                    })?),)*
                    _ => Err(base::codec::DecodeError),
                }
            }
        }
    };
}

pub(crate) use {choice, record};

macro_rules! primitives {
    ($($type:ty: $method:ident),*) => {$(
        impl Codec for $type {
            fn write(&self, writer: &mut Writer<'_>) {
                writer.$method(*self);
            }

            fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
                reader.$method()
            }
        }
    )*};
}

primitives!(bool: bool, u16: u16, u32: u32, u64: u64, LogIndex: log_index);

impl Codec for Digest {
    fn write(&self, writer: &mut Writer<'_>) {
        writer.bytes(&self.0);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        Digest::decode(reader)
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

impl<T: Codec> Codec for Rc<T> {
    fn write(&self, writer: &mut Writer<'_>) {
        T::write(self, writer);
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        T::read(reader).map(Rc::new)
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

impl<K: Codec + Ord, V: Codec> Codec for BTreeMap<K, V> {
    fn write(&self, writer: &mut Writer<'_>) {
        write_count(writer, self.len());
        for (key, value) in self {
            key.write(writer);
            value.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Self> {
        let mut map = BTreeMap::new();
        for _ in 0..reader.u32()? {
            let key = K::read(reader)?;
            ensure(map.last_key_value().is_none_or(|(last, _)| *last < key))?;
            map.insert(key, V::read(reader)?);
        }
        Ok(map)
    }
}

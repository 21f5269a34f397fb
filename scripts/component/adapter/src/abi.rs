//! The canonical ABI: how arguments arrive from the guest, and how results are laid out in its memory.

use alloc::vec::Vec;

use crate::{joiner, memory};

/// Exports the functions of an interface as `INTERFACE#NAME`.
///
/// Parameters are flattened: a variant is its case and then its payload, and `name[length]` is a list. The
/// result is a number, `()`, or `memory` for a value that is stored at the address in a further parameter.
macro_rules! exports {
    ($interface:literal: $($name:literal $parameters:tt -> $result:tt $body:block)*) => {
        $($crate::abi::exports!(@one concat!($interface, "#", $name), $parameters $result $body);)*
    };
    (@one $name:expr, ($($it:ident $([$length:ident])?: $type:ty),*) memory $body:block) => {
        $crate::abi::exports!(@one $name, ($($it $([$length])?: $type,)* result: u32) () {
            $crate::abi::store_result(result, || $body)
        });
    };
    (@one $name:expr, ($($it:ident $([$length:ident])?: $type:ty),*) $result:tt $body:block) => {
        const _: () = {
            #[unsafe(export_name = $name)]
            extern "C" fn export(
                $($it: <$type as $crate::abi::Lift>::Flat $(, $length: u32)?),*
            ) -> $result {
                $(let $it = <$type as $crate::abi::Lift>::lift($it, 0 $(+ $length)?);)*
                $crate::abi::flat_result!($result $body)
            }
        };
    };
}

macro_rules! flat_result {
    (u32 $body:block) => {{
        let result = $body;
        result.into()
    }};
    ($other:tt $body:block) => {
        $body
    };
}

pub(crate) use {exports, flat_result};

/// The closure lets a body use `?`.
#[inline(always)]
pub fn store_result<T: Lower>(at: u32, body: impl FnOnce() -> T) {
    body().store(at);
}

/// A parameter.
pub trait Lift {
    type Flat;
    /// Only lists have a `length`.
    fn lift(flat: Self::Flat, length: u32) -> Self;
}

/// A result.
pub trait Lower {
    const ALIGN: u32;
    const SIZE: u32;
    fn store(self, at: u32);
}

macro_rules! numbers {
    ($($type:ty: $flat:ty, $store:ident;)*) => {$(
        impl Lift for $type {
            type Flat = $flat;
            fn lift(flat: $flat, _: u32) -> $type {
                flat as $type
            }
        }

        impl Lower for $type {
            const ALIGN: u32 = Self::SIZE;
            const SIZE: u32 = <$type>::BITS / 8;
            fn store(self, at: u32) {
                joiner::$store(at, self.into());
            }
        }
    )*};
}

numbers! { u8: u32, store8; u16: u32, store16; u32: u32, store32; u64: u64, store64; }

impl Lift for bool {
    type Flat = u32;
    fn lift(flat: u32, _: u32) -> bool {
        flat != 0
    }
}

/// A list or string in the guest's memory.
#[derive(Clone, Copy)]
pub struct Slice {
    pub at: u32,
    pub length: u32,
}

impl Slice {
    pub const EMPTY: Slice = Slice { at: 0, length: 0 };

    /// Where bytes of the adapter are in the joined memory, until the guest runs again.
    pub fn of(bytes: &[u8]) -> Slice {
        Slice { at: memory::address(bytes), length: bytes.len() as u32 }
    }

    pub fn load(at: u32) -> Slice {
        Slice { at: joiner::load32(at), length: joiner::load32(at + 4) }
    }

    pub fn bytes(self) -> Vec<u8> {
        memory::read(self.at, self.length)
    }

    /// The addresses of its elements.
    pub fn elements(self, size: u32) -> impl Iterator<Item = u32> {
        (0..self.length).map(move |index| self.at + index * size)
    }
}

impl Lift for Slice {
    type Flat = u32;
    fn lift(at: u32, length: u32) -> Slice {
        Slice { at, length }
    }
}

/// Lays out a type like another one, to which it is converted.
macro_rules! lower_as {
    ($type:ty => $other:ty, |$it:ident| $conversion:expr) => {
        impl $crate::abi::Lower for $type {
            const ALIGN: u32 = <$other as $crate::abi::Lower>::ALIGN;
            const SIZE: u32 = <$other as $crate::abi::Lower>::SIZE;
            fn store(self, at: u32) {
                let $it = self;
                <$other as $crate::abi::Lower>::store($conversion, at);
            }
        }
    };
}

pub(crate) use lower_as;

lower_as!(bool => u8, |it| it.into());
lower_as!(Slice => (u32, u32), |it| (it.at, it.length));
lower_as!(&[u8] => Slice, |it| give(it));
lower_as!(&str => Slice, |it| give(it.as_bytes()));
lower_as!(Vec<u8> => Slice, |it| give(&it));

/// Copies bytes or a string to the guest.
pub fn give(bytes: &[u8]) -> Slice {
    Slice { at: memory::give(bytes), length: bytes.len() as u32 }
}

/// Copies a list to the guest. Some allocators rely on being asked for the list before its elements.
pub fn give_list<T: Lower>(items: Vec<T>) -> Slice {
    let length = items.len() as u32;
    let list = Slice { at: joiner::realloc(0, 0, T::ALIGN, length * T::SIZE), length };
    items.into_iter().zip(list.elements(T::SIZE)).for_each(|(item, at)| item.store(at));
    list
}

const fn max(a: u32, b: u32) -> u32 {
    if a > b { a } else { b }
}

impl Lower for () {
    const ALIGN: u32 = 1;
    const SIZE: u32 = 0;
    fn store(self, _: u32) {}
}

/// A result also stands for other variants with two cases.
impl<T: Lower, E: Lower> Lower for Result<T, E> {
    const ALIGN: u32 = max(T::ALIGN, E::ALIGN);
    const SIZE: u32 = Self::ALIGN + max(T::SIZE, E::SIZE).next_multiple_of(Self::ALIGN);
    fn store(self, at: u32) {
        self.is_err().store(at);
        match self {
            Ok(value) => value.store(at + Self::ALIGN),
            Err(error) => error.store(at + Self::ALIGN),
        }
    }
}

impl<T: Lower> Lower for Option<T> {
    const ALIGN: u32 = T::ALIGN;
    const SIZE: u32 = T::ALIGN + T::SIZE;
    fn store(self, at: u32) {
        self.map_or(Ok(()), Err).store(at);
    }
}

/// A tuple of equal types.
impl<T: Lower, const N: usize> Lower for [T; N] {
    const ALIGN: u32 = T::ALIGN;
    const SIZE: u32 = T::SIZE * N as u32;
    fn store(self, at: u32) {
        self.into_iter().zip(0..).for_each(|(item, index)| item.store(at + index * T::SIZE));
    }
}

/// Tuples also stand for records.
macro_rules! tuple {
    ($($type:ident $index:tt),*) => {
        impl<$($type: Lower),*> Lower for ($($type,)*) {
            const ALIGN: u32 = 1 << (0 $(| $type::ALIGN)*).ilog2();
            const SIZE: u32 = {
                let mut end = 0u32;
                $(end = end.next_multiple_of($type::ALIGN) + $type::SIZE;)*
                end.next_multiple_of(Self::ALIGN)
            };
            fn store(self, at: u32) {
                let mut end = 0u32;
                $(
                    end = end.next_multiple_of($type::ALIGN) + $type::SIZE;
                    self.$index.store(at + end - $type::SIZE);
                )*
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);

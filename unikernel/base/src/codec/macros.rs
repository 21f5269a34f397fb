//! Macros that generate the encoder and the decoder of a type from one declaration.

/// Implements [`Codec`](crate::codec::Codec) for a struct, as the listed fields in the listed order.
///
/// - `Span { from, to }` or `Epoch(number)`: each field in the standard form of its type.
/// - `nodes as List::U8(16)`: a field in a [`Format`](crate::codec::Format), which may use earlier fields.
/// - `Span { from, to } if from <= to`: the decoder refuses other values.
/// - `Node { profile; replicas }`: fields after the semicolon are not stored, and get their default.
/// - `Span as SpanFormat { .. }`: declares a format of that name instead, as a type of another crate needs.
#[macro_export]
macro_rules! record {
    (
        $type:ident $(as $name:ident)?
        $({ $($field:ident $(as $format:expr)?),* $(,)? $(; $($derived:ident),*)? })?
        $(($item:ident $(as $item_format:expr)?))?
        $(if $check:expr)?
    ) => {
        $crate::codec_part!(impl [$($name)?] $type, |writer, value| {
            let $type $({ $($field,)* .. })? $(($item))? = value;
            $($($crate::codec_part!(write writer, $field $(, $format)?);)*)?
            $($crate::codec_part!(write writer, $item $(, $item_format)?);)?
        }, |reader| {
            $($(let $field = $crate::codec_part!(read reader $(, $format)?);)*)?
            $(let $item = $crate::codec_part!(read reader $(, $item_format)?);)?
            $($crate::codec::ensure($check)?;)?
            Ok($type $({ $($field,)* $($($derived: Default::default(),)*)? })? $(($item))?)
        });
    };
}

/// Implements [`Codec`](crate::codec::Codec) for an enum, as a tag of one byte and the fields of its variant.
/// Tags are never reused. `as` and `if` work as in [`record!`].
///
/// - `1 => Stop`, `2 => Fetch { from, to }` or `3 => Check(keys)`: a variant and its fields.
/// - `4 => Vote { term; is_urgent: true }`: the tag implies the fields after the semicolon.
/// - `5 => Ask[node] in (Wish::Remove(node))`: the fields in brackets, taken from a nested pattern.
/// - `Message as Plain { .. } except Append`: the caller encodes these variants; the format panics on them.
#[macro_export]
macro_rules! choice {
    (
        $type:ident $(<$argument:ty>)? $(as $name:ident)? {$(
            $tag:literal => $variant:ident
            $({ $($field:ident $(as $format:expr)?),* $(; $($implied:tt)*)? })?
            $(($($item:ident $(as $item_format:expr)?),*))?
            $([$($part:ident $(as $part_format:expr)?),*] in $nested:tt)?
            $(if $check:expr)?
        ),* $(,)?}
        $(except $($other:ident),*)?
    ) => {
        $crate::codec_part!(impl [$($name)?] $type $(<$argument>)?, |writer, value| {
            match value {
                $($type::$variant $({ $($field,)* $($($implied)*)? })? $(($($item),*))? $($nested)? => {
                    writer.u8($tag);
                    $($($crate::codec_part!(write writer, $field $(, $format)?);)*)?
                    $($($crate::codec_part!(write writer, $item $(, $item_format)?);)*)?
                    $($($crate::codec_part!(write writer, $part $(, $part_format)?);)*)?
                })*
                $($($type::$other { .. })|* => unreachable!("the caller encodes this variant"),)?
            }
        }, |reader| {
            match reader.u8()? {
                $($tag => {
                    $($(let $field = $crate::codec_part!(read reader $(, $format)?);)*)?
                    $($(let $item = $crate::codec_part!(read reader $(, $item_format)?);)*)?
                    $($(let $part = $crate::codec_part!(read reader $(, $part_format)?);)*)?
                    $($crate::codec::ensure($check)?;)?
                    Ok($type::$variant $({ $($field,)* $($($implied)*)? })? $(($($item),*))? $($nested)?)
                })*
                _ => Err($crate::codec::DecodeError),
            }
        });
    };
}

/// The parts of [`record!`] and [`choice!`] that differ between a standard form and a format.
#[doc(hidden)]
#[macro_export]
macro_rules! codec_part {
    (write $writer:ident, $value:ident) => { $crate::codec::Codec::write($value, $writer) };
    (write $writer:ident, $value:ident, $format:expr) => {
        $crate::codec::Format::write(&$format, $writer, $value)
    };
    (read $reader:ident) => { $crate::codec::Codec::read($reader)? };
    (read $reader:ident, $format:expr) => { $crate::codec::Format::read(&$format, $reader)? };
    (impl [] $type:ty, |$writer:ident, $value:ident| $write:block, |$reader:ident| $read:block) => {
        impl $crate::codec::Codec for $type {
            fn write(&self, $writer: &mut $crate::codec::Writer<'_>) {
                let $value = self;
                $write
            }

            fn read($reader: &mut $crate::codec::Reader<'_>) -> $crate::codec::Decoded<Self> $read
        }
    };
    (
        impl [$name:ident] $type:ty,
        |$writer:ident, $value:ident| $write:block, |$reader:ident| $read:block
    ) => {
        pub(crate) struct $name;

        impl $crate::codec::Format<$type> for $name {
            fn write(&self, $writer: &mut $crate::codec::Writer<'_>, $value: &$type) $write

            fn read(&self, $reader: &mut $crate::codec::Reader<'_>) -> $crate::codec::Decoded<$type> $read
        }
    };
}

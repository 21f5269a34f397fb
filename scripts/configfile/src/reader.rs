//! Deserializes types from a tree.

use base::notation::{Unit, known_name};
use serde::de::value::{MapAccessDeserializer, StrDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, Expected, MapAccess, SeqAccess, Unexpected, Visitor,
};

use crate::Error;
use crate::tree::{Content, Entry, Node, unique_keys};

type Names = &'static [&'static str];

#[derive(Clone, Copy)]
pub(crate) struct Reader<'a> {
    node: &'a Node,
    /// The field whose value it is, or `None` if its key is a name of the user.
    field: Option<&'static str>,
    units: &'a [(&'a str, Unit)],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(node: &'a Node, units: &'a [(&'a str, Unit)]) -> Reader<'a> {
        Reader { node, field: Some(""), units }
    }

    fn mismatch(self, expected: &dyn Expected) -> Error {
        let found = match &self.node.content {
            Content::Null => Unexpected::Other("no value"),
            Content::Bool(flag) => Unexpected::Bool(*flag),
            Content::Integer(number) => Unexpected::Unsigned(*number),
            Content::Text(text) => Unexpected::Str(text),
            Content::Plain(word) | Content::Other(word) => Unexpected::Other(&format!("`{word}`")),
            Content::List(_) => Unexpected::Other("list"),
            Content::Table(_) => Unexpected::Other("table"),
        };
        let is_stray = self.field.is_none() && matches!(self.node.content, Content::Table(_));
        Error::invalid_type(found, expected).of_stray_table(is_stray)
    }

    fn number(self, expected: &dyn Expected) -> Result<u64, Error> {
        let listed = self.units.iter().find(|(field, _)| Some(*field) == self.field);
        let unit = listed.map(|(_, unit)| *unit).or(self.field.and_then(Unit::of_field));
        match (&self.node.content, unit) {
            (Content::Integer(number), _) => Ok(*number),
            (Content::Plain(word), _) if let Ok(number) = word.replace('_', "").parse() => {
                Ok(number)
            }
            (Content::Plain(text) | Content::Text(text), Some(unit)) => {
                unit.parse(text).map_err(Error::custom)
            }
            _ => Err(self.mismatch(expected)),
        }
    }

    fn table(self, names: Names, expected: &dyn Expected) -> Result<Table<'a>, Error> {
        let rest = self.node.entries().ok_or_else(|| self.mismatch(expected))?;
        unique_keys(rest)?;
        Ok(Table { reader: self, rest, names, seen: Vec::new() })
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.number(&visitor).and_then(|number| visitor.visit_u64(number))
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    numbers!(deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64);

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.node.content {
            Content::Null => visitor.visit_unit(),
            Content::Bool(flag) => visitor.visit_bool(flag),
            Content::Integer(number) => visitor.visit_u64(number),
            Content::List(_) => self.deserialize_seq(visitor),
            Content::Table(_) => self.deserialize_map(visitor),
            _ => self.deserialize_str(visitor),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let is_in = |word: &str, all: [&str; 3]| all.iter().any(|it| it.eq_ignore_ascii_case(word));
        match &self.node.content {
            Content::Bool(flag) => visitor.visit_bool(*flag),
            Content::Plain(word) if is_in(word, ["true", "yes", "on"]) => visitor.visit_bool(true),
            Content::Plain(word) if is_in(word, ["false", "no", "off"]) => {
                visitor.visit_bool(false)
            }
            _ => Err(self.mismatch(&visitor)),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.node.content {
            Content::Text(text) | Content::Plain(text) => visitor.visit_str(text),
            _ => Err(self.mismatch(&visitor)),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.node.content {
            Content::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let elements = match &self.node.content {
            Content::List(elements) => &elements[..],
            Content::Null => &[],
            _ => return Err(self.mismatch(&visitor)),
        };
        visitor.visit_seq(List { reader: self, elements, index: 0 })
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", &[], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let table = self.table(names, &visitor)?;
        visitor.visit_map(table)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match &self.node.content {
            Content::Text(text) | Content::Plain(text) => {
                visitor.visit_enum(StrDeserializer::new(known_name(text, names).unwrap_or(text)))
            }
            Content::Table(entries) if entries.len() == 1 => {
                let table = self.table(names, &visitor)?;
                visitor.visit_enum(MapAccessDeserializer::new(table))
            }
            _ => Err(self.mismatch(&format!("one of `{}`", names.join("`, `")).as_str())),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct identifier
    }
}

struct List<'a> {
    reader: Reader<'a>,
    elements: &'a [Node],
    index: usize,
}

impl<'de> SeqAccess<'de> for List<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some(node) = self.elements.get(self.index) else { return Ok(None) };
        self.index += 1;
        let element = match node.content {
            // A forgotten dash must not become a rule that matches everything.
            Content::Null => Err(Error::custom("an element is empty; remove it, or write {}")),
            _ => seed.deserialize(Reader { node, ..self.reader }),
        };
        element.map(Some).map_err(|error| error.within(&format!("[{}]", self.index - 1), node.line))
    }
}

struct Table<'a> {
    reader: Reader<'a>,
    rest: &'a [Entry],
    /// The fields of a struct. A map has none, so its keys stay as they are.
    names: Names,
    seen: Vec<&'static str>,
}

impl<'de> MapAccess<'de> for Table<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((key, node)) = self.rest.first() else { return Ok(None) };
        let field = known_name(key, self.names);
        if field.is_some_and(|field| self.seen.contains(&field)) {
            return Err(Error::at(node.line, format!("`{key}` appears twice, with - and with _")));
        }
        self.seen.extend(field);
        let is_stray = self.reader.field.is_none() && node.entries().is_some();
        let key = seed.deserialize(StrDeserializer::<Error>::new(field.unwrap_or(key)));
        key.map(Some).map_err(|error| error.of_stray_table(is_stray).within("", node.line))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (key, node) = self.rest.split_off_first().expect("a value follows its key");
        let value =
            seed.deserialize(Reader { node, field: known_name(key, self.names), ..self.reader });
        value.map_err(|error| error.within(&format!(".{key}"), node.line))
    }
}

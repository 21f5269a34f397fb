//! Reads JSON documents field by field, so that an error can name its place.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use base::limits::SCHED_JSON_MAX_BYTES;
use serde_json::{Map, Value};

use super::SpecError;
use crate::Name;

pub(super) type Parsed<T> = Result<T, SpecError>;

/// Parses an object that has no other fields than these.
pub(super) fn parse(json: &[u8], known: &[&str]) -> Parsed<Object> {
    if json.len() > SCHED_JSON_MAX_BYTES {
        let problem = format!("must have at most {SCHED_JSON_MAX_BYTES} bytes of JSON");
        return Err(SpecError::new("", &problem));
    }
    let value = serde_json::from_slice(json)
        .map_err(|error| SpecError::new("", &format!("malformed JSON: {error}")))?;
    if let Some(path) = super::repeats::first(json) {
        return Err(SpecError::new(&path, "appears twice"));
    }
    Field { path: String::new(), value }.object(known)
}

pub(super) fn object<'a>(fields: impl IntoIterator<Item = (&'a str, Value)>) -> Value {
    let mut map = Map::new();
    for (name, value) in fields {
        map.insert(name.into(), value);
    }
    Value::Object(map)
}

pub(super) fn list(names: &[Name]) -> Value {
    names.iter().map(Name::as_str).collect()
}

pub(super) fn join(path: &str, name: &str) -> String {
    if path.is_empty() { name.into() } else { format!("{path}.{name}") }
}

/// A value, and where it is in the document.
pub(super) struct Field {
    path: String,
    value: Value,
}

impl Field {
    pub(super) fn error(&self, problem: &str) -> SpecError {
        SpecError::new(&self.path, problem)
    }

    pub(super) fn text(&self) -> Parsed<&str> {
        self.value.as_str().ok_or_else(|| self.error("expected a string"))
    }

    pub(super) fn name(&self) -> Parsed<Name> {
        self.text()?.parse().map_err(|problem| self.error(problem))
    }

    /// The place of its text among these words.
    pub(super) fn word(&self, words: &[&str; 3]) -> Parsed<usize> {
        let [first, second, third] = words;
        let place = words.iter().position(|word| self.value == *word);
        place.ok_or_else(|| self.error(&format!("expected {first}, {second} or {third}")))
    }

    /// `T` is an unsigned integer.
    pub(super) fn number<T: TryFrom<u64>>(&self) -> Parsed<T> {
        let max = u64::MAX >> (64 - 8 * size_of::<T>());
        let number = self.value.as_u64().and_then(|number| T::try_from(number).ok());
        number.ok_or_else(|| self.error(&format!("expected a whole number from 0 to {max}")))
    }

    pub(super) fn list<T>(self, read: fn(&Field) -> Parsed<T>) -> Parsed<Vec<T>> {
        let Value::Array(values) = self.value else { return Err(self.error("expected a list")) };
        let mut elements = Vec::new();
        for (index, value) in values.into_iter().enumerate() {
            elements.push(read(&Field { path: format!("{}[{index}]", self.path), value })?);
        }
        Ok(elements)
    }

    /// The fields of an object with any names, in the order of those.
    pub(super) fn entries(self) -> Parsed<Vec<(String, Field)>> {
        let Object { path, fields } = self.any_object()?;
        let mut entries: Vec<(String, Field)> = Vec::new();
        for (name, value) in fields {
            let field = Field { path: join(&path, &name), value };
            entries.insert(entries.partition_point(|(other, _)| *other < name), (name, field));
        }
        Ok(entries)
    }

    fn any_object(self) -> Parsed<Object> {
        match self.value {
            Value::Object(fields) => Ok(Object { path: self.path, fields }),
            _ => Err(self.error("expected an object")),
        }
    }

    pub(super) fn object(self, known: &[&str]) -> Parsed<Object> {
        let object = self.any_object()?;
        if let Some(name) = object.fields.keys().find(|name| !known.contains(&name.as_str())) {
            let problem = format!("unknown field, expected one of {}", known.join(", "));
            return Err(SpecError::new(&join(&object.path, name), &problem));
        }
        Ok(object)
    }
}

pub(super) struct Object {
    path: String,
    fields: Map<String, Value>,
}

impl Object {
    /// A null counts as left out.
    pub(super) fn take(&mut self, name: &str) -> Option<Field> {
        let value = self.fields.get_mut(name).map(Value::take).filter(|value| !value.is_null())?;
        Some(Field { path: join(&self.path, name), value })
    }

    pub(super) fn set<T: TryFrom<u64>>(&mut self, name: &str, number: &mut T) -> Parsed<()> {
        if let Some(field) = self.take(name) {
            *number = field.number()?;
        }
        Ok(())
    }

    pub(super) fn number(&mut self, name: &str) -> Parsed<Option<u16>> {
        self.take(name).map(|field| field.number()).transpose()
    }

    pub(super) fn set_flag(&mut self, name: &str, flag: &mut bool) -> Parsed<()> {
        if let Some(field) = self.take(name) {
            *flag = field.value.as_bool().ok_or_else(|| field.error("expected true or false"))?;
        }
        Ok(())
    }

    pub(super) fn names(&mut self, name: &str) -> Parsed<Vec<Name>> {
        self.take(name).map_or(Ok(Vec::new()), |field| field.list(Field::name))
    }
}

//! A small map with names as keys.

use alloc::vec::Vec;
use core::fmt;

use base::limits::MESH_SERVICES_MAX;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::Name;
use super::parse::too_many;

/// Values by name, in the order of the names. For a few hundred entries, a sorted vector needs less code and
/// less memory than a tree.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameMap<T>(Vec<(Name, T)>);

impl<T> Default for NameMap<T> {
    fn default() -> NameMap<T> {
        NameMap(Vec::new())
    }
}

impl<T> NameMap<T> {
    fn position(&self, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| other.as_str().cmp(name))
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The value with this name.
    pub fn get(&self, name: &str) -> Option<&T> {
        self.position(name).ok().map(|index| &self.0[index].1)
    }

    /// The value with this name, which is created if there is none.
    pub fn get_or_insert_with(&mut self, name: &Name, create: impl FnOnce() -> T) -> &mut T {
        let index = self.position(name.as_str()).unwrap_or_else(|index| {
            self.0.insert(index, (name.clone(), create()));
            index
        });
        &mut self.0[index].1
    }

    /// Sets a value, and returns the one that it replaces.
    pub fn insert(&mut self, name: Name, value: T) -> Option<T> {
        match self.position(name.as_str()) {
            Ok(index) => Some(core::mem::replace(&mut self.0[index].1, value)),
            Err(index) => {
                self.0.insert(index, (name, value));
                None
            }
        }
    }

    /// Removes the value with this name.
    pub fn remove(&mut self, name: &str) -> Option<T> {
        self.position(name).ok().map(|index| self.0.remove(index).1)
    }

    /// Removes the entry with the last name.
    pub fn pop(&mut self) -> Option<(Name, T)> {
        self.0.pop()
    }

    /// The entries, in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&Name, &T)> {
        self.0.iter().map(|(name, value)| (name, value))
    }
}

/// Looks at each value as soon as it is parsed, and may end the parsing with a problem.
type Inspect<'a, T> = &'a mut dyn FnMut(&T) -> Result<(), &'static str>;

pub(super) struct MapVisitor<'a, T>(pub(super) Inspect<'a, T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for MapVisitor<'_, T> {
    type Value = NameMap<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with names as keys")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<NameMap<T>, A::Error> {
        let mut map = NameMap::default();
        while let Some(name) = access.next_key::<Name>()? {
            if map.get(name.as_str()).is_some() {
                return Err(A::Error::custom(format_args!("'{name}' appears twice")));
            }
            if map.len() == MESH_SERVICES_MAX {
                return Err(too_many(MESH_SERVICES_MAX));
            }
            let value = access.next_value()?;
            self.0(&value).map_err(A::Error::custom)?;
            map.insert(name, value);
        }
        Ok(map)
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for NameMap<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<NameMap<T>, D::Error> {
        deserializer.deserialize_map(MapVisitor(&mut |_| Ok(())))
    }
}

//! Stands between the JSON parser and the types, and applies [`base::notation`] while the text is read.
//!
//! Only the types know which keys are fields and which are the user's data. There is no copy or tree of the
//! document, which a large manifest has no memory for.

use core::fmt;

use base::notation::{Unit, known_name};
use serde::Deserializer;
use serde::de::value::StrDeserializer;
use serde::de::{DeserializeSeed, EnumAccess, Error, MapAccess, SeqAccess, Visitor};

type Names = &'static [&'static str];

/// Wraps a deserializer, and whatever leads to the deserializers of the values within.
pub(super) struct Lenient<T> {
    inner: T,
    /// The field that the value belongs to, or nothing.
    field: &'static str,
}

impl<T> Lenient<T> {
    pub(super) fn new(inner: T) -> Lenient<T> {
        Lenient { inner, field: "" }
    }
}

macro_rules! methods {
    ($($method:ident)*: |$this:ident, $visitor:ident, $forward:ident| $body:expr) => {$(
        fn $method<V: Visitor<'de>>(self, $visitor: V) -> Result<V::Value, D::Error> {
            let ($this, $forward) = (self, D::$method);
            $body
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Lenient<D> {
    type Error = D::Error;

    methods!(deserialize_any deserialize_bool deserialize_str deserialize_string deserialize_u8:
        |this, visitor, forward| forward(this.inner, visitor));

    methods!(deserialize_option deserialize_seq deserialize_map:
        |this, inner, forward| forward(this.inner, Lenient { inner, field: this.field }));

    methods!(deserialize_u16 deserialize_u32 deserialize_u64:
        |this, visitor, forward| match Unit::of_field(this.field) {
            Some(unit) => this.inner.deserialize_any(Amount(unit, visitor)),
            None => forward(this.inner, visitor),
        }
    );

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: Names,
        inner: V,
    ) -> Result<V::Value, D::Error> {
        self.inner.deserialize_map(Named { inner, names, latest: "" })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        names: Names,
        inner: V,
    ) -> Result<V::Value, D::Error> {
        self.inner.deserialize_enum(name, names, Named { inner, names, latest: "" })
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        visitor.visit_newtype_struct(self)
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i32 i64 f32 f64 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Lenient<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_none<E: Error>(self) -> Result<V::Value, E> {
        self.inner.visit_none()
    }

    fn visit_some<D: Deserializer<'de>>(self, inner: D) -> Result<V::Value, D::Error> {
        self.inner.visit_some(Lenient { inner, field: self.field })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, access: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(Lenient::new(access))
    }

    fn visit_map<A: MapAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(Lenient::new(inner))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Lenient<S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, inner: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(Lenient { inner, field: self.field })
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Lenient<A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(Lenient::new(seed))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Lenient<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_key_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(Lenient::new(seed))
    }
}

/// Wraps the visitor of a struct or an enum, and its access to the fields or the choice.
struct Named<T> {
    inner: T,
    names: Names,
    latest: &'static str,
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Named<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    fn visit_map<A: MapAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_map(Named { inner, names: self.names, latest: "" })
    }

    fn visit_enum<A: EnumAccess<'de>>(self, inner: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(Named { inner, names: self.names, latest: "" })
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Named<A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        let Some(name) = self.inner.next_key_seed(OneOf::Fields(self.names))? else {
            return Ok(None);
        };
        self.latest = name;
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, inner: S) -> Result<S::Value, A::Error> {
        self.inner.next_value_seed(Lenient { inner, field: self.latest })
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Named<A> {
    type Error = A::Error;
    type Variant = A::Variant;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, A::Variant), A::Error> {
        let (name, variant) = self.inner.variant_seed(OneOf::Choices(self.names))?;
        seed.deserialize(StrDeserializer::new(name)).map(|choice| (choice, variant))
    }
}

/// Reads a name, and gives its standard spelling. All types share this code.
enum OneOf {
    Fields(Names),
    Choices(Names),
}

impl<'de> DeserializeSeed<'de> for OneOf {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<&'static str, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl Visitor<'_> for OneOf {
    type Value = &'static str;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<&'static str, E> {
        match self {
            OneOf::Fields(all) => known_name(text, all).ok_or_else(|| E::unknown_field(text, all)),
            OneOf::Choices(all) => {
                known_name(text, all).ok_or_else(|| E::unknown_variant(text, all))
            }
        }
    }
}

/// Reads a number, or a text with a unit.
struct Amount<V>(Unit, V);

impl<'de, V: Visitor<'de>> Visitor<'de> for Amount<V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number, or a string with a unit")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<V::Value, E> {
        self.1.visit_u64(number)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<V::Value, E> {
        self.1.visit_u64(self.0.parse(text).map_err(E::custom)?)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{Manifest, TrafficPolicy};

    #[test]
    fn only_fields_and_choices_are_respelt() {
        let data = json!({"a-b": "c-d", "a_b": "c_d", "timeout_ms": "5s"});
        let written = json!({
            "services": {"a-ms": {"balancing": "round-robin", "check": {"interval-ms": "1m30s"}}},
            "instances": {"a": {"b-c": {"address": "host:1", "ttl-seconds": "2h", "metadata": data}}},
            "routes": {"a": {"rules": [{"try_timeout-ms": "1.5s", "request-headers": {"set": data}}]}},
            "canaries": {"a": {"to": {"metadata": data}, "steps": [{"percent": 1, "seconds": "5m"}]}},
        });
        let stored = json!({
            "services": {"a-ms": {"balancing": "round_robin", "check": {"interval_ms": 90_000}}},
            "instances": {"a": {"b-c": {"address": "host:1", "ttl_seconds": 7_200, "metadata": data}}},
            "routes": {"a": {"rules": [{"try_timeout_ms": 1_500, "request_headers": {"set": data}}]}},
            "canaries": {"a": {"to": {"metadata": data}, "steps": [{"percent": 1, "seconds": 300}]}},
        });
        let manifest = Manifest::parse(format!("\u{feff}{written}").as_bytes()).unwrap();
        assert_eq!(serde_json::from_str::<Value>(&manifest.to_json()).unwrap(), stored);
    }

    #[test]
    fn errors_name_the_field() {
        for (fields, start) in [
            (r#""timeout-ms":"5 weeks""#, "check.timeout-ms: expected a duration"),
            (r#""timeout_ms":"0.5ms""#, "check.timeout_ms: must be a whole number of milli"),
            (r#""timeout_ms":"50d""#, "check.timeout_ms: invalid value: integer `4320000000`"),
            (r#""timeout_ms":4294967296,"rise":1"#, "check.timeout_ms: invalid value"),
            (r#""timeout_ms":500,"timeout-ms":500"#, "check.timeout-ms: duplicate field"),
            (r#""rise":"5s""#, "check.rise: invalid type"),
        ] {
            let json = format!("\u{feff}{{\"check\":{{{fields}}}}}");
            let error = TrafficPolicy::parse(json.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(start), "{error}");
        }
        assert!(TrafficPolicy::parse(b"{} {}").is_err());
        assert!(Manifest::parse("\u{feff}\n".as_bytes()).is_err());
    }
}

//! Adapters that let serde write views of spans without first copying them.

use alloc::string::String;
use core::fmt::Display;

pub(crate) use protobuf::to_json::Array;
use serde::{Serialize, Serializer};

/// A value as the string that displays it.
pub(crate) struct Text<T>(pub T);

impl<T: Display> Serialize for Text<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

pub(crate) fn to_string(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys are strings")
}

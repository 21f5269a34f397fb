//! Turns a component of WASI 0.2 into a core module of WASI preview 1, which nodes can run.
//!
//! [`join`] carries out the component's instantiation (`evaluate`), adds each core instance to one module
//! (`instance`, `joined`), connects the imports to the adapter (`glue`), which is in `adapter/`, and writes
//! the result (`encode`, `code`).
#![forbid(unsafe_code)]

mod code;
mod encode;
mod evaluate;
mod glue;
mod instance;
mod interfaces;
mod joined;
mod reset;

use anyhow::{Context, Result, anyhow, ensure};
use wasmparser::{Parser, Validator, WasmFeatures};

/// An empty custom section with this name comes first in the module of a component that uses the store.
pub const STORE_SECTION: &str = "coterie.store";

/// Whether a binary is a component rather than a core module.
pub fn is_component(binary: &[u8]) -> bool {
    Parser::is_component(binary)
}

/// Joins a component with the compiled adapter. The same inputs give the same bytes.
///
/// The bodies of functions are validated by whoever translates the result.
///
/// # Errors
/// If the component is invalid, or needs something that is not supported.
pub fn join(component: &[u8], adapter: &[u8]) -> Result<Vec<u8>> {
    // The component chooses the names in messages, and they end up on terminals.
    join_unescaped(component, adapter)
        .map_err(|error| anyhow!(format!("{error:#}").replace(char::is_control, " ")))
}

fn join_unescaped(component: &[u8], adapter: &[u8]) -> Result<Vec<u8>> {
    ensure!(is_component(component), "this is not a component");
    validate(component).context("the component is not valid")?;
    let mut glue = glue::Glue::new(adapter).context("the adapter is not valid")?;
    let entry = evaluate::entry(component, &mut glue)?;
    glue.finish(entry)
}

/// All proposals are allowed here, so that later steps can name what they refuse.
fn validate(component: &[u8]) -> Result<()> {
    let mut validator = Validator::new_with_features(WasmFeatures::all());
    for payload in Parser::new(0).parse_all(component) {
        validator.payload(&payload?)?;
    }
    Ok(())
}

/// An item of an index space.
fn at<T: Clone>(items: &[T], index: u32) -> Result<T> {
    match items.get(index as usize) {
        Some(item) => Ok(item.clone()),
        None => Err(anyhow!("the component is not valid: the index {index} is out of range")),
    }
}

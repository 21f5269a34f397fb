//! What the tests share.

use std::rc::Rc;

use wasm::{Chunks, Instance, Limits, Module, Restorer, TranslateError, Translator};

/// Translates a binary in pieces of the given size.
pub fn translate_in_pieces(
    binary: &[u8],
    size: usize,
    limits: &Limits,
) -> Result<Module, TranslateError> {
    let mut translator = Translator::new(limits);
    for mut piece in binary.chunks(size) {
        while !piece.is_empty() {
            piece = &piece[translator.feed(piece)?..];
        }
    }
    translator.finish()
}

/// Sends the selected chunks to a restorer, and returns their indices.
pub fn send_chunks(instance: &mut Instance, which: Chunks, restorer: &mut Restorer) -> Vec<u32> {
    let mut sent: Vec<u32> = Vec::new();
    while let Some((index, bytes)) = instance.take_chunk(which, sent.last().map_or(0, |i| i + 1)) {
        restorer.put_chunk(index, bytes).unwrap();
        sent.push(index);
    }
    sent
}

/// A copy of an instance, made from a snapshot.
pub fn migrate(instance: &mut Instance, limits: Limits) -> Instance {
    let mut restorer = Restorer::new(Rc::clone(instance.module()), limits).unwrap();
    send_chunks(instance, Chunks::All, &mut restorer);
    restorer.finish(&instance.save_state().unwrap()).unwrap()
}

/// The binary of a module in the text format.
pub fn assemble(text: &str) -> Vec<u8> {
    let buffer = wast::parser::ParseBuffer::new(text).unwrap();
    wast::parser::parse::<wast::Wat<'_>>(&buffer).unwrap().encode().unwrap()
}

//! For tests of the sandbox: a compiler with any bug that a module asks for. Only builds with the feature
//! `wrong-code` contain this.

use super::Emitter;

/// A function with this name begins with the machine code whose hexadecimal digits follow.
const PREFIX: &str = "machine-code:";

impl Emitter<'_> {
    pub(super) fn insert_wrong_code(&mut self) {
        let name = self.source.module.function_name(self.source.index).filter(|_| self.at == 0);
        let digits = name.and_then(|name| name.strip_prefix(PREFIX)).unwrap_or_default();
        let pairs = (0..digits.len()).step_by(2).filter_map(|start| digits.get(start..start + 2));
        pairs
            .filter_map(|pair| u8::from_str_radix(pair, 16).ok())
            .for_each(|byte| self.asm().byte(byte));
    }
}

//! The setting `coterie.compile`.

/// When a node compiles the programs of containers to machine code. A container can forbid it in any case.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Compile {
    /// Unless the processor is affected by Meltdown.
    #[default]
    Auto,
    /// Even if the processor is affected by Meltdown.
    On,
    /// Never.
    Off,
}

impl Compile {
    /// The values that [`Compile::parse`] accepts, for error messages.
    pub const SYNTAX: &str = "auto, on or off";

    /// Parses the value of the setting.
    pub fn parse(value: &str) -> Option<Compile> {
        match value {
            "auto" => Some(Compile::Auto),
            "on" => Some(Compile::On),
            "off" => Some(Compile::Off),
            _ => None,
        }
    }
}

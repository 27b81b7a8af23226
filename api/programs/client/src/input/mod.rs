//! Parsers for what people type on the command line. docs/reference/input.md lists the formats.

pub mod consent;
pub mod object;
pub mod size;
pub mod time;

pub use encoding::whole_duration as duration;

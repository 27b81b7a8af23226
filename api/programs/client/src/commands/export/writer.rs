//! The interface of an export format, and the JSON Lines format.

use std::io::{self, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

/// A format. It owns its output and may buffer a bounded number of changes, as a columnar format does for a row group.
pub trait Writer {
    /// The form in which it takes an item of `/reckon/v1/changes`.
    type Change: DeserializeOwned;

    /// Changes come oldest first.
    fn write(&mut self, change: Self::Change) -> io::Result<()>;

    /// Writes what is buffered, and the format's footer if it has one.
    fn finish(self) -> io::Result<()>;
}

pub struct JsonLines<W>(pub W);

impl<W: Write> JsonLines<W> {
    pub fn line(&mut self, value: &impl Serialize) -> io::Result<()> {
        serde_json::to_writer(&mut self.0, value)?;
        self.0.write_all(b"\n")
    }
}

impl<W: Write> Writer for JsonLines<W> {
    /// The server's text is copied without being decoded.
    type Change = Box<RawValue>;

    fn write(&mut self, change: Self::Change) -> io::Result<()> {
        self.line(&change)
    }

    fn finish(mut self) -> io::Result<()> {
        self.0.flush()
    }
}

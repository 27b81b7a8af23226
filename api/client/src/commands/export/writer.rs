//! The interface of an export format, and the JSON Lines format.

use std::io::{self, Write};

use serde_json::Value;

/// A format. It owns its output and may buffer a bounded number of changes, as a columnar format does for a row group.
pub trait Writer {
    /// `change` is an item of `/reckon/v1/changes`. Changes come oldest first.
    fn write(&mut self, change: &Value) -> io::Result<()>;

    /// Writes what is buffered, and the format's footer if it has one.
    fn finish(self: Box<Self>) -> io::Result<()>;
}

pub struct JsonLines<W>(pub W);

impl<W: Write> Writer for JsonLines<W> {
    fn write(&mut self, change: &Value) -> io::Result<()> {
        serde_json::to_writer(&mut self.0, change)?;
        self.0.write_all(b"\n")
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.0.flush()
    }
}

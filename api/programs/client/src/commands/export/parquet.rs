//! The Parquet format: one row per change, in flat columns, with the diff and the object as JSON. See docs/reference/history-search.md.
//!
//! It holds one row group at a time. The footer needs a few kilobytes for each group that has been written.

use std::io::{self, Write};
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use protocol::Change;

use super::writer::Writer;
use crate::commands::columns::{PARQUET, Read};

/// A row group is written once its values take this much memory.
const ROW_GROUP_BYTES: usize = 16 << 20;

/// One column of the current row group. Only the list for its type has values.
#[derive(Default)]
struct Column {
    /// For each row, 1 if it has a value and 0 if it is null.
    definition_levels: Vec<i16>,
    numbers: Vec<i64>,
    texts: Vec<ByteArray>,
}

impl Column {
    /// Returns the memory that the value takes. A missing value is null, and so is an empty text.
    fn push(&mut self, read: Read, change: &Change) -> usize {
        let (number, text) = match read {
            Read::Integer(read) => (read(change).and_then(|it| it.try_into().ok()), None),
            Read::Timestamp(read) => (read(change).map(eventstore::Time::ms), None),
            Read::Text(read) => (None, read(change).map(str::to_owned)),
            Read::Composed(read) | Read::Json(read) => (None, read(change)),
        };
        let text = text.filter(|text| !text.is_empty());
        let is_defined = number.is_some() || text.is_some();
        let bytes = size_of::<ByteArray>() + text.as_ref().map_or(0, String::capacity);
        self.definition_levels.push(is_defined.into());
        self.numbers.extend(number);
        self.texts
            .extend(text.map(|text| ByteArray::from(text.into_bytes())));
        bytes
    }
}

fn empty_columns() -> [Column; PARQUET.len()] {
    std::array::from_fn(|_| Column::default())
}

pub struct Parquet<W: Write> {
    file: SerializedFileWriter<W>,
    columns: [Column; PARQUET.len()],
    buffered_bytes: usize,
}

impl<W: Write + Send> Parquet<W> {
    pub fn new(output: W) -> Result<Self, ParquetError> {
        let fields = PARQUET.map(|column| {
            let name = column.name;
            match column.read {
                Read::Integer(_) => format!("optional int64 {name};"),
                Read::Timestamp(_) => format!("optional int64 {name} (TIMESTAMP(MILLIS,true));"),
                Read::Text(_) | Read::Composed(_) => format!("optional binary {name} (STRING);"),
                Read::Json(_) => format!("optional binary {name} (JSON);"),
            }
        });
        let schema = parse_message_type(&format!("message change {{ {} }}", fields.join(" ")))?;
        // Indexes of pages would stay in memory until the footer is written.
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_offset_index_disabled(true)
            .build();
        Ok(Self {
            file: SerializedFileWriter::new(output, Arc::new(schema), Arc::new(properties))?,
            columns: empty_columns(),
            buffered_bytes: 0,
        })
    }

    fn write_row_group(&mut self) -> Result<(), ParquetError> {
        if std::mem::take(&mut self.buffered_bytes) == 0 {
            return Ok(());
        }
        let columns = std::mem::replace(&mut self.columns, empty_columns());
        let mut group = self.file.next_row_group()?;
        for (column, definition) in columns.into_iter().zip(PARQUET) {
            let mut writer = group.next_column()?.expect("the schema has every column");
            let levels = Some(&column.definition_levels[..]);
            match definition.read {
                Read::Integer(_) | Read::Timestamp(_) => {
                    let numbers = writer.typed::<Int64Type>();
                    numbers.write_batch(&column.numbers, levels, None)?
                }
                Read::Text(_) | Read::Composed(_) | Read::Json(_) => {
                    let texts = writer.typed::<ByteArrayType>();
                    texts.write_batch(&column.texts, levels, None)?
                }
            };
            writer.close()?;
        }
        group.close().map(drop)
    }
}

impl<W: Write + Send> Writer for Parquet<W> {
    type Change = Change;

    fn write(&mut self, change: Change) -> io::Result<()> {
        for (column, definition) in self.columns.iter_mut().zip(PARQUET) {
            self.buffered_bytes += column.push(definition.read, &change);
        }
        if self.buffered_bytes >= ROW_GROUP_BYTES {
            self.write_row_group().map_err(io_error)?;
        }
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.write_row_group().map_err(io_error)?;
        self.file.close().map(drop).map_err(io_error)
    }
}

/// Keeps the kind of an I/O error, so that a broken pipe is recognised.
fn io_error(error: ParquetError) -> io::Error {
    match error {
        ParquetError::External(source) => match source.downcast::<io::Error>() {
            Ok(error) => *error,
            Err(other) => io::Error::other(other),
        },
        other => io::Error::other(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parquet::file::reader::{FileReader, SerializedFileReader};
    use parquet::record::RowAccessor;
    use serde_json::json;

    #[test]
    fn row_groups_are_bounded_and_written_as_they_fill() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut writer = Parquet::new(file.reopen().unwrap()).unwrap();
        let large = "x".repeat(1 << 20);
        for revision in 0..20 {
            let change = json!({"revision": revision, "time": "1970-01-01T00:00:01.5Z", "intentText": large});
            writer.write(crate::commands::message(change)).unwrap();
            assert!(writer.buffered_bytes < ROW_GROUP_BYTES);
        }
        assert_eq!(writer.file.flushed_row_groups().len(), 1);
        writer.finish().unwrap();

        let reader = SerializedFileReader::new(file.reopen().unwrap()).unwrap();
        let groups = reader.metadata().row_groups().iter();
        assert_eq!(
            Vec::from_iter(groups.map(|group| group.num_rows())),
            [16, 4]
        );
        let last = reader.get_row_iter(None).unwrap().last().unwrap().unwrap();
        assert_eq!(last.get_long(0).unwrap(), 19);
        assert!(last.get_long(24).is_err(), "a missing value is null");
        assert_eq!(last.get_timestamp_millis(2).unwrap(), 1_500);
    }

    #[test]
    fn an_export_without_changes_is_a_valid_file() {
        let mut bytes = Vec::new();
        Parquet::new(&mut bytes).unwrap().finish().unwrap();
        let reader = SerializedFileReader::new(bytes::Bytes::from(bytes)).unwrap();
        let file = reader.metadata().file_metadata();
        assert_eq!(file.num_rows(), 0);
        assert_eq!(file.schema_descr().num_columns(), PARQUET.len());
    }
}

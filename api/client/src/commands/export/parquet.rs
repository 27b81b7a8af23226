//! The Parquet format: one row per change, in flat columns, with the diff and the object as JSON. docs/audit.md describes the columns.
//!
//! It holds one row group at a time. The footer needs a few kilobytes for each group that has been written.

use std::io::{self, Write};
use std::sync::Arc;

use eventstore::Time;
use parquet::basic::Compression;
use parquet::data_type::{ByteArray, ByteArrayType, Int64Type};
use parquet::errors::ParquetError;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use serde_json::Value;

use super::writer::Writer;

/// A row group is written once its values take this much memory.
const ROW_GROUP_BYTES: usize = 16 << 20;

#[derive(Clone, Copy)]
enum Type {
    Integer,
    Timestamp,
    Text,
    Json,
}

/// The name, the type, and a JSON pointer into the change. A missing value is null, and so is an empty text.
const COLUMNS: [(&str, Type, &str); 27] = [
    ("revision", Type::Integer, "/revision"),
    ("change_revision", Type::Integer, "/changeRevision"),
    ("time", Type::Timestamp, "/time"),
    ("id", Type::Text, "/id"),
    ("actor_kind", Type::Text, "/actor/kind"),
    ("actor", Type::Text, "/actor/name"),
    ("actor_groups", Type::Json, "/actor/groups"),
    ("impersonator", Type::Text, "/actor/impersonator"),
    ("client", Type::Text, "/actor/client"),
    ("address", Type::Text, "/actor/address"),
    ("verb", Type::Text, "/verb"),
    ("intent", Type::Text, "/intent"),
    ("intent_text", Type::Text, "/intentText"),
    ("happened", Type::Text, "/happened"),
    ("cause_revision", Type::Integer, "/cause/revision"),
    ("resource", Type::Text, "/key/resource"),
    ("api_version", Type::Text, "/apiVersion"),
    ("kind", Type::Text, "/kind"),
    ("namespace", Type::Text, "/key/namespace"),
    ("name", Type::Text, "/key/name"),
    ("uid", Type::Text, "/uid"),
    ("change", Type::Text, "/change"),
    ("deleted_by", Type::Text, "/deletedBy/actor/name"),
    (
        "deleted_by_impersonator",
        Type::Text,
        "/deletedBy/actor/impersonator",
    ),
    ("deleted_by_revision", Type::Integer, "/deletedBy/revision"),
    ("diff", Type::Json, "/diff"),
    ("object", Type::Json, "/object"),
];

/// One column of the current row group. Only the list for its type has values.
#[derive(Default)]
struct Column {
    /// For each row, 1 if it has a value and 0 if it is null.
    definition_levels: Vec<i16>,
    numbers: Vec<i64>,
    texts: Vec<ByteArray>,
}

impl Column {
    /// Returns the memory that the value takes.
    fn push(&mut self, of_type: Type, value: &Value) -> usize {
        let (number, text) = match of_type {
            Type::Integer => (value.as_i64(), None),
            Type::Timestamp => (value.as_str().and_then(Time::parse).map(Time::ms), None),
            Type::Text => {
                let text = value.as_str().filter(|text| !text.is_empty());
                (None, text.map(str::to_owned))
            }
            Type::Json => (None, (!value.is_null()).then(|| value.to_string())),
        };
        let is_defined = number.is_some() || text.is_some();
        let bytes = size_of::<ByteArray>() + text.as_ref().map_or(0, String::capacity);
        self.definition_levels.push(is_defined.into());
        self.numbers.extend(number);
        self.texts
            .extend(text.map(|text| ByteArray::from(text.into_bytes())));
        bytes
    }
}

pub struct Parquet<W: Write> {
    file: SerializedFileWriter<W>,
    columns: [Column; COLUMNS.len()],
    buffered_bytes: usize,
}

impl<W: Write + Send> Parquet<W> {
    pub fn new(output: W) -> Result<Self, ParquetError> {
        let fields = COLUMNS.map(|(name, of_type, _)| match of_type {
            Type::Integer => format!("optional int64 {name};"),
            Type::Timestamp => format!("optional int64 {name} (TIMESTAMP(MILLIS,true));"),
            Type::Text => format!("optional binary {name} (STRING);"),
            Type::Json => format!("optional binary {name} (JSON);"),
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
            columns: Default::default(),
            buffered_bytes: 0,
        })
    }

    fn write_row_group(&mut self) -> Result<(), ParquetError> {
        if std::mem::take(&mut self.buffered_bytes) == 0 {
            return Ok(());
        }
        let mut group = self.file.next_row_group()?;
        for (column, (_, of_type, _)) in std::mem::take(&mut self.columns).into_iter().zip(COLUMNS)
        {
            let mut writer = group.next_column()?.expect("the schema has every column");
            let levels = Some(&column.definition_levels[..]);
            match of_type {
                Type::Integer | Type::Timestamp => {
                    let numbers = writer.typed::<Int64Type>();
                    numbers.write_batch(&column.numbers, levels, None)?
                }
                Type::Text | Type::Json => {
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
    fn write(&mut self, change: &Value) -> io::Result<()> {
        for (column, (_, of_type, pointer)) in self.columns.iter_mut().zip(COLUMNS) {
            let value = change.pointer(pointer).unwrap_or(&Value::Null);
            self.buffered_bytes += column.push(of_type, value);
        }
        if self.buffered_bytes >= ROW_GROUP_BYTES {
            self.write_row_group().map_err(io_error)?;
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>) -> io::Result<()> {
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
        let mut writer = Box::new(Parquet::new(file.reopen().unwrap()).unwrap());
        let large = "x".repeat(1 << 20);
        for revision in 0..20 {
            let change = json!({"revision": revision, "time": "1970-01-01T00:00:01.5Z", "intentText": large});
            writer.write(&change).unwrap();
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
        assert!(last.get_long(1).is_err(), "a missing value is null");
        assert_eq!(last.get_timestamp_millis(2).unwrap(), 1_500);
    }

    #[test]
    fn an_export_without_changes_is_a_valid_file() {
        let mut bytes = Vec::new();
        Box::new(Parquet::new(&mut bytes).unwrap())
            .finish()
            .unwrap();
        let reader = SerializedFileReader::new(bytes::Bytes::from(bytes)).unwrap();
        let file = reader.metadata().file_metadata();
        assert_eq!(file.num_rows(), 0);
        assert_eq!(file.schema_descr().num_columns(), COLUMNS.len());
    }
}

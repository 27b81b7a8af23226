//! Reads what RocksDB knows about a column family's memtable, tables and blob files.

use std::path::Path;

use rocksdb::{ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, Error};

use crate::rocksdb::options::BOTTOM_LEVEL;
use crate::rocksdb::prefetch::number;

/// One column family.
#[derive(Debug, Default)]
pub(super) struct Files {
    pub memtable: Records,
    pub tables: Vec<Table>,
    /// Oldest first. Only the default family has any.
    pub blobs: Vec<Blob>,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Records {
    /// Includes the deletions.
    pub all: u64,
    pub deletions: u64,
}

#[derive(Debug)]
pub(super) struct Table {
    pub number: u64,
    pub is_bottom: bool,
    pub bytes: u64,
    pub first: Vec<u8>,
    pub last: Vec<u8>,
    /// Zero for some tables after a start, because RocksDB loads the counts gradually.
    pub records: Records,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Blob {
    pub number: u64,
    pub live: u64,
    /// The bytes that compactions have found to be deleted or overwritten.
    pub garbage: u64,
    /// The tables that refer to this blob file and to no older one.
    pub tables: Vec<u64>,
}

impl Files {
    pub fn read(db: &DB, name: &str, family: &ColumnFamily) -> Result<Self, Error> {
        let value = |property: &str| {
            let value = db.property_int_value_cf(family, property)?;
            Ok::<_, Error>(value.unwrap_or(0))
        };
        let files = db.live_files()?.into_iter();
        let files = files.filter(|file| file.column_family_name == name);
        let tables = files.map(|file| Table {
            number: number(Path::new(&file.name)).unwrap_or(0),
            is_bottom: file.level == BOTTOM_LEVEL,
            bytes: file.size as u64,
            first: file.start_key.unwrap_or_default(),
            last: file.end_key.unwrap_or_default(),
            records: Records {
                all: file.num_entries,
                deletions: file.num_deletions,
            },
        });
        Ok(Self {
            memtable: Records {
                all: value("rocksdb.num-entries-active-mem-table")?,
                deletions: value("rocksdb.num-deletes-active-mem-table")?,
            },
            tables: tables.collect(),
            blobs: match name {
                DEFAULT_COLUMN_FAMILY_NAME => blobs(db)?,
                _ => Vec::new(),
            },
        })
    }

    fn table_bytes(&self) -> u64 {
        self.tables.iter().map(|table| table.bytes).sum()
    }

    /// The live bytes of the blob files from this number on.
    pub fn blob_bytes_from(&self, number: u64) -> u64 {
        let blobs = self.blobs.iter().filter(|blob| blob.number >= number);
        blobs.map(|blob| blob.live).sum()
    }

    /// The size without the known garbage.
    pub fn bytes(&self) -> u64 {
        self.table_bytes() + self.blob_bytes_from(0)
    }

    /// The average size of a value on disk, with its key and its blob.
    pub fn bytes_per_value(&self) -> u64 {
        let (mut values, mut bytes) = (0, 0);
        for table in self.tables.iter().filter(|table| table.records.all > 0) {
            values += table.records.all.saturating_sub(table.records.deletions);
            bytes += table.bytes;
        }
        // Extrapolates to the tables whose counts are not loaded.
        let values = u128::from(values) * u128::from(self.table_bytes()) / u128::from(bytes.max(1));
        self.bytes().checked_div(values as u64).unwrap_or(0)
    }
}

/// The default family's blob files, oldest first. RocksDB's C API has their statistics only as text.
pub(super) fn blobs(db: &DB) -> Result<Vec<Blob>, Error> {
    let text = db.property_value(c"rocksdb.sstables")?.unwrap_or_default();
    Ok(text.lines().filter_map(parse_blob).collect())
}

fn parse_blob(line: &str) -> Option<Blob> {
    let field = |name: &str| -> Option<u64> {
        let (_, rest) = line.split_once(name)?;
        rest.split_whitespace().next()?.parse().ok()
    };
    let number = field("blob_file_number:")?;
    let garbage = field("garbage_blob_bytes:")?;
    let (tables, _) = line.split_once("linked_ssts: {")?.1.split_once('}')?;
    Some(Blob {
        number,
        live: field("total_blob_bytes:")?.saturating_sub(garbage),
        garbage,
        tables: tables.split_whitespace().flat_map(str::parse).collect(),
    })
}

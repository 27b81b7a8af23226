//! Column families for the key prefixes that are written in ascending order, such as events.
//!
//! The files of such a family never overlap, so RocksDB moves them down without rewriting them. A database of an earlier release still has
//! such keys in the default family, so reads look in both.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::io;
use std::iter::{Peekable, once};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use rocksdb::{ColumnFamily, ColumnFamilyDescriptor, DB, IteratorMode, Options, Snapshot};

use seams::{DiskError, DiskOptions, Order, Pair, Pairs, Range};

use super::error::translate;
use super::options::bounded;

const DEFAULT: &str = rocksdb::DEFAULT_COLUMN_FAMILY_NAME;
const NAME_PREFIX: &str = "letter-";

/// A database's column families, other than the default one.
#[derive(Clone)]
pub(super) struct ColumnFamilies(Arc<[Family]>);

struct Family {
    prefix: u8,
    name: String,
    /// The default family also has keys with this prefix.
    mixed: bool,
}

fn name_of(prefix: u8) -> String {
    format!("{NAME_PREFIX}{prefix:02x}")
}

fn prefix_of(name: &str) -> Option<u8> {
    u8::from_str_radix(name.strip_prefix(NAME_PREFIX)?, 16).ok()
}

/// Opens a database with its existing families and, unless it is read-only, one for each requested prefix. A database with unknown families
/// is refused, because their data belongs to the state and only a newer release can interpret it.
pub(super) fn open(
    path: &Path,
    requested: &DiskOptions,
    options: &Options,
    ordered: &Options,
) -> Result<(DB, ColumnFamilies), DiskError> {
    let opening = format!("opening {}", path.display());
    // Empty for a new database. Opening it reports any other error.
    let existing = DB::list_cf(options, path).unwrap_or_default();
    let known = |name: &str| {
        name == DEFAULT || prefix_of(name).is_some_and(|prefix| name_of(prefix) == name)
    };
    let unknown: Vec<_> = existing
        .iter()
        .map(String::as_str)
        .filter(|name| !known(name))
        .collect();
    if !unknown.is_empty() {
        let what = format!(
            "unknown column families {}: a newer release wrote this database; run that release or a later one",
            unknown.join(" and ")
        );
        return Err(DiskError::io(
            opening,
            io::Error::new(io::ErrorKind::Unsupported, what),
        ));
    }
    let failed = |error| translate(&opening, error);
    let prefixes: &[u8] = if requested.read_only {
        &[]
    } else {
        &requested.in_order
    };
    let prefixes: BTreeSet<u8> = existing
        .iter()
        .filter_map(|name| prefix_of(name))
        .chain(prefixes.iter().copied())
        .collect();
    let families = prefixes
        .iter()
        .map(|prefix| ColumnFamilyDescriptor::new(name_of(*prefix), ordered.clone()));
    let default = ColumnFamilyDescriptor::new(DEFAULT, options.clone());
    let families = once(default).chain(families);
    let db = if requested.read_only {
        DB::open_cf_descriptors_read_only(options, path, families, false)
    } else {
        DB::open_cf_descriptors(options, path, families)
    };
    let db = db.map_err(failed)?;
    let families = prefixes.into_iter().map(|prefix| {
        let range = Range::prefix([prefix]);
        let in_default = db
            .iterator_opt(IteratorMode::Start, bounded(&range, None))
            .next()
            .transpose()?;
        Ok(Family {
            prefix,
            name: name_of(prefix),
            mixed: in_default.is_some(),
        })
    });
    let families = families.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    Ok((db, ColumnFamilies(families.into())))
}

impl ColumnFamilies {
    pub fn handles<'a>(&'a self, db: &'a DB) -> Handles<'a> {
        let handle = |name: &str| {
            db.cf_handle(name)
                .expect("column families are created when the database is opened")
        };
        let families = self.0.iter();
        Handles {
            default: handle(DEFAULT),
            families: families
                .map(|family| (family, handle(&family.name)))
                .collect(),
        }
    }
}

/// The column family handles of an open database.
pub(super) struct Handles<'a> {
    default: &'a ColumnFamily,
    families: Vec<(&'a Family, &'a ColumnFamily)>,
}

impl<'a> Handles<'a> {
    pub fn all(&self) -> Vec<&'a ColumnFamily> {
        let families = self.families.iter().map(|(_, handle)| *handle);
        families.chain(once(self.default)).collect()
    }

    /// Each family with its name.
    pub fn named(&self) -> impl Iterator<Item = (&'a str, &'a ColumnFamily)> {
        let families = self.families.iter().copied();
        let families = families.map(|(family, handle)| (family.name.as_str(), handle));
        families.chain(once((DEFAULT, self.default)))
    }

    /// The family to which `key` is written.
    pub fn for_write(&self, key: &[u8]) -> &'a ColumnFamily {
        self.family(key).map_or(self.default, |(_, handle)| handle)
    }

    /// The families that may hold `key`. The first that has it has the newest value.
    pub fn for_key(&self, key: &[u8]) -> impl Iterator<Item = &'a ColumnFamily> + use<'a> {
        let family = self.family(key);
        let in_default = family.is_none_or(|(family, _)| family.mixed);
        let family = family.map(|(_, handle)| handle);
        family.into_iter().chain(in_default.then_some(self.default))
    }

    /// The families that may hold keys of `range`, in the same order of precedence.
    pub fn for_range(&self, range: &Range) -> Vec<&'a ColumnFamily> {
        let overlapping = self.families.iter().filter(|(family, _)| {
            let prefix = Range::prefix([family.prefix]);
            range.to.as_ref().is_none_or(|to| *to > prefix.from)
                && prefix.to.is_none_or(|to| range.from < to)
        });
        let overlapping: Vec<_> = overlapping.collect();
        let in_default = match overlapping.as_slice() {
            [(family, _)] => family.mixed || !family.covers(range),
            _ => true,
        };
        let families = overlapping.into_iter().map(|(_, handle)| *handle);
        families.chain(in_default.then_some(self.default)).collect()
    }

    /// Locates a range for lazy deletion: the prefix of its own family, and the default family if that may hold some of its keys.
    pub fn for_lazy_delete(&self, range: &Range) -> (Option<u8>, Option<&'a ColumnFamily>) {
        match self.family(&range.from) {
            Some((family, _)) if family.covers(range) => {
                let in_default = family.mixed.then_some(self.default);
                (Some(family.prefix), in_default)
            }
            _ => (None, Some(self.default)),
        }
    }

    pub fn for_prefix(&self, prefix: u8) -> Option<(&'a str, &'a ColumnFamily)> {
        let (family, handle) = self.family(&[prefix])?;
        Some((&family.name, handle))
    }

    fn family(&self, key: &[u8]) -> Option<(&'a Family, &'a ColumnFamily)> {
        let prefix = key.first()?;
        let mut families = self.families.iter().copied();
        families.find(|(family, _)| family.prefix == *prefix)
    }
}

impl Family {
    /// Whether all keys of `range` have this family's prefix.
    fn covers(&self, range: &Range) -> bool {
        let prefix = Range::prefix([self.prefix]);
        range.from >= prefix.from
            && match (&range.to, &prefix.to) {
                (_, None) => true,
                (Some(to), Some(end)) => to <= end,
                (None, Some(_)) => false,
            }
    }
}

/// Merges sorted iterators. For equal keys the first iterator wins. `snapshot` is kept alive while they are read.
pub(super) fn merged<'a>(
    iterators: Vec<Pairs<'a>>,
    order: Order,
    snapshot: Option<Snapshot<'a>>,
) -> Pairs<'a> {
    match <[_; 1]>::try_from(iterators) {
        Ok([only]) => only,
        Err(iterators) => Box::new(Merged {
            iterators: iterators.into_iter().map(Iterator::peekable).collect(),
            order,
            _snapshot: snapshot,
        }),
    }
}

struct Merged<'a> {
    iterators: Vec<Peekable<Pairs<'a>>>,
    order: Order,
    _snapshot: Option<Snapshot<'a>>,
}

impl Iterator for Merged<'_> {
    type Item = Result<Pair, DiskError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut next: Option<(usize, Bytes)> = None;
        for (number, iterator) in self.iterators.iter_mut().enumerate() {
            let key = match iterator.peek() {
                None => continue,
                // The error is returned at once, because the order is unknown from here on.
                Some(Err(_)) => return iterator.next(),
                Some(Ok((key, _))) => key.clone(),
            };
            let compared = next.as_ref().map(|(_, least)| match self.order {
                Order::Ascending => key.cmp(least),
                Order::Descending => least.cmp(&key),
            });
            match compared {
                None | Some(Ordering::Less) => next = Some((number, key)),
                Some(Ordering::Equal) => drop(iterator.next()),
                Some(Ordering::Greater) => {}
            }
        }
        self.iterators[next?.0].next()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;
    use std::path::Path;
    use std::thread;

    use rocksdb::{DB, Options};

    use crate::rocksdb::RocksDb;
    use crate::rocksdb::tests::wait_for_background_work;
    use seams::contract::content;
    use seams::{Batch, Disk, DiskOptions, Order, Range, Reader, Synced};

    type Content = BTreeMap<Vec<u8>, Vec<u8>>;

    fn check_range(reader: &dyn Reader, model: &Content, from: &[u8], to: Option<&[u8]>) {
        let range = Range {
            from: from.to_vec(),
            to: to.map(<[u8]>::to_vec),
        };
        let mut wanted: Vec<_> = model
            .iter()
            .filter(|(key, _)| range.contains(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        for order in [Order::Ascending, Order::Descending] {
            let found = reader.scan(&range, order, usize::MAX).unwrap();
            let found: Vec<_> = found
                .into_iter()
                .map(|(key, value)| (key.to_vec(), value.to_vec()))
                .collect();
            assert_eq!(found, wanted, "{range:?} {order:?}");
            wanted.reverse();
        }
    }

    fn check_content(reader: &dyn Reader, model: &Content) {
        for (from, to) in [
            (&b""[..], None),
            (b"d", Some(&b"f"[..])),
            (b"e", Some(b"f")),
            (b"e\x03", Some(b"e\x05")),
            (b"e\x03", Some(b"g\x05")),
            (b"e", None),
            (b"\xff", None),
            (b"f", Some(b"f\x04")),
        ] {
            check_range(reader, model, from, to);
        }
        let keys: Vec<_> = b"def\xff"
            .iter()
            .flat_map(|&prefix| (0..9).map(move |number| vec![prefix, number]))
            .collect();
        let keys: Vec<_> = keys.iter().map(Vec::as_slice).collect();
        let values = reader.multi_get(&keys).unwrap();
        for (key, value) in keys.into_iter().zip(values) {
            let wanted = model.get(key).map(Vec::as_slice);
            assert_eq!(value.as_deref(), wanted, "{key:?}");
            assert_eq!(reader.get(key).unwrap().as_deref(), wanted, "{key:?}");
        }
    }

    /// Compares with a map, while the database is reopened with changing sets of prefix families, starting with none.
    #[test]
    fn keys_are_found_in_whichever_family_they_are() {
        let folder = tempfile::tempdir().unwrap();
        let mut model = Content::new();
        let mut random = 5_u64;
        let mut below = |limit: u64| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (random >> 33) % limit
        };
        for prefixes in [&b""[..], b"e", b"e", b"", b"e\xff", b"ef"] {
            let options = DiskOptions::without_wal().in_order(prefixes);
            let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
            assert_eq!(content(&disk), model);
            for step in 0..60 {
                let before = (disk.view().unwrap(), model.clone());
                let mut batch = Batch::new();
                for _ in 0..=below(4) {
                    let prefix = b"def\xff"[below(4) as usize];
                    let key = vec![prefix, below(9) as u8];
                    match below(8) {
                        0 | 1 => {
                            model.remove(&key);
                            batch.delete(key);
                        }
                        2 => {
                            let to = [vec![prefix, 9], vec![b'f', 3]][below(2) as usize].clone();
                            if key < to {
                                model.retain(|other, _| *other < key || *other >= to);
                                batch.delete_range(key, to);
                            }
                        }
                        _ => {
                            let value = vec![below(256) as u8; below(700) as usize];
                            model.insert(key.clone(), value.clone());
                            batch.put(key, value);
                        }
                    }
                }
                disk.write(batch, Synced::No).unwrap();
                check_content(&disk, &model);
                check_content(&*before.0, &before.1);
                if step % 20 == 7 {
                    disk.flush().unwrap();
                    check_content(&disk, &model);
                }
            }
            disk.flush().unwrap();
            disk.checkpoint(&format!("copy-{}", below(1 << 30)))
                .unwrap();
        }
    }

    #[test]
    fn a_database_of_a_later_release_is_left_alone_and_the_error_says_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let open = || {
            let options = DiskOptions::without_wal().in_order(b"e");
            RocksDb::open(folder.path(), "state", &options)
        };
        let disk = open().unwrap();
        let mut batch = Batch::new();
        batch.put("e1", "x");
        disk.write(batch, Synced::Yes).unwrap();
        drop(disk);
        let path = folder.path().join("state");
        let later = ["default", "letter-65", "letter-0065", "sealed"];
        let mut options = Options::default();
        options.create_missing_column_families(true);
        drop(DB::open_cf(&options, &path, later).unwrap());
        let error = open().err().unwrap().to_string();
        let wanted = format!(
            "opening {}: unknown column families letter-0065 and sealed: a newer release wrote this database; run that release or a \
             later one",
            path.display()
        );
        assert_eq!(error, wanted);
        drop(DB::open_cf(&options, &path, later).unwrap());
    }

    #[test]
    fn read_only_open_adds_no_families() {
        let folder = tempfile::tempdir().unwrap();
        let before = DiskOptions::without_wal();
        let disk = RocksDb::open(folder.path(), "state", &before).unwrap();
        let mut batch = Batch::new();
        for prefix in *b"def" {
            (0..9).for_each(|number| batch.put(vec![prefix, number], vec![number; 600]));
        }
        disk.write(batch, Synced::Yes).unwrap();
        let want = content(&disk);
        drop(disk);
        let options = before.in_order(b"e").read_only();
        for _ in 0..2 {
            let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
            assert_eq!(content(&disk), want);
            check_content(&disk, &want);
            check_content(&*disk.view().unwrap(), &want);
        }
        let path = folder.path().join("state");
        let existing = DB::list_cf(&Options::default(), path).unwrap();
        assert_eq!(existing, ["default"]);
        assert!(RocksDb::open(folder.path(), "none", &options).is_err());
    }

    /// After a crash all families must be at the same point, or a batch would be half applied.
    #[test]
    fn families_are_flushed_together() {
        let folder = tempfile::tempdir().unwrap();
        let options = DiskOptions {
            write_buffer_bytes: 64 << 10,
            ..DiskOptions::without_wal().in_order(b"e")
        };
        let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
        let mut checkpoints = 0;
        for number in 0..4_000_u32 {
            let mut batch = Batch::new();
            // The default family's memtable fills ten times as fast.
            batch.put([&b"e"[..], &number.to_be_bytes()].concat(), vec![1; 20]);
            batch.put([&b"v"[..], &number.to_be_bytes()].concat(), vec![1; 200]);
            disk.write(batch, Synced::No).unwrap();
            if number % 1_000 == 777 {
                wait_for_background_work(&disk);
                let copy = tempfile::tempdir().unwrap();
                copy_files(&folder.path().join("state"), &copy.path().join("state"));
                let crashed = RocksDb::open(copy.path(), "state", &options).unwrap();
                let count = |prefix: u8| {
                    let range = Range::prefix([prefix]);
                    let pairs = crashed.iterate(&range, Order::Ascending).unwrap();
                    pairs.map(Result::unwrap).count()
                };
                let (events, versions) = (count(b'e'), count(b'v'));
                assert_eq!(events, versions);
                assert!(events <= number as usize + 1);
                checkpoints += usize::from(events > 0);
            }
        }
        assert!(checkpoints > 0, "nothing was ever flushed");
    }

    /// Copies the files as a process crash would leave them.
    fn copy_files(from: &Path, to: &Path) {
        fs::create_dir(to).unwrap();
        for file in fs::read_dir(from).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), to.join(file.file_name())).unwrap();
        }
    }

    #[test]
    fn scan_across_families_is_consistent() {
        let folder = tempfile::tempdir().unwrap();
        let options = DiskOptions::without_wal().in_order(b"e");
        let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
        thread::scope(|scope| {
            let writing = scope.spawn(|| {
                for number in 0..20_000_u32 {
                    let mut batch = Batch::new();
                    for prefix in [b"e", b"v"] {
                        batch.put([&prefix[..], &number.to_be_bytes()].concat(), "");
                    }
                    disk.write(batch, Synced::No).unwrap();
                }
            });
            while !writing.is_finished() {
                for order in [Order::Ascending, Order::Descending] {
                    let pairs = disk.scan(&Range::all(), order, usize::MAX).unwrap();
                    let events = pairs.iter().filter(|(key, _)| key[0] == b'e').count();
                    assert_eq!(events * 2, pairs.len(), "{order:?}");
                }
            }
        });
    }

    #[test]
    fn ordered_keys_are_not_rewritten() {
        let compacted = |prefixes: &[u8]| {
            let folder = tempfile::tempdir().unwrap();
            let options = DiskOptions::without_wal().in_order(prefixes);
            let disk = RocksDb::open(folder.path(), "state", &options).unwrap();
            let mut number = 0_u32;
            for _ in 0..40 {
                let mut batch = Batch::new();
                for _ in 0..500 {
                    number += 1;
                    let value: Vec<u8> = (0..400_u32)
                        .map(|at| (number.wrapping_mul(at) >> 7) as u8)
                        .collect();
                    batch.put([&b"e"[..], &number.to_be_bytes()].concat(), value);
                    let anywhere = number.wrapping_mul(2_654_435_761).to_be_bytes();
                    batch.put([&b"v"[..], &anywhere].concat(), vec![0; 40]);
                }
                disk.write(batch, Synced::Yes).unwrap();
            }
            wait_for_background_work(&disk);
            disk.statistics().compaction_bytes
        };
        let (in_default, ordered) = (compacted(b""), compacted(b"e"));
        assert!(ordered > 0, "nothing was compacted");
        assert!(
            3 * ordered < in_default,
            "{ordered} bytes with a prefix family, {in_default} without"
        );
    }
}

//! Objects by label, for lists and watches with a selector. It is derived, and apply never decides by it.
//!
//! Labels are indexed by their hashes, so the index gives candidates, which the reader must still match.

use crate::{Object, Text};
use encoding::scan::{self, Scanner};
use imbl::OrdSet;

/// An object with more labels is a candidate for every selector, which bounds its entries.
const MAX_LABELS: usize = 32;

/// The hashes of a key and a value. Without a value, it stands for every label with that key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabelId {
    key: u32,
    value: u32,
}

/// One requirement of a selector: an object must have one of these labels.
pub type AnyLabel = Vec<LabelId>;

/// FNV-1a, but never 0.
fn hash(text: &[u8]) -> u32 {
    text.iter()
        .fold(0x811c_9dc5, |hash: u32, byte| {
            (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
        })
        .max(1)
}

impl LabelId {
    /// Stands for all labels of an object that has too many.
    pub const MANY: Self = Self { key: 0, value: 0 };

    pub fn new(key: &str, value: Option<&str>) -> Self {
        Self {
            key: hash(key.as_bytes()),
            value: value.map_or(0, |it| hash(it.as_bytes())),
        }
    }

    #[must_use]
    pub fn without_value(self) -> Self {
        Self { value: 0, ..self }
    }
}

/// The JSON text of an object's labels; empty if it has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredLabels<'a>(&'a [u8]);

impl<'a> StoredLabels<'a> {
    pub fn of(object: &'a Object) -> Self {
        Self(
            scan::find(&object.bytes, &["metadata", "labels"])
                .filter(|it| it.starts_with(b"{"))
                .unwrap_or_default(),
        )
    }

    /// Escapes are not resolved, because no valid value has any.
    pub fn get(self, key: &str) -> Option<&'a str> {
        str::from_utf8(unquoted(scan::find(self.0, &[key])?)?).ok()
    }

    pub fn ids(self) -> Vec<LabelId> {
        let mut scanner = Scanner::new(self.0);
        scanner.enter();
        let ids = scanner.entries().filter_map(|(key, value)| {
            Some(LabelId {
                key: hash(&key),
                value: hash(unquoted(value)?),
            })
        });
        let ids = Vec::from_iter(ids.take(MAX_LABELS + 1));
        if ids.len() > MAX_LABELS {
            vec![LabelId::MANY]
        } else {
            ids
        }
    }
}

fn unquoted(json: &[u8]) -> Option<&[u8]> {
    json.strip_prefix(b"\"")?.strip_suffix(b"\"")
}

/// The names of one resource in one namespace.
#[derive(Clone, Debug, Default)]
pub(crate) struct LabelIndex(OrdSet<(LabelId, Text)>);

impl LabelIndex {
    pub fn update(&mut self, name: &Text, before: Option<&Object>, after: Option<&Object>) {
        let labels = [before, after].map(|it| it.map_or_default(StoredLabels::of));
        if labels[0] == labels[1] {
            return;
        }
        let [before, after] = labels.map(StoredLabels::ids);
        for id in before.iter().filter(|it| !after.contains(it)) {
            self.0.remove(&(*id, name.clone()));
        }
        for id in after.iter().filter(|it| !before.contains(it)) {
            self.0.insert((*id, name.clone()));
        }
    }

    /// The candidates of the requirement that has the fewest, in order. None if each has more than `most`.
    ///
    /// The requirements are read in step, so a common label costs no more than the rarest.
    pub fn narrowest(&self, requirements: &[AnyLabel], most: usize) -> Option<Vec<&Text>> {
        let mut all = Vec::from_iter(requirements.iter().map(|it| self.names(it)));
        let shortest =
            (0..=most).find_map(|_| all.iter_mut().position(|it| it.next().is_none()))?;
        let mut names = Vec::from_iter(self.names(&requirements[shortest]));
        names.sort();
        names.dedup();
        Some(names)
    }

    fn names<'a>(&'a self, labels: &[LabelId]) -> impl Iterator<Item = &'a Text> {
        labels
            .iter()
            .copied()
            .chain([LabelId::MANY])
            .flat_map(move |wanted| {
                self.0
                    .range((wanted, Text::default())..)
                    .take_while(move |(id, _)| *id == wanted || id.without_value() == wanted)
                    .map(|(_, name)| name)
            })
    }
}

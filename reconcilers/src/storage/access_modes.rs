//! A set of access modes.

use eventstore::Text;
use serde::Deserialize;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<Text>")]
pub struct AccessModes(pub(super) u8);

const ONCE: u8 = 1;
const READ_ONLY_MANY: u8 = 2;
const MANY: u8 = 4;
const ONCE_POD: u8 = 8;

impl AccessModes {
    pub const READ_WRITE_ONCE_POD: Self = Self(ONCE_POD);

    /// Every set that the API accepts. ReadWriteOncePod cannot be combined with another mode.
    pub(super) fn valid() -> impl Iterator<Item = Self> {
        (1..=ONCE_POD).map(Self)
    }

    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub fn allows_many_nodes(self) -> bool {
        self.0 & (READ_ONLY_MANY | MANY) != 0
    }

    pub fn count(self) -> u32 {
        self.0.count_ones()
    }
}

impl From<Vec<Text>> for AccessModes {
    fn from(names: Vec<Text>) -> Self {
        let bit = |name: &Text| match name.as_str() {
            "ReadWriteOnce" => ONCE,
            "ReadOnlyMany" => READ_ONLY_MANY,
            "ReadWriteMany" => MANY,
            "ReadWriteOncePod" => ONCE_POD,
            _ => 0,
        };
        Self(names.iter().map(bit).fold(0, |all, bit| all | bit))
    }
}

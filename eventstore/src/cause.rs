//! What led to a proposal, and its encoding: two numbers, after a marker and the facts if there are any.

use std::fmt;

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::StoredFacts;

/// Stands in the place of the revision, which never has this value.
const FACTS_FOLLOW: u64 = u64::MAX;

/// A user's request has no triggering revision, except that each event of a restore after the first refers to the previous one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cause {
    /// The revision that triggered the actor; 0 for none.
    pub revision: u64,
    /// The `round` event a reconciler decided in; 0 for none.
    pub round: u64,
    /// Empty below level 8.
    pub facts: StoredFacts,
}

impl Cause {
    /// A placeholder that apply replaces with the revision of the last `round` event. A round's proposals are appended together
    /// with that event, before its revision is known.
    pub const THIS_ROUND: u64 = u64::MAX;

    pub fn new(revision: u64, round: u64) -> Self {
        Self {
            revision,
            round,
            facts: StoredFacts::default(),
        }
    }
}

impl Serialize for Cause {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.facts.0 {
            None => (self.revision, self.round).serialize(to),
            Some(facts) => (FACTS_FOLLOW, facts, self.revision, self.round).serialize(to),
        }
    }
}

impl<'de> Deserialize<'de> for Cause {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_tuple(4, Fields)
    }
}

struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Cause;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("a cause")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<Cause, A::Error> {
        let short = || A::Error::custom("the cause is incomplete");
        let (mut revision, mut facts) = (fields.next_element()?.ok_or_else(short)?, None);
        if revision == FACTS_FOLLOW {
            facts = fields.next_element()?;
            revision = fields.next_element()?.ok_or_else(short)?;
        }
        Ok(Cause {
            revision,
            round: fields.next_element()?.ok_or_else(short)?,
            facts: StoredFacts(facts),
        })
    }
}

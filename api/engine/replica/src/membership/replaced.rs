//! Recognizes the certificate of a removed server whose name a new server has taken.

use super::record::{self, Record};
use eventstore::View;

/// Whether `key`, the digest of a certificate's public key, belongs to a former server of this name.
///
/// That is known only if the present server joined with a token, because only then is its own key recorded.
pub fn is_replaced(view: &View, name: &str, key: &str) -> bool {
    let mut records = record::all(view);
    records.retain(|record| record.name == name && record.joined.is_some());
    let has_other_key = |record: &Record| {
        let recorded = record
            .joined
            .as_ref()
            .and_then(|joined| joined.key.as_deref());
        recorded.is_some_and(|recorded| recorded != key)
    };
    let (present, former): (Vec<_>, Vec<_>) = records.into_iter().partition(Record::is_wanted);
    present.iter().any(has_other_key) && !former.iter().all(has_other_key)
}

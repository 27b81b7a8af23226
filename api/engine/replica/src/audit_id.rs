//! A request's `Audit-Id`, and the proposal id that is derived from it.
//!
//! As with kube-apiserver, a client may choose the id, and can then ask for the outcome of a request whose response it lost. Two requests
//! may carry the same one and must both be executed, so half of the proposal id is its digest and the other half is random.

use crate::IdGenerator;
use eventstore::Digest;
use std::ops::RangeInclusive;
use uuid::{Builder, Uuid};

/// The HTTP header and gRPC metadata key that carries the audit id.
pub const AUDIT_ID: &str = "audit-id";
/// The number of leading bytes of a proposal id that come from the audit id's digest.
const NAME_BYTES: usize = 8;

/// A new proposal id for a request whose client chose the audit id.
pub(crate) fn proposal_uuid(name: &str, ids: &IdGenerator) -> Uuid {
    let mut random = [0; 16];
    random.copy_from_slice(ids.uuid().as_bytes());
    with_name_prefix(name, random)
}

/// The ranges of proposal ids that an `Audit-Id` can refer to. A server-generated audit id is itself a proposal id, but a client
/// may also have chosen the same text.
pub fn proposal_id_ranges(audit_id: &str) -> Vec<RangeInclusive<Uuid>> {
    let own = Uuid::parse_str(audit_id).ok().map(|id| id..=id);
    let named = with_name_prefix(audit_id, [0; 16])..=with_name_prefix(audit_id, [0xff; 16]);
    own.into_iter().chain([named]).collect()
}

/// Overwrites the start of `bytes` with the name's digest. The result is a version 8 UUID (RFC 9562), so it cannot collide with a
/// server-generated id.
fn with_name_prefix(name: &str, mut bytes: [u8; 16]) -> Uuid {
    let digest = Digest::of(&[name.as_bytes()]);
    bytes[..NAME_BYTES].copy_from_slice(&digest.0[..NAME_BYTES]);
    Builder::from_custom_bytes(bytes).into_uuid()
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::SystemEntropy;
    use std::sync::Arc;

    #[test]
    fn requests_with_one_audit_id_are_distinct_and_all_found() {
        let ids = IdGenerator::new(Arc::new(SystemEntropy));
        let own = ids.uuid_at(1_800_000_000_000);
        let (first, second) = (proposal_uuid("a", &ids), proposal_uuid("a", &ids));
        let as_an_id = proposal_uuid(&own.to_string(), &ids);
        assert_ne!(first, second);
        for (name, found) in [
            ("a", &[first, second][..]),
            ("b", &[]),
            (&own.to_string(), &[own, as_an_id]),
            (&first.to_string(), &[first]),
        ] {
            let ranges = proposal_id_ranges(name);
            for id in [own, first, second, as_an_id] {
                let matches = ranges.iter().any(|range| range.contains(&id));
                assert_eq!(matches, found.contains(&id), "{name}: {id}");
            }
        }
    }
}

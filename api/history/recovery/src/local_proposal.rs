//! The id, salt and actor of a proposal that a command applies to a data directory itself, with no server running.

use eventstore::{Actor, ProposalId};
use seams::Entropy;

/// A new id, and its first attempt.
pub(crate) fn new_id(entropy: &dyn Entropy) -> ProposalId {
    ProposalId {
        uuid: uuid::Builder::from_random_bytes(random(entropy)).into_uuid(),
        attempt: 0,
    }
}

pub(crate) fn random(entropy: &dyn Entropy) -> [u8; 16] {
    let mut bytes = [0; 16];
    entropy.fill(&mut bytes);
    bytes
}

/// Who works on a server's directory, where no request tells it.
pub(crate) fn operator_actor(user: &str) -> Actor {
    Actor::User {
        user: user.into(),
        groups: Vec::new(),
        impersonator: None,
        client: concat!("reckon/", env!("CARGO_PKG_VERSION")).into(),
        address: "".into(),
    }
}

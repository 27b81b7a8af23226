//! Builds log entries for tests that apply them to a store directly.

use eventstore::{Actor, Cause, Command, Entry, Intent, Proposal, ProposalId, Salt, Time};

/// What a server's log may have at an index: one act.
pub(crate) fn entry(index: u64, command: Command) -> Entry {
    let proposal = Proposal {
        id: ProposalId {
            uuid: uuid::Uuid::from_u128(u128::from(index)),
            attempt: 0,
        },
        actor: Actor::Server {
            name: "server-1".into(),
        },
        cause: Cause::default(),
        intent: Intent::Update,
        first_sent: index,
        salt: Salt::default(),
        expectations: Vec::new(),
        command,
    };
    Entry {
        clock: Time::from_s(index as i64),
        proposals: vec![proposal],
    }
}

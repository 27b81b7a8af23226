//! The log's data types and its state machine. Pure: no clock, no randomness, no I/O, and no JSON parsing in `apply`.
//!
//! A `proposal` requests a change, and an `entry` carries proposals through Raft. `apply` checks their expectations, stamps the
//! objects and updates the `state`. Each accepted proposal becomes an `event`, chained by its `digest`. To this crate an object
//! is a key, stamps and bytes; only `renewal` and `node_index` look into a Kubernetes kind.

mod apply;
mod body;
mod calendar;
mod cause;
mod codec;
mod command;
mod digest;
mod entry;
mod event;
mod facts;
mod hidden;
pub mod json;
mod key;
mod label_index;
mod mirrored;
mod node_index;
mod object;
mod outcome;
mod policy;
mod proposal;
mod renewal;
mod replay;
mod retention;
pub mod sentences;
mod settings;
mod state;
mod table;
mod time;

pub use apply::{Applied, MAX_GAP, UnsupportedVersion, namespace_of};
pub use body::{Body, BodyError};
pub use calendar::{AmbiguousTime, Calendar, ClockStep, Period};
pub use cause::Cause;
pub use codec::{CodecError, DECODE_LIMIT, decode, decode_shared, encode, encode_large};
pub use command::{Change, Command, DecisionRecord, Mutation, Round, RoundDigest};
pub use digest::{Digest, Salt};
pub use entry::{Entry, Position};
pub use event::{ChangeRecord, Envelope, Event, EventKind, Folded};
pub use facts::{BackupSource, Facts, Operation, StoredFacts};
pub use hidden::{
    Hidden, InFork, InImport, InRecovery, NODE_BINDS, restore_fence, server_events_key,
};
pub use key::{Key, Text};
pub use label_index::{AnyLabel, LabelId, StoredLabels};
pub use mirrored::{Certainty, Mirrored};
pub use node_index::{PODS, node_of};
pub use object::{Deletion, Object, Stamps};
pub use outcome::{Outcome, OutcomePosition, OutcomeRecord, Outcomes, Rejection};
pub use policy::{Retain, RetentionPolicy};
pub use proposal::{Actor, Expectation, Expected, Intent, Proposal, ProposalId};
pub use renewal::{LEASES, RenewedBy};
pub use replay::{Archived, Beginning, Bodies, ReplayError, bodies_of};
pub use retention::{Horizons, Retention};
pub use settings::Settings;
pub use state::{
    MAX_SUPPORTED_VERSION, Session, State, VERSION_CHOSEN_UID, VERSION_CLUSTER_SETTINGS,
    VERSION_FACTS, VERSION_HANDOVER, VERSION_KEY_CUSTODY, VERSION_KUBERNETES_1_38,
    VERSION_LATE_GRACE, VERSION_OWNERSHIP, VERSION_RANGE_CONFLICTS, VERSION_RECOVERY,
    VERSION_RETENTION, VERSION_ROUND_DIGEST, VERSION_SERVER_EVENTS, View,
};
pub use time::Time;

//! One member of the control plane: Raft and the event store, without sockets and with no knowledge of kinds.
//!
//! [`Replica`] proposes and reads. Background loops watch disk space, compact history, act on the exchange between peers, check and rebuild stored data, raise the log version and
//! change the membership.

mod audit_id;
mod batch_linger;
pub mod clock;
pub mod compaction;
pub mod config;
pub mod controllers;
pub mod damage;
pub mod disk_check;
pub mod disk_space;
mod divergence;
mod fence;
pub mod forward;
mod handover;
mod hash_check;
mod health;
mod id_generator;
pub mod keys;
mod leadership;
pub mod level_floor;
pub mod log_version;
mod machine;
pub mod maintenance;
pub mod majority;
pub mod membership;
mod notices;
pub mod packing;
pub mod peer_calls;
mod peers;
pub mod pins;
mod positions;
mod progress;
pub mod promotion;
mod propose;
mod queue;
pub mod rebuild;
pub mod rebuild_status;
mod replica;
mod report;
mod request;
pub mod resilience;
pub mod retention;
pub mod retention_state;
mod rollback;
pub mod scrub;
mod sections;
mod stats;
mod status;
mod store_worker;
mod wakeups;

pub use audit_id::{AUDIT_ID, proposal_id_ranges};
pub use fence::{lower_fence, why_fenced};
pub use forward::METHOD_PROPOSE_ONCE;
pub use id_generator::IdGenerator;
pub use leadership::{METHOD_REPLICATION_STATUS, METHOD_TRANSFER_LEADERSHIP};
pub use machine::{current_database, set_current_database};
pub use notices::Topic;
pub use peers::PeerHealth;
pub use queue::QueueLimits;
pub use raft::term_number;
pub use replica::{Replica, ReplicaConfig, StartError, Tamper};
pub use request::{ATTEMPTS_MAX, Draft, ProposeError, Request, TooLarge, Unavailable};
pub use status::{MemberStatus, Status};
pub use wakeups::Wakeups;

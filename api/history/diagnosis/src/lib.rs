//! Finds what is wrong in a cluster and which change is behind it. It does no I/O, and reads through [`Records`].
//!
//! `graph` gives an object's dependencies at any revision, and `health` its fault. `walk` follows faults to the one that began first,
//! `candidates` lists what changed before each `onset`, `verdict` tests those changes in a [`Sandbox`], `advice` chooses a repair, and
//! `case` words the answer. `operations` joins the writes of one Helm operation or kubectl command. `managed` goes on from what Argo CD or Flux did to the commit or the person,
//! and `managed_objects` from a manager to what fails among its objects.
//! `survey` does that for all that is unhealthy, and `forecast` compares two states for a plan, and `harm` for an undo.
//! `reach` narrows both to what a change can affect, and `release` has what the gate needs besides.
//! See docs/reference/diagnosis.md.

mod advice;
mod before_recording;
mod candidates;
mod case;
mod caveats;
mod elsewhere;
mod field_order;
mod fields;
pub mod forecast;
mod graph;
pub mod harm;
mod health;
mod impact;
mod inverse;
mod links;
mod managed;
mod managed_objects;
mod node_disks;
mod object;
mod onset;
mod operations;
mod outages;
mod outsiders;
mod policies;
mod rank;
mod reach;
mod reader;
mod records;
mod release;
mod repairs;
mod replaced_claims;
pub mod resources;
mod restarts;
mod scene;
mod selections;
pub mod server_events;
mod stage;
mod state;
pub mod status;
pub mod suppliers;
mod surroundings;
pub mod survey;
mod trial;
mod verdict;
mod walk;
mod workloads;

pub use case::Case;
pub use health::Run;
pub use managed::deletions::{Return, of_deleted};
pub use reader::Reader;
pub use records::{Records, Refusal, Replacement, Sandbox};
pub use scene::Scene;

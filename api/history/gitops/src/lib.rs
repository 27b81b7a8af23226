//! Follows what Argo CD and Flux write down: from a write to its manager, and on to a commit or a person. It does no I/O.
//!
//! A *manager* is an Application, an ApplicationSet, a Kustomization or a HelmRelease. An `adapter` for each tool reads its fields.
//! [`Links`] checks that a write belongs to a manager, `origin` finds what made the manager write, which may be an edit of its `inputs`,
//! and `report` puts that into words.

mod adapter;
mod applied;
mod argo;
mod flux;
mod inputs;
mod link;
mod manager;
mod operation;
mod origin;
pub mod report;
mod source;
mod tools;
mod versions;

pub use adapter::{Deviation, Listed, Lookup, Name, Pause};
pub use inputs::{edited_managers, is_edited};
pub use link::{Link, Links, Unknown, Work};
pub use manager::Manager;
pub use origin::Origin;
pub use source::{Source, SourceKind};
pub use tools::is_manager;

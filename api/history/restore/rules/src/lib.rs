//! The rules of undo and restore. They do no I/O, and read the past through a [`past::Reader`].
//!
//! A [`Run`] passes five stages, each of which has a folder, returns its own type, and takes only earlier results:
//! `select` finds the objects and their versions, `target` takes out what must stay, `writes` plans the rest, `pods` deals with the
//! pods that carry the change, and `verdict` says whether each object is back. Every stage gives its `reason`s in one list of `notes`.
//! A `confirmation` limits the writes to those of a dry run's `token`.

mod adoption;
mod answers;
mod caller;
pub mod confirmation;
pub mod credentials;
pub mod definitions;
pub mod dependents;
mod finalizers;
mod goal;
pub mod hold;
mod inputs;
pub mod live_state;
pub mod manifest;
pub mod needs;
pub mod notes;
mod pods;
mod programs;
pub mod reason;
mod related;
pub mod revocation;
pub mod revoked;
mod run;
pub mod scope;
pub mod select;
pub mod step;
pub mod take_back;
mod target;
mod token;
pub mod verdict;
mod volume_problems;
pub mod volumes;
pub mod writes;

pub use caller::Caller;
pub use goal::Goal;
pub use programs::Programs;
pub use run::Run;

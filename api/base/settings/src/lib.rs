//! A server's flags and the cluster's settings. It is pure.
//!
//! `table` classes every flag. Those of the cluster are also the fields of the object ClusterSettings, whose schema `definition` generates.
//! A server's [`Settings`] are the [`Stored`] ones, overridden by its [`Flags`]. `edit` has the rules for a change of the object.

pub mod definition;
pub mod edit;
mod flags;
mod host_paths;
mod kind;
pub mod parse;
pub mod ranges;
mod setting;
mod stored;
pub mod table;
mod values;

pub use flags::{FlagError, Flags};
pub use kind::Kind;
pub use setting::{Class, Flag, Section, Setting};
pub use stored::Stored;
pub use values::Settings;

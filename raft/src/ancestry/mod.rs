//! Whether two servers share a history, and what they know to be acknowledged in it. Nothing here does I/O.

mod denied;
mod evidence;
mod lineage;

pub(crate) use denied::{Denied, UNPROVED};
pub(crate) use evidence::Evidence;
pub use lineage::Ancestry;
pub(crate) use lineage::{Lineage, compare};

//! The group `events.k8s.io`.

pub mod event;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[&event::KIND];

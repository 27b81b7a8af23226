//! The core group, `v1`.

pub mod configmap;
pub mod event;
pub mod namespace;
pub mod node;
pub mod persistentvolume;
pub mod persistentvolumeclaim;
pub mod pod;
pub mod secret;
pub mod service;
pub mod serviceaccount;

use crate::kind::KindRow;

pub(super) static ROWS: &[&KindRow] = &[
    &configmap::KIND,
    &event::KIND,
    &namespace::KIND,
    &node::KIND,
    &persistentvolumeclaim::KIND,
    &persistentvolume::KIND,
    &pod::KIND,
    &secret::KIND,
    &serviceaccount::KIND,
    &service::KIND,
];

//! The group `networking.k8s.io`.

pub mod addresses;
pub mod ingress;
pub mod ingressclass;
pub mod ipaddress;
pub mod networkpolicy;
pub mod servicecidr;

use crate::kind::KindRow;

const GROUP: &str = "networking.k8s.io";

pub(super) static ROWS: &[&KindRow] = &[
    &ingressclass::KIND,
    &ingress::KIND,
    &ipaddress::KIND,
    &networkpolicy::KIND,
    &servicecidr::KIND,
];

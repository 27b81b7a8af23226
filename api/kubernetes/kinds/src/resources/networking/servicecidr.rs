//! ServiceCIDR: a range from which Services get their cluster IPs.

use super::{GROUP, addresses};
use crate::kind::{Column, Context, Hooks, KindRow, Subresource};
use crate::resources::checks::{Findings, IMMUTABLE};
use crate::resources::formats::{indexed, joined};
use crate::resources::status::keep_all_but_status_and_managers;
use crate::resources::strategy::keep_status;
use crate::restore::{RestoreHooks, RestoreOrder};
use crate::table::{AGE, NAME, age, column, name};
use ipnet::IpNet;
use serde_json::{Value, json};
use std::ops::RangeInclusive;
use types::error::FieldError;
use types::json::{items, text};

/// The name in the store.
pub const RESOURCE: &str = "networking.k8s.io/servicecidrs";
/// The object that shows the range which the servers were started with.
pub const DEFAULT_NAME: &str = "kubernetes";

/// The sizes of range that the allocator can use.
const IPV4_PREFIX_LENGTHS: RangeInclusive<u8> = 8..=30;
const IPV6_PREFIX_LENGTHS: RangeInclusive<u8> = 48..=126;

pub static KIND: KindRow = KindRow {
    group: GROUP,
    kind: "ServiceCIDR",
    plural: "servicecidrs",
    singular: "servicecidr",
    namespaced: false,
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.networking.v1.ServiceCIDR",
    columns: COLUMNS,
    hooks: Hooks {
        prepare_create: report_readiness,
        prepare_update,
        prepare_status: |old, new, _| keep_all_but_status_and_managers(old, new),
        validate,
        validate_update,
        cells,
        restore: &ServiceCidrRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "CIDRs",
        "string",
        0,
        "cidrs defines the IP blocks in CIDR notation (e.g. \"192.168.0.0/24\" or \"2001:db8::/64\") from which to assign service cluster IPs. Max of two CIDRs is allowed, one of each IP family. This field is immutable.",
    ),
    AGE,
];

fn cells(range: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(range),
        json!(joined(&range["spec"]["cidrs"])),
        age(range, now_ms),
    ]
}

pub fn is_usable(range: IpNet) -> bool {
    match range {
        IpNet::V4(_) => IPV4_PREFIX_LENGTHS.contains(&range.prefix_len()),
        IpNet::V6(_) => IPV6_PREFIX_LENGTHS.contains(&range.prefix_len()),
    }
}

/// The object's CIDRs that Services can be allocated from.
pub fn usable_ranges(range: &Value) -> Vec<IpNet> {
    let cidrs = items(&range["spec"]["cidrs"]).iter().map(text);
    let cidrs = cidrs.filter_map(addresses::parse_cidr);
    cidrs.filter(|cidr| is_usable(*cidr)).collect()
}

/// The allocator reads the stored object, so a range is ready as soon as it is written.
fn report_readiness(range: &mut Value, context: &Context) {
    let (status, reason, message) = match usable_ranges(range).first() {
        Some(_) => ("True", "", "Kubernetes Service CIDR is ready"),
        None => (
            "False",
            "Unsupported",
            "cluster IPs are allocated only from IPv4 ranges between /8 and /30, and IPv6 ranges between /48 and /126",
        ),
    };
    range["status"] = json!({"conditions": [
        {"type": "Ready", "status": status, "lastTransitionTime": context.now, "reason": reason, "message": message},
    ]});
}

fn prepare_update(old: &Value, new: &mut Value, context: &Context) {
    keep_status(old, new);
    if usable_ranges(old) != usable_ranges(new) {
        report_readiness(new, context);
    }
}

fn validate(range: &Value) -> Vec<FieldError> {
    let (cidrs, mut found) = (&range["spec"]["cidrs"], Findings::new());
    let is_ipv6 =
        |cidr: &Value| addresses::parse_cidr(text(cidr)).map(|network| network.addr().is_ipv6());
    match items(cidrs) {
        [] => found.required("spec.cidrs", "at least one CIDR required"),
        [first, second] if is_ipv6(first).is_some() && is_ipv6(first) == is_ipv6(second) => found.invalid(
            "spec.cidrs",
            cidrs.clone(),
            "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64",
        ),
        [_] | [_, _] => {}
        _ => found.invalid("spec.cidrs", json!({"CIDRs": cidrs}), "may only hold up to 2 values"),
    }
    for (at, cidr) in indexed(cidrs, "spec.cidrs") {
        found.has_format(at, cidr, addresses::canonical_cidr);
    }
    found.0
}

/// The range of the other IP family may be added. Nothing may be changed or removed.
fn validate_update(old: &Value, new: &Value) -> Vec<FieldError> {
    let (old, new, mut found) = (
        items(&old["spec"]["cidrs"]),
        &new["spec"]["cidrs"],
        Findings::new(),
    );
    if items(new).len() < old.len() {
        found.invalid("spec.cidrs", new.clone(), IMMUTABLE);
        return found.0;
    }
    for (old, (at, new)) in old.iter().zip(indexed(new, "spec.cidrs")) {
        found.immutable(at, old, new);
    }
    found.0
}

#[derive(Debug)]
struct ServiceCidrRestore;

impl RestoreHooks for ServiceCidrRestore {
    /// A Service gets its address back only if a range contains it.
    fn order(&self) -> RestoreOrder {
        RestoreOrder::First
    }

    fn is_permanent(&self, name: &str) -> bool {
        name == DEFAULT_NAME
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn a_range_is_ready_if_addresses_can_be_allocated_from_it() {
        let ipv6 = Sample::new(&KIND, "{spec: {cidrs: ['fd00::/127']}}");
        for (range, ready) in [
            (ipv6.with("{spec: {cidrs: [10.0.0.0/31]}}"), "False"),
            (ipv6.with("{spec: {cidrs: ['fd00::/112']}}"), "True"),
            (
                ipv6.updated("{spec: {cidrs: ['fd00::/127', 10.0.0.0/24]}}"),
                "True",
            ),
            (ipv6, "False"),
        ] {
            assert_eq!(range.stored["status"]["conditions"][0]["status"], ready);
        }
    }

    #[test]
    fn ranges_are_validated_and_printed() {
        let range = Sample::new(&KIND, "{spec: {cidrs: [10.0.0.0/24]}}");
        range.check_creates(&[
            ("{spec: null}", &["spec.cidrs: Required"]),
            (
                "{spec: {cidrs: [10.0.0.1/24]}}",
                &["spec.cidrs[0]: bits set"],
            ),
            (
                "{spec: {cidrs: [10.0.0.0/24, 10.0.1.0/24]}}",
                &["spec.cidrs: each IP family"],
            ),
            (
                "{spec: {cidrs: [10.0.0.0/24, 10.0.1.0/24, 10.0.2.0/24]}}",
                &["spec.cidrs: up to 2"],
            ),
        ]);
        range.check_updates(&[(
            "{spec: {cidrs: [10.0.0.0/16]}}",
            &["spec.cidrs[0]: immutable"],
        )]);
        let dual = range.updated("{spec: {cidrs: [10.0.0.0/24, 'fd00::/112']}}");
        assert_eq!(dual.row(), "a|10.0.0.0/24,fd00::/112|5s");
        dual.check_updates(&[("{spec: {cidrs: [10.0.0.0/24]}}", &["spec.cidrs: immutable"])]);
    }
}

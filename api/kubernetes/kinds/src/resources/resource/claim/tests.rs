//! Tests of ResourceClaim and ResourceClaimTemplate.

use super::*;
use crate::resources::sample::Sample;

const SPEC: &str = "{devices: {requests: [{name: gpu, exactly: {deviceClassName: gpu}}, {name: nic, firstAvailable: [{name: fast, deviceClassName: nic}]}]}}";
const DEVICE: &str = "driver: a.io, pool: p, device: d";

fn claim() -> Sample {
    Sample::new(&KIND, &format!("{{spec: {SPEC}}}"))
}

fn devices(fields: &str) -> String {
    format!("{{spec: {{devices: {{{fields}}}}}}}")
}

fn allocation(fields: &str) -> String {
    format!("{{status: {{allocation: {{devices: {{results: [{{{fields}}}]}}}}}}}}")
}

#[test]
fn requests_are_defaulted_and_validated() {
    let requests = &claim().stored["spec"]["devices"]["requests"];
    for request in [&requests[0]["exactly"], &requests[1]["firstAvailable"][0]] {
        assert_eq!(
            (&request["allocationMode"], &request["count"]),
            (&json!("ExactCount"), &json!(1))
        );
    }
    claim().check_creates(&[
        (&devices("requests: [{name: a}, {name: a, exactly: {deviceClassName: a}}]"), &["spec.devices.requests[1]: Duplicate", "spec.devices.requests[0]: exactly one of"]),
        (
            &devices("requests: [{name: a, exactly: {allocationMode: All, count: 2, tolerations: [{operator: Exists, value: a}]}}]"),
            &[
                "spec.devices.requests[0].exactly.deviceClassName: Required",
                "spec.devices.requests[0].exactly.count: must not be specified",
                "spec.devices.requests[0].exactly.tolerations[0].value: must be empty",
            ],
        ),
        (&devices("constraints: [{requests: [gpu, nic/fast], matchAttribute: a.io/numa}]"), &[]),
        (
            &devices("constraints: [{requests: [nic/slow], distinctAttribute: numa}]"),
            &["spec.devices.constraints[0].requests[0]: name of a request", "spec.devices.constraints[0].distinctAttribute: fully qualified"],
        ),
        (&devices("config: [{requests: [gpu], opaque: {driver: a.io}}]"), &["spec.devices.config[0].opaque.parameters: Required"]),
    ]);
    claim().check_updates(&[
        ("{metadata: {labels: {a: b}}}", &[]),
        (&devices("requests: []"), &["spec: immutable"]),
    ]);
}

#[test]
fn a_claim_is_allocated_reserved_and_released() {
    let reserve = "{status: {reservedFor: [{resource: pods, name: a, uid: u}]}}";
    let report = |fields: &str| format!("{{status: {{devices: [{{{DEVICE}, {fields}}}]}}}}");
    claim().check_status_updates(&[
        (reserve, &["status.reservedFor: may not be specified"]),
        (
            &report("data: {}"),
            &["status.devices[0]: must be an allocated device"],
        ),
        (
            &allocation(&format!("request: other, {DEVICE}, shareID: a, consumedCapacity: {{m: '-1'}}")),
            &[
                "status.allocation.devices.results[0].request: name of a request",
                "status.allocation.devices.results[0].shareID: RFC 4122",
                "status.allocation.devices.results[0].consumedCapacity[m]: greater than or equal to 0",
            ],
        ),
    ]);
    let allocated = claim().with_status(&allocation(&format!("request: gpu, {DEVICE}")));
    allocated.check_status_updates(&[
        (
            &allocation(&format!("request: nic, {DEVICE}")),
            &["status.allocation: cannot be modified"],
        ),
        (
            &report("networkData: {ips: [10.0.0.1]}"),
            &["status.devices[0].networkData.ips[0]: CIDR form"],
        ),
    ]);
    let reserved = allocated
        .with_status(reserve)
        .with_status(&report("networkData: {ips: [10.0.0.1/24]}"));
    assert_eq!(
        [claim().row(), reserved.row()],
        ["a|pending|5s", "a|allocated,reserved|5s"]
    );
    assert_eq!(
        reserved
            .with_status("{status: {allocation: null, reservedFor: null}}")
            .stored["status"],
        json!({})
    );

    let mut deleted = allocated;
    deleted.stored["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:01Z");
    deleted.check_status_updates(&[(
        reserve,
        &["status.reservedFor: new entries may not be added"],
    )]);
}

#[test]
fn a_template_holds_a_claims_spec_and_labels() {
    let template = Sample::new(
        &TEMPLATE_KIND,
        &format!("{{spec: {{metadata: {{labels: {{a: b}}}}, spec: {SPEC}}}}}"),
    );
    assert_eq!(template.stored["spec"]["spec"], claim().stored["spec"]);
    template.check_creates(&[(
        "{spec: {metadata: {name: a}, spec: {devices: {requests: [{name: a}]}}}}",
        &[
            "spec.metadata.name: cannot be set",
            "spec.spec.devices.requests[0]: Required",
        ],
    )]);
    template.check_updates(&[("{spec: {metadata: {labels: {a: c}}}}", &["spec: immutable"])]);
}

//! Tests of ResourceSlice.

use super::*;
use crate::resources::recorded::context;
use crate::resources::sample::Sample;

fn slice() -> Sample {
    Sample::new(
        &KIND,
        "{spec: {driver: a.io, nodeName: n1, pool: {name: rack/one, resourceSliceCount: 1}}}",
    )
}

fn device(fields: &str) -> String {
    format!("{{spec: {{devices: [{{name: d, {fields}}}]}}}}")
}

fn policy(fields: &str) -> String {
    device(&format!(
        "allowMultipleAllocations: true, capacity: {{m: {{value: '10', requestPolicy: {{{fields}}}}}}}"
    ))
}

#[test]
fn a_slice_is_prepared_printed_and_selected() {
    assert_eq!(slice().row(), "a|n1|a.io|rack/one|5s");
    assert_eq!(
        KIND.selectable
            .iter()
            .filter_map(|name| (KIND.hooks.field)(&slice().stored, name))
            .collect::<Vec<_>>(),
        ["n1", "a.io", "rack/one"]
    );
    let tainted = slice()
        .updated(&device("taints: [{key: a, effect: NoSchedule}]"))
        .stored;
    assert_eq!(
        tainted["spec"]["devices"][0]["taints"][0]["timeAdded"],
        context().now
    );
    assert_eq!(tainted["metadata"]["generation"], 2);
    assert_eq!(
        (
            slice().warnings().len(),
            slice().with("{spec: {driver: A.io}}").warnings().len()
        ),
        (0, 1)
    );
}

#[test]
fn a_slice_is_validated() {
    slice().check_creates(&[
        ("{spec: null}", &["spec.driver: Required", "spec.pool.name: Required", "spec.pool.resourceSliceCount: greater than zero", "spec: exactly one of"]),
        ("{spec: {allNodes: true}}", &["spec: multiple fields"]),
        ("{spec: {allNodes: false}}", &["spec.allNodes: unset or set to true"]),
        ("{spec: {nodeName: null, perDeviceNodeSelection: true, devices: [{name: a, allNodes: true}, {name: b}]}}", &["spec.devices[1]: exactly one of"]),
        ("{spec: {sharedCounters: [{name: a}]}}", &["spec.sharedCounters[0].counters: Required"]),
        (&device("nodeName: n1"), &["spec.devices[0]: can only be set if"]),
        (&device("attributes: {a.io/v: {version: 1.2.3}, count: {int: 1}}, consumesCounters: [{counterSet: a, counters: {b: {value: '1'}}}]"), &[]),
        (&device("attributes: {1a: {ints: [1], int: 1}}"), &["spec.devices[0].attributes: C identifier", "spec.devices[0].attributes[1a]: exactly one value"]),
        (&device("attributes: {a: {ints: [1, 2]}, b: {versions: [1.0.0]}}"), &[]),
        (&device("attributes: {v: {versions: [1.0.0, '1.2']}}"), &["spec.devices[0].attributes[v].versions[1]: semver"]),
        (&device(&format!("attributes: {{a: {{ints: {:?}}}}}", [1; 49])), &["spec.devices[0]: attribute values must not exceed 48"]),
        (&device("attributes: {v: {version: '1.2'}}"), &["spec.devices[0].attributes[v].version: semver"]),
        (&device("bindingConditions: [a]"), &["spec.devices[0].bindingFailureConditions: are required"]),
        (&device("bindingConditions: [a], bindingFailureConditions: [a]"), &["spec.devices[0].bindingFailureConditions[0]: overlap"]),
    ]);
    slice().check_updates(&[
        ("{spec: {pool: {generation: 2}}}", &[]),
        (
            "{spec: {nodeName: n2, pool: {name: b}}}",
            &["spec.pool.name: immutable", "spec.nodeName: immutable"],
        ),
    ]);
}

#[test]
fn request_policies_are_validated() {
    for (fields, error) in [
        ("default: '2', validValues: ['1', '2']", ""),
        (
            "default: '4', validRange: {min: '2', max: '8', step: '2'}",
            "",
        ),
        ("default: 2500m, validRange: {min: '1', step: 1500m}", ""),
        ("validValues: ['1']", "default: Required"),
        (
            "default: '3', validValues: ['1', '2']",
            "validValues: default value is not valid",
        ),
        (
            "default: '2', validValues: ['2', '1']",
            "validValues[1]: ascending",
        ),
        (
            "default: '1', validRange: {min: '2'}",
            "validRange.default: default is less than min",
        ),
        (
            "default: '2', validRange: {min: '2', max: '11'}",
            "validRange.max: larger than capacity",
        ),
        (
            "default: '3', validRange: {min: '2', step: '2'}",
            "validRange.step: not a multiple",
        ),
        (
            "default: '2', validRange: {min: '2', step: '0'}",
            "validRange.step: greater than zero",
        ),
    ] {
        let expected = format!("spec.devices[0].capacity[m].requestPolicy.{error}");
        slice().check_creates(&[(
            &policy(fields),
            &[expected.as_str()][..usize::from(!error.is_empty())],
        )]);
    }
}

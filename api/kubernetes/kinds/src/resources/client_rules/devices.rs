//! The rules for ResourceSlices and for requests of capacity that release 0.6 does not have.

use super::each;
use crate::resources::checks::Findings;
use crate::resources::resource::fields;
use crate::resources::resource::slice::policy;
use serde_json::Value;
use types::json::entries;

/// A version's numbers must fit a signed 64-bit integer.
const VERSION_DIGITS_MAX: usize = 18;

/// Finds nothing in another resource.
pub(super) fn validate(resource: &str, object: &Value, found: &mut Findings) {
    let spec = &object["spec"];
    match resource {
        "resource.k8s.io/resourceclaims" => of_claim(spec, "spec", found),
        "resource.k8s.io/resourceclaimtemplates" => of_claim(&spec["spec"], "spec.spec", found),
        "resource.k8s.io/resourceslices" => {
            for (set, at) in each(spec, "spec", "sharedCounters") {
                counters(set, &at, found);
            }
            for (device, at) in each(spec, "spec", "devices") {
                of_device(device, &at, found);
            }
        }
        _ => {}
    }
}

fn of_claim(spec: &Value, path: &str, found: &mut Findings) {
    for (request, at) in each(&spec["devices"], &format!("{path}.devices"), "requests") {
        let exactly = (&request["exactly"], format!("{at}.exactly"));
        for (alternative, at) in each(request, &at, "firstAvailable").chain([exactly]) {
            let at = format!("{at}.capacity.requests");
            fields::capacities(&alternative["capacity"]["requests"], &at, found);
        }
    }
}

fn of_device(device: &Value, path: &str, found: &mut Findings) {
    fields::single_term(device, path, found);
    for (set, at) in each(device, path, "consumesCounters") {
        counters(set, &at, found);
    }
    for (name, capacity) in entries(&device["capacity"]) {
        let at = format!("{path}.capacity[{name}].requestPolicy");
        policy::validate_added(&capacity["requestPolicy"], &at, found);
    }

    for (name, attribute) in entries(&device["attributes"]) {
        let at = format!("{path}.attributes[{name}]");
        let single = (&attribute["version"], format!("{at}.version"));
        for (version, at) in each(attribute, &at, "versions").chain([single]) {
            if version.as_str().is_some_and(has_long_number) {
                found.invalid(at, version.clone(), fields::NOT_A_VERSION);
            }
        }
    }
}

fn counters(set: &Value, path: &str, found: &mut Findings) {
    for (name, counter) in entries(&set["counters"]) {
        let at = format!("{path}.counters[{name}]");
        if counter["value"].is_null() {
            found.invalid(at, "", "must specify one of: `value`, `valueFrom`");
        } else {
            fields::not_negative(&counter["value"], format!("{at}.value"), found);
        }
    }
}

/// Build metadata has no numbers.
fn has_long_number(version: &str) -> bool {
    let version = version.split('+').next().unwrap_or_default();
    let (release, prerelease) = version.split_once('-').unwrap_or((version, ""));
    let mut parts = release.split('.').chain(prerelease.split('.'));
    parts.any(|it| it.len() > VERSION_DIGITS_MAX && it.bytes().all(|it| it.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::yaml;

    #[test]
    #[rustfmt::skip]
    fn amounts_selectors_and_versions_are_checked() {
        let request = |requests: &str| format!("{{devices: {{requests: [{{exactly: {{capacity: {{requests: {requests}}}}}}}]}}}}");
        let device = |fields: &str| format!("{{devices: [{{{fields}}}]}}");
        let range = |default: &str, range: &str| device(&format!("capacity: {{m: {{requestPolicy: {{default: '{default}', validRange: {range}}}}}}}"));
        // The resource, its spec, and the end of the field that is refused.
        for (resource, spec, field) in [
            ("resourceclaims", request("{a.io/memory: 1Gi}"), None),
            ("resourceclaims", request("{a/b/c: 1Gi}"), Some("exactly.capacity.requests")),
            ("resourceclaimtemplates", format!("{{spec: {}}}", request("{memory: '-1'}")), Some("requests[memory]")),
            ("resourceslices", "{sharedCounters: [{counters: {a: {value: '-1'}}}]}".to_owned(), Some("counters[a].value")),
            ("resourceslices", device("consumesCounters: [{counters: {a: {}}}]"), Some("counters[a]")),
            ("resourceslices", device("nodeSelector: {nodeSelectorTerms: [{}, {}]}"), Some("nodeSelectorTerms")),
            ("resourceslices", device("attributes: {v: {versions: [1.0.0+1234567890123456789]}}"), None),
            ("resourceslices", device("attributes: {v: {version: 1234567890123456789.0.0}}"), Some("[v].version")),
            ("resourceslices", range("400m", "{min: 100m, max: '1', step: 300m}"), None),
            ("resourceslices", range("500m", "{min: 100m, step: 300m}"), Some("validRange.step")),
            ("resourceslices", range("1", "{min: 1u}"), Some("validRange.min")),
            ("resourceslices", range("1", "{min: '-1', step: '1'}"), Some("validRange.min")),
        ] {
            let mut found = Findings::new();
            validate(&format!("resource.k8s.io/{resource}"), &yaml(&format!("{{spec: {spec}}}")), &mut found);
            let is_expected = Vec::from_iter(found.0.iter().map(|it| field.is_some_and(|end| it.path.ends_with(end))));
            assert_eq!(is_expected, Vec::from_iter(field.map(|_| true)), "{spec}: {:?}", found.0);
        }
    }
}

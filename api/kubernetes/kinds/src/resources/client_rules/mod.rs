//! Kubernetes' rules for pod specs and a few other kinds that apply only to what a client adds or changes.
//!
//! Released versions stored specs that break them. Controllers must still make pods from those, and a restore must bring them back.

mod certificates;
mod containers;
mod devices;
mod handlers;
#[cfg(test)]
mod pod_tests;
mod resource_claims;
mod services;
mod volume_files;
mod volumes;
mod windows;

use super::checks::Findings;
use super::core::persistentvolume::source::validate_names_in;
use super::core::pod::validation::{self, pod_level};
use super::metadata::validate_labels;
use super::paths::pod_spec_path;
use crate::kind::Kind;
use eventstore::VERSION_KUBERNETES_1_38;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use types::error::FieldError;
use types::json::{entries, items, text};
use types::names;

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const HINTS_MAX: usize = 8;
const IPC_SYSCTLS: [&str; 4] = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];

/// The rules that refuse a write at a format level. A manifest that release 0.6 took can be applied until the upgrade is finished.
pub fn at_level(level: u32) -> fn(&Kind, &Value) -> Vec<FieldError> {
    if level >= VERSION_KUBERNETES_1_38 {
        validate
    } else {
        established
    }
}

/// All rules. Finds nothing in a kind that has none.
pub fn validate(kind: &Kind, object: &Value) -> Vec<FieldError> {
    [established(kind, object), added(kind, object)].concat()
}

/// The rules that release 0.6 does not have.
pub fn added(kind: &Kind, object: &Value) -> Vec<FieldError> {
    let resource = kind.resource();
    let mut found = Findings::new();
    if &*resource == "services" {
        services::validate(object, &mut found);
    }
    devices::validate(&resource, object, &mut found);
    if let Some((spec, path)) = pod_spec(&resource, object) {
        pod_level::for_clients(spec, &path, &mut found);
        for key in ["containers", "initContainers"] {
            for (container, at) in each(spec, &path, key) {
                handlers::validate(container, spec, &at, &mut found);
                let at = format!("{at}.resources");
                pod_level::huge_pages(&container["resources"], &at, &mut found);
            }
        }
        for (volume, at) in each(spec, &path, "volumes") {
            volume_files::validate(volume, &at, &mut found);
        }
        for (term, at) in pod_terms(spec, &path) {
            repeated_label_keys(term, &at, &mut found);
        }
    }
    found.0
}

/// The rules that release 0.6 has too.
fn established(kind: &Kind, object: &Value) -> Vec<FieldError> {
    let resource = kind.resource();
    let mut found = Findings::new();
    match &*resource {
        "services" => of_service(&object["spec"], &mut found),
        "replicationcontrollers" => {
            validate_labels(&object["spec"]["selector"], "spec.selector", &mut found)
        }
        "discovery.k8s.io/endpointslices" => hints(object, &mut found),
        "persistentvolumes" => validate_names_in(&object["spec"], "spec", &mut found),
        _ => {}
    }
    if let Some((spec, path)) = pod_spec(&resource, object) {
        of_pod(spec, &path, &mut found);
        scheduling(spec, &path, &mut found);
        containers::validate(spec, &path, &mut found);
        resource_claims::validate(spec, &path, &mut found);
        volumes::validate(spec, &path, &mut found);
        windows::validate(spec, &path, &mut found);
    }
    found.0
}

/// The spec of a pod or of a template, with its path.
fn pod_spec<'a>(resource: &str, object: &'a Value) -> Option<(&'a Value, String)> {
    let path = pod_spec_path(resource)?;
    let spec = (path.split('.')).try_fold(object, |holder, field| holder.get(field))?;
    Some((spec, path))
}

fn of_service(spec: &Value, found: &mut Findings) {
    found.supported_if_set(
        "spec.trafficDistribution",
        &spec["trafficDistribution"],
        &["PreferClose", "PreferSameZone", "PreferSameNode"],
    );
}

fn hints(slice: &Value, found: &mut Findings) {
    type Rule = fn(&str) -> Vec<String>;
    let rules: [(&str, Rule); 2] = [
        ("forZones", names::label_value),
        ("forNodes", names::subdomain),
    ];
    for (index, endpoint) in items(&slice["endpoints"]).iter().enumerate() {
        for (key, rule) in rules {
            let path = format!("endpoints[{index}].hints");
            let count = items(&endpoint["hints"][key]).len();
            if count > HINTS_MAX {
                found.too_many(format!("{path}.{key}"), count, HINTS_MAX);
                continue;
            }
            let mut seen = BTreeSet::new();
            for (hint, at) in each(&endpoint["hints"], &path, key) {
                let name = text(&hint["name"]);
                found.all(&format!("{at}.name"), name, rule(name));
                if !seen.insert(name) {
                    found.duplicate(format!("{at}.name"), name);
                }
            }
        }
    }
}

/// The items of the list `holder[key]`, with their paths.
fn each<'a>(holder: &'a Value, path: &str, key: &str) -> impl Iterator<Item = (&'a Value, String)> {
    items(&holder[key])
        .iter()
        .enumerate()
        .map(move |(index, item)| (item, format!("{path}.{key}[{index}]")))
}

fn of_pod(spec: &Value, path: &str, found: &mut Findings) {
    match text(&spec["os"]["name"]) {
        "" if spec["os"].is_null() => {}
        "" => found.required(format!("{path}.os.name"), ""),
        "linux" | "windows" => {}
        other => found.not_supported(format!("{path}.os"), other, &["linux", "windows"]),
    }
    for (_, at) in each(&spec["dnsConfig"], &format!("{path}.dnsConfig"), "searches")
        .filter(|(search, _)| *search == "")
    {
        found.all(&at, "", names::subdomain(""));
    }
    for (sysctl, at) in each(
        &spec["securityContext"],
        &format!("{path}.securityContext"),
        "sysctls",
    ) {
        let name = text(&sysctl["name"]).replace('/', ".");
        for (shared, prefixes) in [("hostNetwork", &["net."][..]), ("hostIPC", &IPC_SYSCTLS)] {
            if spec[shared] == true && prefixes.iter().any(|prefix| name.starts_with(prefix)) {
                found.invalid(
                    format!("{at}.name"),
                    sysctl["name"].clone(),
                    format!("may not be specified when '{shared}' is true"),
                );
            }
        }
    }
    app_armor(spec, path, found);
    overhead(&spec["overhead"], &format!("{path}.overhead"), found);
}

/// Admission holds a pod's overhead to that of its RuntimeClass, but does not see a template's.
fn overhead(amounts: &Value, path: &str, found: &mut Findings) {
    let resources = json!({"limits": amounts});
    validation::resources(&resources, path, found);
    pod_level::huge_pages_are_not_alone(&resources, path, found);
}

fn app_armor(holder: &Value, path: &str, found: &mut Findings) {
    let name = text(&holder["securityContext"]["appArmorProfile"]["localhostProfile"]);
    if name.trim() != name {
        found.invalid(
            format!("{path}.securityContext.appArmorProfile.localhostProfile"),
            name,
            "must not be padded with whitespace",
        );
    }
}

fn scheduling(spec: &Value, path: &str, found: &mut Findings) {
    type Rule = fn(&str) -> Vec<String>;
    let rules: [(&str, Rule); 2] = [
        ("matchExpressions", names::label_value),
        ("matchFields", names::subdomain),
    ];
    let affinity = &spec["affinity"];
    for (term, at) in each(
        &affinity["nodeAffinity"][REQUIRED],
        &format!("{path}.affinity.nodeAffinity.{REQUIRED}"),
        "nodeSelectorTerms",
    ) {
        for (key, rule) in rules {
            for (requirement, at) in each(term, &at, key) {
                each(requirement, &at, "values")
                    .for_each(|(value, at)| found.all(&at, text(value), rule(text(value))));
            }
        }
    }
    for (term, at) in pod_terms(spec, path) {
        label_keys(term, &at, found);
    }
}

/// The affinity terms and spread constraints that select pods, with their paths.
fn pod_terms<'a>(spec: &'a Value, path: &str) -> Vec<(&'a Value, String)> {
    let mut terms = Vec::new();
    for key in ["podAffinity", "podAntiAffinity"] {
        let (affinity, at) = (&spec["affinity"][key], format!("{path}.affinity.{key}"));
        terms.extend(each(affinity, &at, REQUIRED));
        for (weighted, at) in each(affinity, &at, PREFERRED) {
            terms.push((
                &weighted["podAffinityTerm"],
                format!("{at}.podAffinityTerm"),
            ));
        }
    }
    terms.extend(each(spec, path, "topologySpreadConstraints"));
    terms
}

/// A pod's selector has each key of `matchLabelKeys` once, from the merge. The paths are Kubernetes'.
fn repeated_label_keys(term: &Value, path: &str, found: &mut Findings) {
    let keys = || items(&term["matchLabelKeys"]).iter().map(text).zip(0..);
    let indexes: BTreeMap<&str, usize> = keys().collect();
    let selector = &term["labelSelector"];
    let mut seen = BTreeSet::from_iter(entries(&selector["matchLabels"]).map(|it| it.0.as_str()));
    for expression in items(&selector["matchExpressions"]) {
        let key = text(&expression["key"]);
        let is_repeated = !seen.insert(key);
        if is_repeated && let Some(index) = indexes.get(key) {
            let why = "exists in both matchLabelKeys and labelSelector";
            found.invalid(format!("{path}[{index}]"), key, why);
        }
    }

    let mismatched = BTreeSet::from_iter(items(&term["mismatchLabelKeys"]).iter().map(text));
    for (key, index) in keys().filter(|(key, _)| mismatched.contains(key)) {
        let why = "exists in both matchLabelKeys and mismatchLabelKeys";
        found.invalid(format!("{path}.matchLabelKeys[{index}]"), key, why);
    }
}

fn label_keys(term: &Value, path: &str, found: &mut Findings) {
    for key in ["matchLabelKeys", "mismatchLabelKeys"] {
        if term["labelSelector"].is_null() && !items(&term[key]).is_empty() {
            found.forbidden(
                format!("{path}.{key}"),
                "must not be specified when labelSelector is not set",
            );
        }
        each(term, path, key)
            .for_each(|(name, at)| found.all(&at, text(name), names::qualified_name(text(name))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::Context;
    use crate::resources::{recorded, strategy};

    #[test]
    #[rustfmt::skip]
    fn a_misspelt_setting_is_named() {
        let rule = "{containers: [{restartPolicy: Never, restartPolicyRules: [{action: restart, exitCodes: {operator: in}}]}]}";
        for (resource, spec, expected) in [
            ("services", "{trafficDistribution: PreferSameZone}", ""),
            ("services", "{trafficDistribution: PreferSamezone}", "spec.trafficDistribution"),
            ("pods", rule, "spec.containers[0].restartPolicyRules[0].action spec.containers[0].restartPolicyRules[0].exitCodes.operator"),
            ("pods", "{containers: [{resources: {claims: [{name: gpu}]}}]}", "spec.containers[0].resources.claims[0]"),
            ("pods", "{resourceClaims: [{name: gpu, resourceClaimName: a}], containers: [{resources: {claims: [{name: gpu, request: a}, {name: gpu, request: b}]}}]}", ""),
            ("pods", "{resourceClaims: [{name: gpu, resourceClaimName: a}], containers: [{resources: {claims: [{name: gpu, request: a}, {name: gpu}]}}]}", "spec.containers[0].resources.claims[1]"),
            ("pods", "{containers: [{securityContext: {windowsOptions: {hostProcess: true}}}]}", "spec.hostNetwork"),
            ("deployments", "{template: {spec: {overhead: {cpu: '1', hugepages-2Mi: 2Mi, example.com/a: '1'}}}}", ""),
            ("deployments", "{template: {spec: {overhead: {cpus: '1', memory: '-1'}}}}", "spec.template.spec.overhead.limits[cpus] spec.template.spec.overhead.limits[memory]"),
            ("deployments", "{template: {spec: {overhead: {hugepages-2Mi: 2Mi}}}}", "spec.template.spec.overhead"),
            ("pods", "{resourceClaims: [{name: gpu}]}", "spec.resourceClaims[0]"),
            ("pods", "{volumes: [{name: a, cinder: {volumeID: a, secretRef: {name: a}}}]}", ""),
            ("pods", "{volumes: [{name: a, awsElasticBlockStore: {partition: -1}}]}", "spec.volumes[0].awsElasticBlockStore.volumeID spec.volumes[0].awsElasticBlockStore.partition"),
        ] {
            let object = json!({"spec": encoding::yaml::parse(spec.as_bytes()).unwrap().0});
            let errors = validate(&crate::testing::example::builtin(resource), &object);
            let fields = Vec::from_iter(errors.iter().map(|error| error.path.as_str()));
            assert_eq!(fields.join(" "), expected, "{spec}");
        }
    }

    #[test]
    fn only_a_fault_that_a_client_adds_is_refused() {
        let (kind, lenient) = (
            crate::testing::example::builtin("pods"),
            recorded::context(),
        );
        let strict = Context {
            client_rules: Some(validate),
            ..lenient.clone()
        };
        let mut stored = json!({"metadata": {"name": "a", "namespace": "a"}, "spec": {"os": {"name": "plan9"}, "containers": [{"name": "a", "image": "a"}]}});
        kind.strategy.default(&mut stored);
        let refusal = strategy::create(&kind, &mut stored.clone(), &strict).unwrap_err();
        assert_eq!(refusal.details["causes"][0]["field"], "spec.os");

        strategy::create(&kind, &mut stored, &lenient).unwrap();
        stored["metadata"]["resourceVersion"] = json!("1");
        let mut labelled = stored.clone();
        labelled["metadata"]["labels"] = json!({"a": "b"});
        strategy::update(&kind, &stored, &mut labelled, &strict).unwrap();
    }
}

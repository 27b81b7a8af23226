//! NetworkPolicy: the connections that a set of pods may accept and open.

use super::{GROUP, addresses};
use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::{Findings, range};
use crate::resources::formats::{indexed, items_mut};
use crate::resources::selector::label_selector;
use crate::resources::strategy::count_generation;
use crate::table::{AGE, NAME, age, column, name, selector};
use serde_json::{Value, json};
use types::error::FieldError;
use types::json::{ensure_map, items, set_default, text};
use types::names;

/// Each list of rules, and the field of a rule that holds its peers.
const DIRECTIONS: [(&str, &str); 2] = [("ingress", "from"), ("egress", "to")];
const POLICY_TYPES: &[&str] = &["Ingress", "Egress"];
const PORT_MAX: i64 = 65_535;

pub static KIND: KindRow = KindRow {
    group: GROUP,
    kind: "NetworkPolicy",
    plural: "networkpolicies",
    singular: "networkpolicy",
    short_names: &["netpol"],
    schema: "io.k8s.api.networking.v1.NetworkPolicy",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_update: |old, new, _| count_generation(old, new, old["spec"] != new["spec"]),
        validate,
        warnings,
        cells,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Pod-Selector",
        "string",
        0,
        "podSelector selects the pods to which this NetworkPolicy object applies. The array of rules is applied to any pods selected by this field. An empty selector matches all pods in the policy's namespace. Multiple network policies can select the same set of pods. In this case, the ingress rules for each are combined additively. This field is optional. If it is not specified, it defaults to an empty selector.",
    ),
    AGE,
];

fn cells(policy: &Value, now_ms: i64) -> Vec<Value> {
    vec![
        name(policy),
        selector(&policy["spec"]["podSelector"]),
        age(policy, now_ms),
    ]
}

fn default(policy: &mut Value) {
    let spec = &mut policy["spec"];
    let types = if items(&spec["egress"]).is_empty() {
        &POLICY_TYPES[..1]
    } else {
        POLICY_TYPES
    };
    set_default(ensure_map(spec), "policyTypes", json!(types));
    for list in ["/ingress", "/egress"] {
        for port in items_mut(spec, list)
            .iter_mut()
            .flat_map(|rule| items_mut(rule, "/ports"))
        {
            set_default(ensure_map(port), "protocol", "TCP");
        }
    }
}

fn validate(policy: &Value) -> Vec<FieldError> {
    let (spec, mut found) = (&policy["spec"], Findings::new());
    label_selector(&spec["podSelector"], "spec.podSelector", &mut found);
    for (rules, peers) in DIRECTIONS {
        for (at, rule) in indexed(&spec[rules], format!("spec.{rules}")) {
            for (at, port) in indexed(&rule["ports"], format!("{at}.ports")) {
                validate_port(port, &at, &mut found);
            }
            for (at, peer) in indexed(&rule[peers], format!("{at}.{peers}")) {
                validate_peer(peer, &at, &mut found);
            }
        }
    }
    if items(&spec["policyTypes"]).len() > POLICY_TYPES.len() {
        found.invalid(
            "spec.policyTypes",
            spec["policyTypes"].clone(),
            "may not specify more than two policyTypes",
        );
        return found.0;
    }
    for (at, policy_type) in indexed(&spec["policyTypes"], "spec.policyTypes") {
        found.supported_if_set(at, policy_type, POLICY_TYPES);
    }
    found.0
}

fn validate_port(port: &Value, path: &str, found: &mut Findings) {
    found.supported_if_set(
        format!("{path}.protocol"),
        &port["protocol"],
        &["TCP", "UDP", "SCTP"],
    );
    let (first, at) = (&port["port"], format!("{path}.endPort"));
    match (first.as_i64(), port["endPort"].as_i64()) {
        (Some(first), Some(last)) if last < first => {
            found.invalid(at, first, "must be greater than or equal to `port`")
        }
        (None, Some(last)) if first.is_null() => found.invalid(
            at,
            last,
            "may not be specified when `port` is not specified",
        ),
        (None, Some(last)) => {
            found.invalid(at, last, "may not be specified when `port` is non-numeric")
        }
        _ => {}
    }
    if first.is_string() {
        found.has_format(format!("{path}.port"), first, names::port_name);
    }
    for key in ["port", "endPort"] {
        if let Some(number) = port[key]
            .as_i64()
            .filter(|number| !(1..=PORT_MAX).contains(number))
        {
            found.invalid(format!("{path}.{key}"), number, range(1, PORT_MAX));
        }
    }
}

fn validate_peer(peer: &Value, path: &str, found: &mut Findings) {
    let selectors = ["podSelector", "namespaceSelector"];
    for key in selectors {
        label_selector(&peer[key], &format!("{path}.{key}"), found);
    }
    let has_selector = selectors.iter().any(|key| !peer[*key].is_null());
    if !peer["ipBlock"].is_null() {
        validate_block(&peer["ipBlock"], &format!("{path}.ipBlock"), found);
        if has_selector {
            found.forbidden(path, "may not specify both ipBlock and another peer");
        }
    } else if !has_selector {
        found.required(path, "must specify a peer");
    }
}

fn validate_block(block: &Value, path: &str, found: &mut Findings) {
    found.requires_format(format!("{path}.cidr"), &block["cidr"], addresses::cidr);
    let Some(network) = addresses::parse_cidr(text(&block["cidr"])) else {
        return;
    };
    for (at, except) in indexed(&block["except"], format!("{path}.except")) {
        found.has_format(&at, except, addresses::cidr);
        let inner = addresses::parse_cidr(text(except));
        if inner.is_some_and(|inner| {
            !network.contains(&inner) || inner.prefix_len() == network.prefix_len()
        }) {
            found.invalid(at, except.clone(), "must be a strict subset of `cidr`");
        }
    }
}

fn warnings(_: Option<&Value>, policy: &Value) -> Vec<String> {
    let warning = |(at, cidr): (String, &Value)| addresses::cidr_warning(&at, text(cidr));
    let mut warnings = Vec::new();
    for (rules, peers) in DIRECTIONS {
        for (at, rule) in indexed(&policy["spec"][rules], format!("spec.{rules}")) {
            for (at, peer) in indexed(&rule[peers], format!("{at}.{peers}")) {
                let block = &peer["ipBlock"];
                warnings.extend(warning((format!("{at}.ipBlock.cidr"), &block["cidr"])));
                warnings.extend(
                    indexed(&block["except"], format!("{at}.ipBlock.except")).filter_map(warning),
                );
            }
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::sample::Sample;

    #[test]
    fn policies_are_defaulted_validated_and_printed() {
        let policy = Sample::new(&KIND, "{spec: {podSelector: {matchLabels: {app: web}}}}");
        assert_eq!(policy.row(), "a|app=web|5s");
        assert_eq!(policy.stored["spec"]["policyTypes"], json!(["Ingress"]));
        let egress = policy
            .with("{spec: {egress: [{ports: [{port: 53}], to: [{ipBlock: {cidr: 'FD00::/8'}}]}]}}");
        assert_eq!(egress.stored["spec"]["policyTypes"], json!(POLICY_TYPES));
        assert_eq!(
            egress.stored["spec"]["egress"][0]["ports"][0]["protocol"],
            "TCP"
        );
        assert_eq!(
            egress.warnings(),
            [
                "spec.egress[0].to[0].ipBlock.cidr: IPv6 CIDR value \"FD00::/8\" should be in RFC 5952 canonical format (\"fd00::/8\")"
            ]
        );
        policy.check_creates(&[
            ("{spec: {policyTypes: [Both]}}", &["spec.policyTypes[0]: Unsupported"]),
            ("{spec: {policyTypes: [Egress, Egress, Egress]}}", &["spec.policyTypes: more than two"]),
            (
                "{spec: {ingress: [{ports: [{port: 0, protocol: ICMP}, {port: 9, endPort: 8}, {port: web, endPort: 8}, {endPort: 8}]}]}}",
                &[
                    "spec.ingress[0].ports[0].protocol: Unsupported",
                    "spec.ingress[0].ports[0].port: between 1",
                    "spec.ingress[0].ports[1].endPort: greater than or equal",
                    "spec.ingress[0].ports[2].endPort: non-numeric",
                    "spec.ingress[0].ports[3].endPort: not specified",
                ],
            ),
            (
                "{spec: {egress: [{to: [{}, {podSelector: {}, ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16, 10.0.0.0/8, 11.0.0.0/16]}}]}]}}",
                &[
                    "spec.egress[0].to[0]: must specify a peer",
                    "spec.egress[0].to[1].ipBlock.except[1]: strict subset",
                    "spec.egress[0].to[1].ipBlock.except[2]: strict subset",
                    "spec.egress[0].to[1]: both ipBlock",
                ],
            ),
        ]);
    }
}

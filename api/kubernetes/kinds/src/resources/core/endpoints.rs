//! Endpoints: the addresses behind a Service, in the form that preceded EndpointSlice.

use crate::kind::{Column, Hooks, KindRow};
use crate::resources::checks::{Findings, range};
use crate::resources::networking::addresses::ip_warning;
use crate::restore::RestoreHooks;
use crate::table::{AGE, NAME, age, column, name};
use serde_json::{Value, json};
use std::net::IpAddr;
use types::error::FieldError;
use types::json::{items, text};
use types::names;

pub static KIND: KindRow = KindRow {
    kind: "Endpoints",
    plural: "endpoints",
    singular: "endpoints",
    short_names: &["ep"],
    schema: "io.k8s.api.core.v1.Endpoints",
    deprecation_warning: Some(
        "v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
    ),
    columns: COLUMNS,
    put_creates: true,
    hooks: Hooks {
        default,
        validate,
        warnings,
        cells,
        restore: &EndpointsRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Endpoints",
        "string",
        0,
        "The set of all endpoints is the union of all subsets. Addresses are placed into subsets according to the IPs they share. A single address with multiple ports, some of which are ready and some of which are not (because they come from different containers) will result in the address being displayed in different subsets for the different ports. No address will appear in both Addresses and NotReadyAddresses in the same subset. Sets of addresses and ports that comprise a service.",
    ),
    AGE,
];

const ADDRESS_LISTS: [&str; 2] = ["addresses", "notReadyAddresses"];
const SHOWN_MAX: usize = 3;

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let subsets = items(&object["subsets"]);
    let (mut shown, mut total) = (Vec::new(), 0);
    for subset in subsets {
        let addresses = items(&subset["addresses"]);
        let ports = match items(&subset["ports"]) {
            [] => std::slice::from_ref(&Value::Null),
            ports => ports,
        };
        total += addresses.len() * ports.len();
        let pairs = ports.iter().flat_map(|port| {
            addresses
                .iter()
                .map(move |address| (text(&address["ip"]), &port["port"]))
        });
        shown.extend(
            pairs
                .take(SHOWN_MAX - shown.len())
                .map(|(ip, port)| match port {
                    Value::Null => ip.to_owned(),
                    _ if ip.contains(':') => format!("[{ip}]:{port}"),
                    _ => format!("{ip}:{port}"),
                }),
        );
    }
    let cell = match total - shown.len() {
        _ if subsets.is_empty() => "<none>".to_owned(),
        0 => shown.join(","),
        more => format!("{} + {more} more...", shown.join(",")),
    };
    vec![name(object), json!(cell), age(object, now_ms)]
}

fn default(object: &mut Value) {
    let subsets = object.get_mut("subsets").and_then(Value::as_array_mut);
    let ports = subsets
        .into_iter()
        .flatten()
        .filter_map(|subset| subset.get_mut("ports")?.as_array_mut());
    for port in ports.flatten().filter_map(Value::as_object_mut) {
        types::json::set_default_zero(port, "protocol", "TCP");
    }
}

/// Each address with its path.
fn addresses(object: &Value) -> Vec<(String, &Value)> {
    let mut all = Vec::new();
    for (subset_index, subset) in items(&object["subsets"]).iter().enumerate() {
        for list in ADDRESS_LISTS {
            let addresses = items(&subset[list]).iter().enumerate();
            all.extend(addresses.map(|(index, address)| {
                (format!("subsets[{subset_index}].{list}[{index}]"), address)
            }));
        }
    }
    all
}

fn validate(object: &Value) -> Vec<FieldError> {
    let mut found = Findings::new();
    for (path, address) in addresses(object) {
        validate_ip(text(&address["ip"]), &format!("{path}.ip"), &mut found);
        if let Some(hostname) = address["hostname"].as_str() {
            found.all(
                &format!("{path}.hostname"),
                hostname,
                names::label(hostname),
            );
        }
        if let Some(node) = address["nodeName"].as_str() {
            found.all(&format!("{path}.nodeName"), node, names::subdomain(node));
        }
    }
    for (index, subset) in items(&object["subsets"]).iter().enumerate() {
        let path = format!("subsets[{index}]");
        if ADDRESS_LISTS
            .iter()
            .all(|list| items(&subset[*list]).is_empty())
        {
            found.required(&*path, "must specify `addresses` or `notReadyAddresses`");
        }
        let ports = items(&subset["ports"]);
        for (index, port) in ports.iter().enumerate() {
            validate_port(
                port,
                ports.len() > 1,
                &format!("{path}.ports[{index}]"),
                &mut found,
            );
        }
    }
    found.0
}

fn validate_ip(value: &str, path: &str, found: &mut Findings) {
    match value.parse::<IpAddr>() {
        Ok(ip) if ip.to_canonical() != ip => {
            found.invalid(path, value, "must not be an IPv4-mapped IPv6 address")
        }
        Ok(ip) => validate_reachable(ip, value, path, found),
        Err(_) => {
            found.all(path, value, names::ip(value));
            found.invalid(path, value, "must be a valid IP address");
        }
    }
}

/// Refuses an address that means something else on each host.
pub fn validate_reachable(ip: IpAddr, value: &str, path: &str, found: &mut Findings) {
    let (link_local, link_local_multicast) = match ip {
        IpAddr::V4(ip) => (ip.is_link_local(), ip.octets()[..3] == [224, 0, 0]),
        IpAddr::V6(ip) => (
            ip.is_unicast_link_local(),
            ip.segments()[0] & 0xff0f == 0xff02,
        ),
    };
    if ip.is_unspecified() {
        found.invalid(path, value, format!("may not be unspecified ({value})"));
    }
    for (is_inside, range) in [
        (ip.is_loopback(), "loopback range (127.0.0.0/8, ::1/128)"),
        (link_local, "link-local range (169.254.0.0/16, fe80::/10)"),
        (
            link_local_multicast,
            "link-local multicast range (224.0.0.0/24, ff02::/10)",
        ),
    ] {
        if is_inside {
            found.invalid(path, value, format!("may not be in the {range}"));
        }
    }
}

fn validate_port(port: &Value, needs_name: bool, path: &str, found: &mut Findings) {
    match text(&port["name"]) {
        "" if needs_name => found.required(format!("{path}.name"), ""),
        "" => {}
        name => found.all(&format!("{path}.name"), name, names::label(name)),
    }
    let number = port["port"].as_i64().unwrap_or_default();
    if !(1..=65535).contains(&number) {
        found.invalid(format!("{path}.port"), number, range(1, 65535));
    }
    found.one_of(
        format!("{path}.protocol"),
        &port["protocol"],
        &["SCTP", "TCP", "UDP"],
    );
    if let Some(protocol) = port["appProtocol"].as_str() {
        found.all(
            &format!("{path}.appProtocol"),
            protocol,
            names::qualified_name(protocol),
        );
    }
}

fn warnings(_: Option<&Value>, new: &Value) -> Vec<String> {
    let warning =
        |(path, address): (String, &Value)| ip_warning(&format!("{path}.ip"), text(&address["ip"]));
    addresses(new).into_iter().filter_map(warning).collect()
}

/// The servers publish their own addresses in `default/kubernetes`, so a restore leaves those alone.
#[derive(Debug)]
struct EndpointsRestore;

impl RestoreHooks for EndpointsRestore {
    fn is_derived(&self, endpoints: &Value) -> bool {
        endpoints["metadata"]["labels"]["endpoints.kubernetes.io/managed-by"]
            == "endpoint-controller"
    }

    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        let metadata = &current["metadata"];
        if metadata["namespace"] == "default" && self.is_permanent(text(&metadata["name"])) {
            types::json::take_from(current, restored, "subsets");
        }
    }

    fn is_permanent(&self, name: &str) -> bool {
        name == "kubernetes"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;

    #[test]
    fn a_restore_keeps_the_addresses_of_the_api_servers() {
        for (name, expected) in [("kubernetes", "now"), ("database", "then")] {
            let current =
                json!({"metadata": {"namespace": "default", "name": name}, "subsets": "now"});
            let mut restored = json!({"subsets": "then"});
            EndpointsRestore.keep_assigned(&current, &mut restored);
            assert_eq!(restored["subsets"], expected);
        }
    }

    #[test]
    fn validation_warnings_and_cells() {
        let cases = Cases::new(&KIND, json!({}));
        cases.check_creates(&[
            (r#"{"subsets": [{"ports": [{"port": 0}]}]}"#, &["subsets[0]: Required", "subsets[0].ports[0].port: Invalid"]),
            (r#"{"subsets": [{"notReadyAddresses": [{"ip": "127.0.0.1"}]}]}"#, &["subsets[0].notReadyAddresses[0].ip: Invalid value: \"127.0.0.1\": may not be in the loopback"]),
            (r#"{"subsets": [{"addresses": [{"ip": "10.0.0.1"}], "ports": [{"port": 1}, {"port": 2, "name": "b"}]}]}"#, &["subsets[0].ports[0].name: Required"]),
        ]);
        let two = r#"{"subsets": [{"addresses": [{"ip": "10.0.0.1"}, {"ip": "fd00:0::1"}], "ports": [{"port": 1, "name": "a"}, {"port": 2, "name": "b"}]}]}"#;
        assert_eq!(
            cases.cells(&cases.created(two)),
            "a|10.0.0.1:1,[fd00:0::1]:1,10.0.0.1:2 + 1 more...|<unknown>"
        );
        assert_eq!(cases.warnings(two).len(), 1);
        assert_eq!(cases.cells(&cases.created("{}")), "a|<none>|<unknown>");
    }
}

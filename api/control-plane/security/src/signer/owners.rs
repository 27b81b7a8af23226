//! Who owns each address and DNS name in the cluster, and so whether a node's serving certificate may have it. Pure.
//!
//! Such a certificate chains to the cluster's CA, so every pod and kubeconfig would accept it for a server's or a Service's name.

use crate::authority::SERVED_NAMES;
use crate::authority::request::canonical_host;
use crate::node_addresses::Record;
use apiserver::service_endpoints::endpoint_slices;
use eventstore::View;
use ipnet::IpNet;
use kinds::resources::networking::servicecidr;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use types::json::{items, text};

/// In ascending order of severity.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Own,
    NeedsApproval(String),
    Never(String),
}

#[derive(Default)]
pub(super) struct Owners {
    /// The servers' own addresses and names.
    pub servers: BTreeSet<String>,
    /// All that is in the servers' certificates, such as a load balancer's address.
    pub of_api: BTreeSet<String>,
    service_ranges: Vec<IpNet>,
    /// External and load balancer addresses, and `NAME.NAMESPACE`.
    services: BTreeSet<String>,
    /// With what each lists in its status.
    nodes: BTreeMap<String, (Record, BTreeSet<String>)>,
}

fn hosts_in<'a>(list: &'a Value, field: &'a str) -> impl Iterator<Item = String> {
    items(list)
        .iter()
        .filter_map(move |item| item.get(field).unwrap_or(item).as_str())
        .map(canonical_host)
}

impl Owners {
    /// `balances`: the built-in load balancer is on, which gives Services the nodes' own addresses.
    pub fn read(view: &View, balances: bool) -> Self {
        let (mut owners, all) = (Self::default(), |resource| {
            view.list(resource, None).map(|object| object.to_value())
        });
        for slice in endpoint_slices(view, "default", "kubernetes") {
            owners.servers.extend(
                items(&slice["endpoints"])
                    .iter()
                    .flat_map(|it| hosts_in(&it["addresses"], "")),
            );
        }
        for range in all(servicecidr::RESOURCE) {
            owners.service_ranges.extend(
                items(&range["spec"]["cidrs"])
                    .iter()
                    .filter_map(|it| text(it).parse::<IpNet>().ok()),
            );
        }
        for service in all("services") {
            let (meta, spec, ingress) = (
                &service["metadata"],
                &service["spec"],
                &service["status"]["loadBalancer"]["ingress"],
            );
            owners.services.insert(format!(
                "{}.{}",
                text(&meta["name"]),
                text(&meta["namespace"])
            ));
            owners
                .services
                .extend(hosts_in(&spec["externalIPs"], "").chain(hosts_in(ingress, "hostname")));
            let is_clouds = items(&meta["finalizers"])
                .iter()
                .any(|it| it == "service.kubernetes.io/load-balancer-cleanup");
            if !balances || is_clouds || spec["loadBalancerClass"].is_string() {
                owners.services.extend(hosts_in(ingress, "ip"));
            }
        }
        for node in all("nodes") {
            let name = text(&node["metadata"]["name"]);
            let listed = hosts_in(&node["status"]["addresses"], "address").chain([name.to_owned()]);
            owners.nodes.insert(
                name.to_owned(),
                (Record::read(view, name), listed.collect()),
            );
        }
        owners
    }

    /// `record` is the node's, which need not have registered yet.
    pub fn judge(&self, node: &str, record: &Record, host: &String) -> Verdict {
        let (address, is_known) = (
            host.parse::<IpAddr>().ok(),
            record.hosts().any(|own| own == host),
        );
        // A node that is known to be elsewhere cannot dispute an address by listing it.
        let rival = self.nodes.iter().find(|(name, (theirs, listed))| {
            let is_credible = !is_known || theirs.hosts().next().is_none();
            *name != node
                && (theirs.hosts().any(|own| own == host) || (is_credible && listed.contains(host)))
        });
        let is_services = host.split('.').any(|label| label == "svc")
            || address
                .is_some_and(|it| self.service_ranges.iter().any(|range| range.contains(&it)))
            || (!is_known && self.services.contains(host));
        let never = |why: &str| {
            Verdict::Never(format!(
                "{host} {why}, and cannot be in a node's certificate"
            ))
        };
        if host.contains('*')
            || address.is_some_and(|it| !agent_protocol::tunnel::is_global_unicast(it))
        {
            never("does not name one machine")
        } else if is_services {
            never("belongs to a Service")
        } else if SERVED_NAMES.contains(&host.as_str())
            || (self.of_api.contains(host) && !self.servers.contains(host))
        {
            never("is a virtual address or name of the API")
        } else if let Some((name, _)) = rival {
            never(&format!("belongs to node {name}"))
        } else if record.approved.contains(host) {
            Verdict::Own
        } else if self.servers.contains(host) {
            Verdict::NeedsApproval(format!(
                "{host} is also a server's, so node {node} could pose as that server"
            ))
        } else if is_known {
            Verdict::Own
        } else {
            Verdict::NeedsApproval(format!(
                "node {node} is not known to have joined from {host}"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gets_only_its_own_names() {
        let set = |hosts: &str| BTreeSet::from_iter(hosts.split(' ').map(str::to_owned));
        let joined = |address: &str| Record::joined_from(address.parse().unwrap());
        let owners = Owners {
            servers: set("10.0.0.1"),
            of_api: set("10.0.0.1 10.0.0.100 api.example"),
            service_ranges: vec!["10.96.0.0/16".parse().unwrap()],
            services: set("web.shop 10.0.0.50"),
            nodes: [
                ("b".to_owned(), (joined("10.0.0.3"), set("b 10.0.0.2"))),
                ("old".to_owned(), (Record::default(), set("10.0.0.4"))),
            ]
            .into(),
        };
        // The name, where the node joined from, whether the name was approved, and the verdict.
        for (host, from, is_approved, expected) in [
            ("10.0.0.2", "10.0.0.2", false, "Own"),
            ("10.0.0.9", "10.0.0.2", false, "NeedsApproval"),
            ("a", "10.0.0.2", false, "NeedsApproval"),
            ("a", "10.0.0.2", true, "Own"),
            ("10.0.0.1", "10.0.0.1", false, "could pose as that server"),
            ("10.0.0.1", "10.0.0.1", true, "Own"),
            ("10.0.0.100", "10.0.0.100", true, "virtual"),
            ("API.example.", "10.0.0.2", true, "virtual"),
            ("kubernetes", "10.0.0.2", true, "virtual"),
            ("::ffff:10.96.3.4", "10.96.3.4", true, "a Service"),
            ("x.y.svc.cluster.local", "10.0.0.2", true, "a Service"),
            ("web.shop", "10.0.0.2", false, "a Service"),
            ("10.0.0.50", "10.0.0.2", false, "a Service"),
            ("10.0.0.3", "10.0.0.3", true, "belongs to node b"),
            ("10.0.0.4", "10.0.0.4", false, "belongs to node old"),
            ("b", "10.0.0.2", false, "belongs to node b"),
            ("*.default", "10.0.0.2", true, "one machine"),
            ("127.0.0.2", "127.0.0.2", true, "one machine"),
        ] {
            let host = canonical_host(host);
            let record = Record {
                approved: Vec::from_iter(is_approved.then(|| host.clone())),
                ..joined(from)
            };
            let verdict = format!("{:?}", owners.judge("a", &record, &host));
            assert!(verdict.contains(expected), "{host}: {verdict}");
        }
    }
}

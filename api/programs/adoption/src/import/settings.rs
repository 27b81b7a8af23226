//! The flags with which `reckon server` behaves as the source did.

use super::report::Report;
use crate::source::{Snapshot, Source};
use ipnet::IpNet;
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use types::json::{items, text};

#[derive(Debug, Default)]
pub struct Settings {
    /// Without their dashes. A switch has no value.
    pub flags: BTreeMap<String, Vec<String>>,
    /// The contents for the flags that name a file.
    pub files: BTreeMap<String, String>,
    /// Each server listens only on the address that it advertises.
    pub binds_own_address: bool,
    pub port: Option<u16>,
}

impl Settings {
    /// Does nothing if the flag is set, or there is no value.
    pub fn set_default(&mut self, flag: &str, values: impl IntoIterator<Item = impl ToString>) {
        let values = Vec::from_iter(
            values
                .into_iter()
                .map(|it| it.to_string())
                .filter(|it| !it.is_empty()),
        );
        if !values.is_empty() {
            self.flags.entry(flag.to_owned()).or_insert(values);
        }
    }

    pub fn get(&self, flag: &str) -> Option<&str> {
        Some(self.flags.get(flag)?.last()?)
    }

    pub(super) fn complete(&mut self, snapshot: &Snapshot, issuer: &str, report: &mut Report) {
        // The source has its own, or none.
        self.flags.extend(
            ["no-load-balancer", "no-default-storage-class"]
                .map(|flag| (flag.to_owned(), Vec::new())),
        );
        self.set_default("service-account-issuer", [issuer]);
        self.set_ranges(snapshot, report);
        let trust = &snapshot.get(
            "configmaps",
            "kube-system",
            "extension-apiserver-authentication",
        )["data"];
        if let Some(pem) = trust["requestheader-client-ca-file"]
            .as_str()
            .filter(|pem| trust["client-ca-file"] != *pem)
        {
            self.files
                .insert("requestheader-client-ca-file".to_owned(), pem.to_owned());
            for name in [
                "allowed-names",
                "username-headers",
                "group-headers",
                "extra-headers-prefix",
            ] {
                let flag = format!("requestheader-{name}");
                self.set_default(
                    &flag,
                    serde_json::from_str::<Vec<String>>(text(&trust[&flag])).unwrap_or_default(),
                );
            }
        }
    }

    fn set_ranges(&mut self, snapshot: &Snapshot, report: &mut Report) {
        let kubeadm = snapshot.get("configmaps", "kube-system", "kubeadm-config");
        let subnet = |field: &str| {
            text(&kubeadm["data"]["ClusterConfiguration"])
                .lines()
                .find_map(|line| Some(line.trim().strip_prefix(field)?.trim_matches([' ', '"'])))
        };
        self.set_default(
            "service-cidr",
            [cidrs(&snapshot.get(
                "networking.k8s.io/servicecidrs",
                "",
                "kubernetes",
            ))],
        );
        self.set_default("service-cidr", subnet("serviceSubnet:"));
        if self.get("service-cidr").is_none() {
            report.refuse(
                "service-cidr",
                "the source does not tell its Service range; give --service-cidr",
            );
        }
        let allocated = Vec::from_iter(snapshot.list("nodes").filter_map(|(key, node)| {
            Some((key, text(&node["spec"]["podCIDR"]).parse::<IpNet>().ok()?))
        }));
        if !allocated.is_empty() {
            self.set_default("cluster-cidr", subnet("podSubnet:"));
        }
        if self.get("cluster-cidr") != Some("none") {
            let ranges = Vec::from_iter(
                self.get("cluster-cidr")
                    .unwrap_or_default()
                    .split(',')
                    .flat_map(str::parse::<IpNet>),
            );
            let outside = allocated
                .iter()
                .filter(|(_, own)| !ranges.iter().any(|range| range.contains(own)));
            report.refuse_for("cluster-cidr", "give --cluster-cidr a range that has these nodes' pod CIDRs, or 'none' if something else allocates them", outside.map(|it| it.0));
        }
        self.set_default("cluster-cidr", ["none"]);
    }
}

fn cidrs(service_cidr: &Value) -> String {
    Vec::from_iter(items(&service_cidr["spec"]["cidrs"]).iter().map(text)).join(",")
}

/// The Service ranges for a mirror's plans and forks. Before Kubernetes 1.33, it is the largest range that can begin at the API's address.
pub async fn service_ranges(source: &Source) -> Option<String> {
    if let Ok(range) = source
        .get("/apis/networking.k8s.io/v1/servicecidrs/kubernetes")
        .await
    {
        return Some(cidrs(&range));
    }
    let service = source
        .get("/api/v1/namespaces/default/services/kubernetes")
        .await
        .ok()?;
    let address: IpAddr = text(&service["spec"]["clusterIP"]).parse().ok()?;
    let ranges = Vec::from_iter(
        if address.is_ipv4() {
            12..=30
        } else {
            108..=126
        }
        .flat_map(|length| IpNet::new(address, length)),
    );
    let start = ranges.last()?.network();
    ranges
        .iter()
        .find(|range| range.network() == start)
        .map(|range| range.trunc().to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn ranges_come_from_the_source() {
        let both = "networking:\n  podSubnet: 10.244.0.0/16\n  serviceSubnet: 10.96.0.0/12";
        for (kubeadm, pod_cidr, expected) in [
            (
                both,
                "10.244.1.0/24",
                (Some("10.244.0.0/16"), Some("10.96.0.0/12"), 0),
            ),
            (both, "", (Some("none"), Some("10.96.0.0/12"), 0)),
            ("", "10.244.1.0/24", (Some("none"), None, 2)),
        ] {
            let config = json!({"metadata": {"namespace": "kube-system", "name": "kubeadm-config"}, "data": {"ClusterConfiguration": kubeadm}});
            let snapshot = Snapshot::of([
                ("configmaps", config),
                (
                    "nodes",
                    json!({"metadata": {"name": "a"}, "spec": {"podCIDR": pod_cidr}}),
                ),
            ]);
            let (mut settings, mut report) = (Settings::default(), Report::default());
            settings.complete(&snapshot, "", &mut report);
            assert_eq!(
                (
                    settings.get("cluster-cidr"),
                    settings.get("service-cidr"),
                    report.refusals.len()
                ),
                expected
            );
        }
    }
}

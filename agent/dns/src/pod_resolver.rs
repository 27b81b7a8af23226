//! A pod's `/etc/resolv.conf`, from its `dnsPolicy` and `dnsConfig` (Kubernetes: DNS for Services and Pods).

use std::net::IpAddr;

use crate::HostResolver;

const MAX_SERVERS: usize = 3;
const MAX_SEARCHES: usize = 32;
/// Of the whole list, with a space between domains.
const MAX_SEARCH_LIST_LEN: usize = 2048;
const MAX_DOMAIN_LEN: usize = 253;

#[derive(Debug, Clone, Default)]
pub struct PodDns<'a> {
    pub namespace: &'a str,
    /// `dnsPolicy`. An empty or unknown policy means `ClusterFirst`.
    pub policy: &'a str,
    pub host_network: bool,
    pub nameservers: &'a [String],
    pub searches: &'a [String],
    pub options: Vec<(&'a str, Option<&'a str>)>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ResolvConf {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

/// With an empty `cluster_dns`, the cluster policies fall back to `Default`. Entries beyond libc's limits are dropped with a warning.
pub fn resolv_conf(
    pod: &PodDns,
    cluster_dns: &[IpAddr],
    domain: &str,
    host: &HostResolver,
) -> ResolvConf {
    let cluster_first = match pod.policy {
        "Default" => false,
        "ClusterFirstWithHostNet" => true,
        _ => !pod.host_network,
    };
    let base = if pod.policy == "None" {
        HostResolver::default()
    } else if cluster_first && !cluster_dns.is_empty() {
        from_cluster(pod.namespace, cluster_dns, domain, host)
    } else {
        from_host(pod.host_network, cluster_dns, host)
    };
    let servers = base.servers.iter().map(IpAddr::to_string);
    let searches = base.searches.into_iter();
    let mut conf = ResolvConf {
        servers: unique(servers.chain(pod.nameservers.iter().cloned())),
        searches: unique(searches.chain(pod.searches.iter().cloned())),
        options: merge_options(&base.options, &pod.options),
    };
    if apply_limits(&mut conf) {
        tracing::warn!(
            namespace = pod.namespace,
            servers = ?conf.servers,
            searches = ?conf.searches,
            "a pod's resolv.conf exceeds the limits on name servers or search domains; dropped the excess"
        );
    }
    conf
}

fn from_cluster(
    namespace: &str,
    cluster_dns: &[IpAddr],
    domain: &str,
    host: &HostResolver,
) -> HostResolver {
    let mut searches = match domain.trim_end_matches('.') {
        "" => Vec::new(),
        domain => vec![
            format!("{namespace}.svc.{domain}"),
            format!("svc.{domain}"),
            domain.to_owned(),
        ],
    };
    searches.extend_from_slice(&host.searches);
    HostResolver {
        servers: cluster_dns.to_vec(),
        searches,
        options: vec!["ndots:5".to_owned()],
    }
}

fn from_host(host_network: bool, cluster_dns: &[IpAddr], host: &HostResolver) -> HostResolver {
    let mut base = host.clone();
    if !host_network {
        // These addresses would mean the pod itself. The cluster DNS server can reach them on its behalf.
        let is_local = |server: IpAddr| server.is_loopback() || server.is_unspecified();
        base.servers
            .retain(|server| !is_local(server.to_canonical()));
        if base.servers.is_empty() {
            base.servers = cluster_dns.to_vec();
        }
    }
    base
}

fn unique(items: impl Iterator<Item = String>) -> Vec<String> {
    let mut unique = Vec::new();
    for item in items {
        if !unique.contains(&item) {
            unique.push(item);
        }
    }
    unique
}

/// A later option replaces an earlier one of the same name, in its place.
fn merge_options(base: &[String], own: &[(&str, Option<&str>)]) -> Vec<String> {
    let own = own.iter().map(|(name, value)| match value {
        Some(value) if !value.is_empty() => format!("{name}:{value}"),
        _ => (*name).to_owned(),
    });
    let mut merged: Vec<String> = Vec::new();
    for option in base.iter().cloned().chain(own) {
        let name = option.split(':').next();
        match merged.iter_mut().find(|old| old.split(':').next() == name) {
            Some(old) => *old = option,
            None => merged.push(option),
        }
    }
    merged
}

/// Returns whether anything was dropped.
fn apply_limits(conf: &mut ResolvConf) -> bool {
    let before = conf.servers.len() + conf.searches.len();
    conf.servers.truncate(MAX_SERVERS);
    conf.searches.truncate(MAX_SEARCHES);
    conf.searches
        .retain(|domain| domain.len() <= MAX_DOMAIN_LEN);
    while conf.searches.join(" ").len() > MAX_SEARCH_LIST_LEN {
        conf.searches.pop();
    }
    conf.servers.len() + conf.searches.len() < before
}

#[cfg(test)]
mod tests;

//! The environment variables that tell a container the addresses of Services, in the kubelet's and Docker's link formats.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_network::cluster::{Cluster, ObjectName, Service};

/// The variables of `default/kubernetes` and, with `enable_service_links`, of each Service in `namespace` that has a cluster IP.
/// Sorted by name. A container's own `env` and `envFrom` take precedence over them.
pub fn variables(
    cluster: &Cluster,
    namespace: &str,
    enable_service_links: bool,
) -> Vec<(String, String)> {
    let mut services = BTreeMap::new();
    if let Some(api) = cluster
        .services
        .get(&ObjectName::new("default", "kubernetes"))
    {
        services.insert("kubernetes", api);
    }
    if enable_service_links {
        let own = cluster.services.range(ObjectName::new(namespace, "")..);
        let own = own.take_while(|(name, _)| name.namespace == namespace);
        let own = own.filter(|(_, service)| !service.cluster_ips.is_empty());
        services.extend(own.map(|(name, service)| (name.name.as_str(), service)));
    }
    let mut variables = BTreeMap::new();
    for (name, service) in services {
        add_service(&mut variables, &upper_snake_case(name), service);
    }
    variables.into_iter().collect()
}

fn add_service(variables: &mut BTreeMap<String, String>, prefix: &str, service: &Service) {
    let Some(&ip) = service.cluster_ips.first() else {
        return;
    };
    let mut set = |suffix: &str, value: &dyn ToString| {
        variables.insert(format!("{prefix}_{suffix}"), value.to_string());
    };
    set("SERVICE_HOST", &ip);
    for (index, port) in service.ports.iter().enumerate() {
        let (number, protocol) = (port.port, port.protocol.lowercase());
        let url = format!("{protocol}://{}", SocketAddr::new(ip, number));
        if index == 0 {
            set("SERVICE_PORT", &number);
            set("PORT", &url);
        }
        if !port.name.is_empty() {
            let name = upper_snake_case(&port.name);
            set(&format!("SERVICE_PORT_{name}"), &number);
        }
        let link = format!("PORT_{number}_{}", protocol.to_ascii_uppercase());
        set(&link, &url);
        set(&format!("{link}_PROTO"), &protocol);
        set(&format!("{link}_PORT"), &number);
        set(&format!("{link}_ADDR"), &ip);
    }
}

fn upper_snake_case(name: &str) -> String {
    name.to_ascii_uppercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::objects::set_service;

    fn cluster() -> Cluster {
        let mut cluster = Cluster::default();
        #[rustfmt::skip]
        let services = [
            ("default/kubernetes", json!({"clusterIP": "10.96.0.1", "ports": [{"name": "https", "port": 443}]})),
            ("default/web", json!({"clusterIP": "10.96.0.2", "ports": [{"port": 80}]})),
            ("shop/redis-main", json!({"clusterIPs": ["fd00::3", "10.96.0.3"], "ports": [
                {"port": 6379}, {"name": "stats-d", "port": 8125, "protocol": "UDP"}]})),
            ("shop/kubernetes", json!({"clusterIP": "None", "ports": [{"port": 1}]})),
            ("shop/mail", json!({"type": "ExternalName", "externalName": "mail.test"})),
            ("shop2/kubernetes", json!({"clusterIP": "10.96.0.4", "ports": [{"port": 1}]})),
        ];
        for (name, spec) in services {
            set_service(&mut cluster, name, Some(spec));
        }
        cluster
    }

    fn lines(namespace: &str, links: bool) -> Vec<String> {
        let variables = variables(&cluster(), namespace, links).into_iter();
        variables.map(|(k, v)| format!("{k}={v}")).collect()
    }

    const API: [&str; 8] = [
        "KUBERNETES_PORT=tcp://10.96.0.1:443",
        "KUBERNETES_PORT_443_TCP=tcp://10.96.0.1:443",
        "KUBERNETES_PORT_443_TCP_ADDR=10.96.0.1",
        "KUBERNETES_PORT_443_TCP_PORT=443",
        "KUBERNETES_PORT_443_TCP_PROTO=tcp",
        "KUBERNETES_SERVICE_HOST=10.96.0.1",
        "KUBERNETES_SERVICE_PORT=443",
        "KUBERNETES_SERVICE_PORT_HTTPS=443",
    ];

    #[test]
    fn api_service_is_given_without_service_links() {
        for namespace in ["default", "shop", "shop2", "empty"] {
            assert_eq!(lines(namespace, false), API, "{namespace}");
        }
        assert_eq!(lines("empty", true), API);
        assert!(variables(&Cluster::default(), "shop", true).is_empty());
    }

    #[test]
    fn links_cover_the_namespaces_services_with_a_cluster_ip() {
        let redis = [
            "REDIS_MAIN_PORT=tcp://[fd00::3]:6379",
            "REDIS_MAIN_PORT_6379_TCP=tcp://[fd00::3]:6379",
            "REDIS_MAIN_PORT_6379_TCP_ADDR=fd00::3",
            "REDIS_MAIN_PORT_6379_TCP_PORT=6379",
            "REDIS_MAIN_PORT_6379_TCP_PROTO=tcp",
            "REDIS_MAIN_PORT_8125_UDP=udp://[fd00::3]:8125",
            "REDIS_MAIN_PORT_8125_UDP_ADDR=fd00::3",
            "REDIS_MAIN_PORT_8125_UDP_PORT=8125",
            "REDIS_MAIN_PORT_8125_UDP_PROTO=udp",
            "REDIS_MAIN_SERVICE_HOST=fd00::3",
            "REDIS_MAIN_SERVICE_PORT=6379",
            "REDIS_MAIN_SERVICE_PORT_STATS_D=8125",
        ];
        assert_eq!(lines("shop", true), [&API[..], &redis].concat());
    }

    #[test]
    fn linked_service_named_kubernetes_replaces_the_api_service() {
        let lines = lines("shop2", true).join(" ");
        assert!(lines.contains("KUBERNETES_SERVICE_HOST=10.96.0.4"));
        assert!(!lines.contains("443"), "{lines}");
    }
}

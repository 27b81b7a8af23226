//! The sysctls that a pod may set: Kubernetes' safe set, and the namespaced ones that the agent's flag allows.

use std::str::FromStr;

use types::pod::{PodSpec, Sysctl};

/// Namespaced, and without effect on other pods.
const SAFE: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

const NETWORK_PREFIX: &str = "net.";
const IPC_PREFIXES: [&str; 3] = ["kernel.shm", "kernel.msg", "fs.mqueue."];

/// A name, or a prefix followed by `*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SysctlPattern(String);

impl FromStr for SysctlPattern {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let sysctl = Sysctl {
            name: text.to_owned(),
            value: String::new(),
        };
        let pattern = sysctl.dotted_name();
        let fixed = pattern.trim_suffix('*');
        if fixed.contains('*') {
            return Err("only the last character may be *".to_owned());
        }
        let mut prefixes = IPC_PREFIXES.iter().chain([&NETWORK_PREFIX]);
        if pattern != "kernel.sem" && !prefixes.any(|prefix| fixed.starts_with(prefix)) {
            return Err(format!(
                "the sysctls {text:?} are not known to be namespaced"
            ));
        }
        Ok(SysctlPattern(pattern))
    }
}

impl SysctlPattern {
    fn matches(&self, name: &str) -> bool {
        let prefix = self.0.strip_suffix('*');
        prefix.map_or(self.0 == name, |prefix| name.starts_with(prefix))
    }
}

/// Why the pod may not set the sysctl, in the kubelet's words.
pub fn refusal(sysctl: &Sysctl, spec: &PodSpec, allowed: &[SysctlPattern]) -> Option<String> {
    let name = sysctl.dotted_name();
    if !SAFE.contains(&name.as_str()) && !allowed.iter().any(|it| it.matches(&name)) {
        return Some(format!("{name:?} not allowlisted"));
    }
    let (namespace, is_hosts) = if name.starts_with(NETWORK_PREFIX) {
        ("Net", spec.host_network)
    } else {
        ("IPC", spec.host_ipc)
    };
    is_hosts.then(|| format!("{name:?} not allowed with host {namespace} enabled"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_namespaced_sysctls_can_be_allowed() {
        for (pattern, is_valid) in [
            ("net.*", true),
            ("net/core/somaxconn", true),
            ("kernel.msg*", true),
            ("kernel.sem", true),
            ("kernel.*", false),
            ("*", false),
            ("net.*.x", false),
            ("vm.swappiness", false),
        ] {
            let parsed = pattern.parse::<SysctlPattern>();
            assert_eq!(parsed.is_ok(), is_valid, "{pattern}");
        }
    }

    #[test]
    fn an_allowed_sysctl_still_needs_its_own_namespace() {
        let allowed = ["net/core/*", "kernel.sem"].map(|text| text.parse().unwrap());
        let spec = PodSpec {
            host_ipc: true,
            ..PodSpec::default()
        };
        for (name, expected) in [
            ("net.core.somaxconn", None),
            ("net/ipv4/tcp_syncookies", None),
            ("kernel.msgmax", Some("\"kernel.msgmax\" not allowlisted")),
            (
                "kernel.sem",
                Some("\"kernel.sem\" not allowed with host IPC enabled"),
            ),
        ] {
            let sysctl = Sysctl {
                name: name.to_owned(),
                value: String::new(),
            };
            assert_eq!(refusal(&sysctl, &spec, &allowed).as_deref(), expected);
        }
    }
}

//! A pod's host name and its `/etc/hosts`, in the kubelet's layout.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::{PodDirs, VolumeError, at};
use types::pod::Pod;

/// The longest DNS label.
const MAX_LABEL_BYTES: usize = 63;

/// The longest host name that Linux holds.
const MAX_HOSTNAME_BYTES: usize = 64;

const LOCAL_ENTRIES: &str = "# Kubernetes-managed hosts file.\n\
    127.0.0.1\tlocalhost\n\
    ::1\tlocalhost ip6-localhost ip6-loopback\n\
    fe00::0\tip6-localnet\n\
    fe00::0\tip6-mcastprefix\n\
    fe00::1\tip6-allnodes\n\
    fe00::2\tip6-allrouters\n";

/// Whether the agent provides the file. Otherwise the runtime copies the host's.
pub(super) fn is_managed(pod: &Pod) -> bool {
    !pod.spec.host_network || !pod.spec.host_aliases.is_empty()
}

/// Writes the file in place, so that running containers, which have it bind-mounted, see the change.
pub fn write(
    dirs: &PodDirs,
    pod: &Pod,
    ips: &[String],
    cluster_domain: &str,
) -> Result<(), VolumeError> {
    if !is_managed(pod) {
        return Ok(());
    }
    let mut text = if pod.spec.host_network {
        let host = fs::read_to_string("/etc/hosts").unwrap_or_default();
        format!("# Kubernetes-managed hosts file (host network).\n{host}")
    } else {
        own_entries(pod, ips, cluster_domain)
    };
    text.push_str(&aliases(pod));
    let path = dirs.etc_hosts();
    fs::create_dir_all(dirs.root()).map_err(at(dirs.root()))?;
    if fs::read_to_string(&path).is_ok_and(|current| current == text) {
        return Ok(());
    }
    fs::write(&path, text).map_err(at(&path))?;
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).map_err(at(&path))
}

fn own_entries(pod: &Pod, ips: &[String], cluster_domain: &str) -> String {
    let names = match fqdn(pod, cluster_domain) {
        Some(fqdn) => format!("{fqdn}\t{}", hostname(pod)),
        None => hostname(pod),
    };
    let own: String = ips.iter().map(|ip| format!("{ip}\t{names}\n")).collect();
    format!("{LOCAL_ENTRIES}{own}")
}

fn aliases(pod: &Pod) -> String {
    let mut text = String::new();
    if !pod.spec.host_aliases.is_empty() {
        text.push_str("\n# Entries added by HostAliases.\n");
    }
    for alias in &pod.spec.host_aliases {
        text.push_str(&format!("{}\t{}\n", alias.ip, alias.hostnames.join("\t")));
    }
    text
}

/// What `hostname` prints in the pod.
pub fn kernel_hostname(pod: &Pod, cluster_domain: &str) -> String {
    fqdn(pod, cluster_domain)
        .filter(|_| pod.spec.set_hostname_as_fqdn)
        .unwrap_or_else(|| hostname(pod))
}

/// Fails if `setHostnameAsFQDN` gives a name that the kernel would refuse.
pub fn check_hostname(pod: &Pod, cluster_domain: &str) -> Result<(), String> {
    let name = kernel_hostname(pod, cluster_domain);
    if pod.spec.host_network || name.len() <= MAX_HOSTNAME_BYTES {
        return Ok(());
    }
    Err(format!(
        "failed to construct FQDN from pod hostname and cluster domain, FQDN {name} is too long ({MAX_HOSTNAME_BYTES} characters is the max, {} characters requested)",
        name.len()
    ))
}

/// `hostnameOverride`, else `hostname`, else the pod's name cut to one DNS label.
fn hostname(pod: &Pod) -> String {
    if !pod.spec.hostname_override.is_empty() {
        return pod.spec.hostname_override.clone();
    }
    let name = if pod.spec.hostname.is_empty() {
        &pod.metadata.name
    } else {
        &pod.spec.hostname
    };
    let cut: String = name.chars().take(MAX_LABEL_BYTES).collect();
    cut.trim_end_matches(['-', '.']).to_owned()
}

fn fqdn(pod: &Pod, cluster_domain: &str) -> Option<String> {
    let (spec, namespace) = (&pod.spec, &pod.metadata.namespace);
    (!spec.subdomain.is_empty() && spec.hostname_override.is_empty()).then(|| {
        format!(
            "{}.{}.{namespace}.svc.{cluster_domain}",
            hostname(pod),
            spec.subdomain
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn written(spec: &Value) -> (Pod, String) {
        let pod = json!({"metadata": {"name": "p", "namespace": "d"}, "spec": spec});
        let pod = Pod::parse(&pod).unwrap();
        let root = tempfile::tempdir().unwrap();
        let dirs = PodDirs::new(root.path(), "u");
        write(&dirs, &pod, &["10.1.2.3".to_owned()], "k8s.example").unwrap();
        (pod, fs::read_to_string(dirs.etc_hosts()).unwrap())
    }

    #[test]
    fn host_names_and_their_entries() {
        let (fqdn, short) = ("web-0.web.d.svc.k8s.example", "a".repeat(62));
        let both = format!("{fqdn}\tweb-0");
        for (spec, kernel, names) in [
            (json!({}), "p", "p"),
            (json!({"setHostnameAsFQDN": true}), "p", "p"),
            (
                json!({"hostname": "web-0", "subdomain": "web"}),
                "web-0",
                both.as_str(),
            ),
            (
                json!({"hostname": "web-0", "subdomain": "web", "setHostnameAsFQDN": true}),
                fqdn,
                both.as_str(),
            ),
            (
                json!({"hostnameOverride": "a.b", "subdomain": "web"}),
                "a.b",
                "a.b",
            ),
            (
                json!({"hostname": format!("{short}-b")}),
                short.as_str(),
                short.as_str(),
            ),
        ] {
            let (pod, text) = written(&spec);
            assert_eq!(kernel_hostname(&pod, "k8s.example"), kernel, "{spec}");
            assert_eq!(
                text,
                format!("{LOCAL_ENTRIES}10.1.2.3\t{names}\n"),
                "{spec}"
            );
        }
    }

    #[test]
    fn a_kernel_host_name_has_at_most_64_bytes() {
        for (length, as_fqdn, fits) in [(54, true, true), (55, true, false), (55, false, true)] {
            let name = "a".repeat(length);
            let spec = json!({"hostname": name, "subdomain": "s", "setHostnameAsFQDN": as_fqdn});
            assert_eq!(
                check_hostname(&written(&spec).0, "c").is_ok(),
                fits,
                "{spec}"
            );
        }
    }

    #[test]
    fn aliases_are_added_on_either_network() {
        for host_network in [false, true] {
            let (_, text) = written(&json!({
                "hostNetwork": host_network,
                "hostAliases": [{"ip": "192.0.2.9", "hostnames": ["x", "y.z"]}],
            }));
            assert!(text.ends_with("\n192.0.2.9\tx\ty.z\n"), "{text}");
            assert_eq!(text.contains("10.1.2.3\tp\n"), !host_network, "{text}");
        }
    }
}

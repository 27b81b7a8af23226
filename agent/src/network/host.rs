//! The kernel settings that the pod network and the Service proxy need.

use std::path::Path;
use std::{fs, io};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

const FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";
/// Without it, a reply from a pod on the same bridge would bypass the reversal of a Service's address translation.
const BRIDGE_FILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

const BRIDGE_FILTER_IPV6: &str = "/proc/sys/net/bridge/bridge-nf-call-ip6tables";
/// Has a directory of settings for each interface.
const IPV6_SETTINGS: &str = "/proc/sys/net/ipv6/conf";

/// systemd's customary limit for container runtimes. The containers inherit it.
const OPEN_FILES: u64 = 1 << 20;

/// The usual soft limit of 1,024 is too low for the DNS server's sockets.
pub(super) fn raise_open_file_limit() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let wanted = hard.min(OPEN_FILES).max(soft);
    Ok(setrlimit(Resource::RLIMIT_NOFILE, wanted, hard)?)
}

pub(super) async fn enable_forwarding(ipv6: bool) -> io::Result<()> {
    if !Path::new(BRIDGE_FILTER).exists() {
        // A failure shows when the setting is written.
        let _ = tokio::process::Command::new("modprobe")
            .arg("br_netfilter")
            .output()
            .await;
    }
    enable(FORWARD, "")?;
    enable(BRIDGE_FILTER, " (is the module br_netfilter loaded?)")?;
    if ipv6 {
        keep_router_advertisements(Path::new(IPV6_SETTINGS))?;
        enable(&format!("{IPV6_SETTINGS}/all/forwarding"), "")?;
        enable(BRIDGE_FILTER_IPV6, "")?;
    }
    Ok(())
}

/// With `accept_ra` at 1, turning forwarding on deletes the default route that a router has advertised. Pods' links are left at 1, so
/// that no pod can advertise a route to the node.
fn keep_router_advertisements(settings: &Path) -> io::Result<()> {
    for interface in fs::read_dir(settings)? {
        let interface = interface?;
        let name = interface.file_name().to_string_lossy().into_owned();
        let is = |setting: &str, value: &str| {
            fs::read_to_string(interface.path().join(setting)).is_ok_and(|own| own.trim() == value)
        };
        let is_other = matches!(name.as_str(), "all" | "default" | "lo")
            || name.starts_with("veth")
            || name.starts_with("reckon");
        if !is_other && is("forwarding", "0") && is("accept_ra", "1") {
            fs::write(interface.path().join("accept_ra"), "2")?;
        }
    }
    Ok(())
}

fn enable(setting: &str, hint: &str) -> io::Result<()> {
    if fs::read_to_string(setting).is_ok_and(|value| value.trim() == "1") {
        return Ok(());
    }
    fs::write(setting, "1")
        .map_err(|error| io::Error::other(format!("failed to set {setting}{hint}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_interfaces_that_accept_router_advertisements_keep_doing_so() {
        let settings = tempfile::tempdir().unwrap();
        // The interface, its `forwarding`, and its `accept_ra` before and after.
        let rows = [
            ("eth0", "0", "1", "2"),
            ("eth1", "0", "0", "0"),
            ("eth2", "1", "1", "1"),
            ("default", "0", "1", "1"),
            ("reckon7fbf47d1", "0", "1", "1"),
        ];
        for (name, forwarding, before, _) in rows {
            let dir = settings.path().join(name);
            fs::create_dir(&dir).unwrap();
            fs::write(dir.join("forwarding"), forwarding).unwrap();
            fs::write(dir.join("accept_ra"), before).unwrap();
        }
        keep_router_advertisements(settings.path()).unwrap();
        for (name, _, _, after) in rows {
            let found = fs::read_to_string(settings.path().join(name).join("accept_ra"));
            assert_eq!(found.unwrap(), after, "{name}");
        }
    }
}

//! The kernel settings that the pod network and the Service proxy need.

use std::path::Path;
use std::{fs, io};

use nix::sys::resource::{Resource, getrlimit, setrlimit};

const FORWARD: &str = "/proc/sys/net/ipv4/ip_forward";
/// Without it, a reply from a pod on the same bridge would bypass the reversal of a Service's address translation.
const BRIDGE_FILTER: &str = "/proc/sys/net/bridge/bridge-nf-call-iptables";

/// systemd's customary limit for container runtimes. The containers inherit it.
const OPEN_FILES: u64 = 1 << 20;

/// The usual soft limit of 1,024 is too low for the DNS server's sockets.
pub(super) fn raise_open_file_limit() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let wanted = hard.min(OPEN_FILES).max(soft);
    Ok(setrlimit(Resource::RLIMIT_NOFILE, wanted, hard)?)
}

pub(super) async fn enable_forwarding() -> io::Result<()> {
    if !Path::new(BRIDGE_FILTER).exists() {
        // A failure shows when the setting is written.
        let _ = tokio::process::Command::new("modprobe")
            .arg("br_netfilter")
            .output()
            .await;
    }
    enable(FORWARD, "")?;
    enable(BRIDGE_FILTER, " (is the module br_netfilter loaded?)")
}

fn enable(setting: &str, hint: &str) -> io::Result<()> {
    if fs::read_to_string(setting).is_ok_and(|value| value.trim() == "1") {
        return Ok(());
    }
    fs::write(setting, "1")
        .map_err(|error| io::Error::other(format!("failed to set {setting}{hint}: {error}")))
}

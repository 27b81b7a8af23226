//! The programs and the kernel features that an agent needs.

use std::fs;
use std::io::{ErrorKind, Read};
use std::path::Path;

use agent::AgentError;
use agent::resources::cgroups::Hierarchy;
use agent::runtime::containerd::ContainerdError;

use super::ports::tunnel;
use crate::cli::doctor::program;
use crate::cli::doctor::report::{Check, Row};
use crate::installation::Part;

/// Each module with its option in the kernel's configuration.
const MODULES: [(&str, &str); 7] = [
    ("bridge", "BRIDGE"),
    ("br_netfilter", "BRIDGE_NETFILTER"),
    ("veth", "VETH"),
    ("vxlan", "VXLAN"),
    ("nf_tables", "NF_TABLES"),
    ("nf_conntrack", "NF_CONNTRACK"),
    ("nf_nat", "NF_NAT"),
];

pub async fn programs() -> Vec<Row> {
    let mut rows = Vec::new();
    match agent::preflight() {
        Ok(()) => {}
        Err(AgentError::Containerd(ContainerdError::NotRoot)) => {
            rows.push(Check::Programs.skipped("the check of containerd and busybox needs root"));
        }
        Err(error) => {
            let text = error.to_string();
            rows.push(match text.split_once(": apt-get") {
                Some((message, rest)) => Check::Programs.finding(message, format!("apt-get{rest}")),
                None => Check::Programs.finding(&text, "reinstall containerd"),
            });
        }
    }
    match program::output("nft", &["--version"]).await {
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => {
            rows.push(Check::Programs.finding("nft is not installed", "apt-get install nftables"));
        }
        Err(error) => rows.push(Check::Programs.finding(error.to_string(), "reinstall nftables")),
    }
    if rows.is_empty() {
        let found = "containerd, runc, the CNI plugins, ip, iptables, nft and a static busybox are installed";
        rows.push(Check::Programs.ok(found));
    }
    rows
}

pub fn kernel(part: &Part) -> Vec<Row> {
    let mut needed = MODULES.to_vec();
    needed.retain(|(module, _)| *module != "vxlan" || tunnel(part) == Some("VXLAN"));
    needed.extend((tunnel(part) == Some("WireGuard")).then_some(("wireguard", "WIREGUARD")));
    let mut rows = modules(Path::new("/"), &needed);
    let hierarchy = Hierarchy::detect(Path::new("/sys/fs/cgroup"), Vec::new());
    let mut missing = vec!["cpu", "memory", "pids"];
    missing.retain(|name| !hierarchy.controllers.contains(name));
    rows.push(if missing.is_empty() {
Check::Kernel.ok("cgroups have the controllers cpu, memory and pids")
} else {
Check::Kernel.finding(
            format!("cgroups lack these controllers: {}", missing.join(", ")),
            "enable them on the kernel's command line (cgroup_enable=NAME), or delegate them to this container",
        )
});
    rows
}

/// A module counts if it is loaded, built in, or loadable. `root` stands for `/`.
fn modules(root: &Path, needed: &[(&str, &str)]) -> Vec<Row> {
    let read = |path: &str| fs::read_to_string(root.join(path)).ok();
    let release = read("proc/sys/kernel/osrelease").unwrap_or_default();
    let release = release.trim();
    let list = |name: &str| read(&format!("lib/modules/{release}/modules.{name}"));
    let files = list("dep").zip(list("builtin")).map(|(a, b)| a + &b);
    let config = read(&format!("boot/config-{release}")).or_else(|| {
        let (file, mut text) = (fs::File::open(root.join("proc/config.gz")), String::new());
        let mut decoder = flate2::read::GzDecoder::new(file.ok()?);
        decoder.read_to_string(&mut text).ok().map(|_| text)
    });
    let is_available = |module: &str, option: &str| {
        if root.join("sys/module").join(module).exists() {
            return Some(true);
        }
        if let Some(files) = &files {
            return Some(files.contains(&format!("/{module}.ko")));
        }
        let prefix = format!("CONFIG_{option}=");
        let mut lines = config.as_ref()?.lines();
        match lines.find_map(|line| line.strip_prefix(&prefix)) {
            Some("y") => Some(true),
            // In a container, the host may be able to load it.
            Some(_) => None,
            None => Some(false),
        }
    };
    let with = |wanted: Option<bool>| {
        let found = needed
            .iter()
            .filter(|it| is_available(it.0, it.1) == wanted);
        let names = Vec::from_iter(found.map(|(module, _)| *module)).join(", ");
        (!names.is_empty()).then_some(names)
    };
    let missing = with(Some(false)).map(|names| {
        Check::Kernel.finding(
            format!("the kernel lacks these modules: {names}"),
            "install the running kernel's modules (on Ubuntu, linux-modules-extra), or boot a kernel that has them",
        )
    });
    let unknown = with(None).map(|names| {
        Check::Kernel.skipped(format!(
            "/lib/modules/{release} has no module lists, and these are not loaded: {names}"
        ))
    });
    let found = with(Some(true)).map(|names| Check::Kernel.ok(format!("the kernel has {names}")));
    [found, missing, unknown].into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::doctor::report::Outcome;

    #[test]
    fn a_module_is_missing_only_if_a_list_says_so() {
        let (dep, builtin) = ("lib/modules/6/modules.dep", "lib/modules/6/modules.builtin");
        let rows: [(&[(&str, &str)], Outcome); 8] = [
            (&[], Outcome::Skipped),
            (&[("sys/module/veth/refcnt", "")], Outcome::Ok),
            (&[(dep, "net/veth.ko.xz:"), (builtin, "")], Outcome::Ok),
            (&[(dep, ""), (builtin, "net/veth.ko")], Outcome::Ok),
            (&[(dep, "net/ibmveth.ko:"), (builtin, "")], Outcome::Finding),
            (&[("boot/config-6", "CONFIG_VETH=y")], Outcome::Ok),
            (&[("boot/config-6", "CONFIG_VETH=m")], Outcome::Skipped),
            (&[("boot/config-6", "# CONFIG_VETH")], Outcome::Finding),
        ];
        for (files, expected) in rows {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in files.iter().chain(&[("proc/sys/kernel/osrelease", "6\n")]) {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let found = modules(root.path(), &[("veth", "VETH")]);
            let found = Vec::from_iter(found.iter().map(|row| row.result));
            assert_eq!(found, [expected], "{files:?}");
        }
    }
}

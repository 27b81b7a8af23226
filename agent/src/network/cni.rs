//! The CNI configuration of the built-in pod network: the standard plugins for a bridge, host-local addresses and host ports.

pub mod iptables;
mod names;
pub mod portmap;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use serde_json::{Value, json};
use types::json::{ensure_list, items};

pub use names::Names;

const VERSION: &str = "0.4.0";
const CONFIG_FILE: &str = "10-reckon.conflist";

/// The directory with the configuration (`conf/`, unless it is elsewhere), links to the plugins (`bin/`), the node's pod CIDRs (`subnet`) and the addresses in use (`addresses/`).
#[derive(Debug, Clone)]
pub struct CniDir {
    path: PathBuf,
    config_dir: PathBuf,
}

/// An address that a sandbox holds. host-local keeps one file for each, named after it.
#[derive(Debug, Clone)]
pub struct Reservation {
    pub address: IpAddr,
    pub file: PathBuf,
}

impl Reservation {
    /// The sandbox's id, which is empty if a power cut has lost it.
    pub fn sandbox(&self) -> io::Result<String> {
        let text = fs::read_to_string(&self.file)?;
        Ok(text.lines().next().unwrap_or_default().to_owned())
    }
}

impl CniDir {
    pub fn open(path: &Path, config_dir: Option<&Path>) -> io::Result<Self> {
        let config_dir = config_dir.map_or_else(|| Ok(path.join("conf")), std::path::absolute)?;
        let dir = Self {
            path: path.to_owned(),
            config_dir,
        };
        fs::create_dir_all(path)?;
        fs::create_dir_all(dir.config_dir())?;
        if dir.subnets().is_empty() {
            // The last release left the configuration behind when it gave up its subnet.
            dir.forget();
        }
        Ok(dir)
    }

    pub fn config_dir(&self) -> PathBuf {
        self.config_dir.clone()
    }

    /// The pod CIDRs that were last configured.
    pub fn subnets(&self) -> Vec<IpNet> {
        let text = fs::read_to_string(self.path.join("subnet")).unwrap_or_default();
        text.trim().split(',').flat_map(str::parse).collect()
    }

    /// Whether any sandbox holds an address.
    pub fn has_pods(&self) -> bool {
        !self.reservations().is_empty()
    }

    pub fn reservations(&self) -> Vec<Reservation> {
        let entries = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
        entries(self.path.join("addresses"))
            .flat_map(|network| entries(network.path()))
            .filter_map(|file| {
                Some(Reservation {
                    address: file.file_name().to_str()?.parse().ok()?,
                    file: file.path(),
                })
            })
            .collect()
    }

    /// Whether a sandbox holds an address. An error means that this is unknown.
    pub fn has_sandbox(&self, network: &str, id: &str) -> io::Result<bool> {
        for entry in fs::read_dir(self.path.join("addresses").join(network))? {
            match fs::read_to_string(entry?.path()) {
                Ok(text) if text.lines().next() == Some(id) => return Ok(true),
                Ok(_) => {}
                // Another sandbox has just ended.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    pub fn configure(&self, names: &Names, subnets: &[IpNet], mtu: u32) -> io::Result<()> {
        let ranges = Vec::from_iter(subnets.iter().map(|subnet| json!([{"subnet": subnet}])));
        let routes = Vec::from_iter(subnets.iter().map(|subnet| match subnet {
            IpNet::V4(_) => json!({"dst": "0.0.0.0/0"}),
            IpNet::V6(_) => json!({"dst": "::/0"}),
        }));
        let mut list = json!({
            "cniVersion": VERSION,
            "name": names.network(),
            "plugins": [
                {
                    "type": "bridge",
                    "bridge": names.bridge(),
                    "mtu": mtu,
                    "isGateway": true,
                    // The agent's own rule exempts traffic between pods, which the plugin's cannot.
                    "ipMasq": false,
                    "hairpinMode": true,
                    "ipam": {
                        "type": "host-local",
                        "dataDir": self.path.join("addresses"),
                        "ranges": ranges,
                        "routes": routes,
                    },
                },
                {"type": "portmap", "capabilities": {"portMappings": true}},
            ],
        });
        self.replace(&self.path.join("subnet"), &joined(subnets))?;
        let file = self.config_dir.join(CONFIG_FILE);
        let held: Value =
            serde_json::from_slice(&fs::read(&file).unwrap_or_default()).unwrap_or_default();
        // Add-ons such as Istio chain their plugins by editing the file.
        let chained = items(&held["plugins"])
            .iter()
            .filter(|it| it["type"] != "bridge" && it["type"] != "portmap");
        ensure_list(&mut list["plugins"]).extend(chained.cloned());
        if held == list {
            return Ok(());
        }
        self.replace(&file, &format!("{list:#}"))
    }

    /// Links the programs of all `dirs` into one directory, because containerd 1 searches only one. The first of a name wins.
    pub fn link_plugins(&self, dirs: &[PathBuf]) -> io::Result<PathBuf> {
        let links = self.path.join("bin");
        fs::create_dir_all(&links)?;
        let entries = dirs.iter().rev().flat_map(fs::read_dir).flatten().flatten();
        for (name, program) in BTreeMap::from_iter(entries.map(|it| (it.file_name(), it.path()))) {
            let (link, program) = (links.join(name), std::path::absolute(program)?);
            if fs::read_link(&link).ok().as_ref() != Some(&program) {
                let _ = fs::remove_file(&link);
                std::os::unix::fs::symlink(program, link)?;
            }
        }
        Ok(links)
    }

    /// containerd watches the configuration's directory, and must never read half a file. It ignores a file that is moved in from
    /// elsewhere, so the rename is within the directory.
    fn replace(&self, file: &Path, text: &str) -> io::Result<()> {
        if fs::read_to_string(file).is_ok_and(|held| held == text) {
            return Ok(());
        }
        atomic_file::write(file, text.as_bytes(), atomic_file::DEFAULT_MODE)
    }

    /// Gives up the pod CIDRs. The sandboxes must be gone.
    pub fn forget(&self) {
        // Any of them may not exist.
        let _ = fs::remove_file(self.config_dir().join(CONFIG_FILE));
        let _ = fs::remove_dir_all(self.path.join("addresses"));
        let _ = fs::remove_file(self.path.join("subnet"));
    }
}

/// Separated by commas.
pub fn joined(subnets: &[IpNet]) -> String {
    Vec::from_iter(subnets.iter().map(IpNet::to_string)).join(",")
}

/// The directory with the plugins of the built-in network.
pub fn standard_plugins() -> Option<PathBuf> {
    let plugins = ["bridge", "host-local", "loopback", "portmap"];
    let dirs = ["/usr/lib/cni", "/opt/cni/bin", "/usr/libexec/cni"].map(PathBuf::from);
    dirs.into_iter()
        .find(|dir| plugins.iter().all(|plugin| dir.join(plugin).exists()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_subnet_is_kept_until_it_is_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let names = Names::derive("c", "a");
        let subnets =
            ["10.200.1.0/24", "fd00:0:0:1::/64"].map(|cidr| cidr.parse::<IpNet>().unwrap());
        let dir = CniDir::open(folder.path(), None).unwrap();
        assert!(dir.subnets().is_empty());
        dir.configure(&names, &subnets, 1450).unwrap();

        let dir = CniDir::open(folder.path(), None).unwrap();
        assert_eq!(dir.subnets(), subnets);
        let config = dir.config_dir().join(CONFIG_FILE);
        let list: serde_json::Value = serde_json::from_slice(&fs::read(&config).unwrap()).unwrap();
        let ipam = &list["plugins"][0]["ipam"];
        assert_eq!(
            ipam["ranges"],
            json!([[{"subnet": "10.200.1.0/24"}], [{"subnet": "fd00:0:0:1::/64"}]])
        );
        assert_eq!(
            ipam["routes"],
            json!([{"dst": "0.0.0.0/0"}, {"dst": "::/0"}])
        );

        let addresses = folder.path().join("addresses").join(names.network());
        fs::create_dir_all(&addresses).unwrap();
        fs::write(addresses.join("last_reserved_ip.0"), "10.200.1.2").unwrap();
        assert!(!dir.has_pods());
        fs::write(addresses.join("10.200.1.2"), "sandbox").unwrap();
        assert!(dir.has_pods());

        dir.forget();
        assert_eq!(
            (dir.subnets().len(), dir.has_pods(), config.exists()),
            (0, false, false)
        );
    }
}

//! Finds the pods that still need the node's DNS server after a change to `--cluster-dns`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

/// A pod can write to its resolv.conf.
const MAX_FILE_BYTES: u64 = 8 << 10;

/// The sandboxes that had another name server than the configured ones when the agent started. CRI does not report that, so it is read
/// from containerd's files.
#[derive(Default)]
pub(super) struct EarlierPods(Vec<(IpAddr, PathBuf)>);

impl EarlierPods {
    pub fn find(containerd_root: &Path, configured: &[IpAddr]) -> Self {
        let sandboxes = fs::read_dir(containerd_root.join("io.containerd.grpc.v1.cri/sandboxes"))
            .into_iter()
            .flatten()
            .flatten();
        Self(
            sandboxes
                .filter_map(|sandbox| {
                    let text = io::read_to_string(
                        File::open(sandbox.path().join("resolv.conf"))
                            .ok()?
                            .take(MAX_FILE_BYTES),
                    )
                    .ok()?;
                    let server = text
                        .lines()
                        .find_map(|it| it.strip_prefix("nameserver")?.trim().parse().ok())?;
                    (!configured.contains(&server)).then(|| (server, sandbox.path()))
                })
                .collect(),
        )
    }

    pub fn still_ask(&self, address: IpAddr) -> bool {
        self.0
            .iter()
            .any(|(server, sandbox)| *server == address && sandbox.exists())
    }
}

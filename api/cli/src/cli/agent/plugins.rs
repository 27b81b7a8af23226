//! The agent's flags for CSI drivers and device plugins.

use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Flags {
    /// The directory in which CSI drivers and device plugins register, and CSI volumes are mounted. Their usual manifests expect
    /// /var/lib/kubelet [default: kubelet/ in the data directory]
    #[arg(long, value_name = "DIR")]
    pub root_dir: Option<PathBuf>,
}

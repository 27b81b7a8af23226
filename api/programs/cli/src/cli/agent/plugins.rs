//! The agent's flags for CSI drivers and device plugins.

use std::path::PathBuf;

#[derive(clap::Args)]
pub struct Flags {
    /// The kubelet's root directory, in which plugins register and add-ons find the pods' volumes [default: /var/lib/kubelet if it was free
    /// when a new node first started, and otherwise kubelet/ in the data directory]
    #[arg(long, value_name = "DIR")]
    pub root_dir: Option<PathBuf>,
}

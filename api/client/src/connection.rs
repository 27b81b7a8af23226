//! The flags that choose a cluster and an output format.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::kubeconfig::default_paths;
use crate::output::Format;
use crate::rest::Client;

/// The default data directory of a server, which has a kubeconfig.
pub const DATA_DIR: &str = "/var/lib/reckon";

/// What every command that talks to a cluster takes.
#[derive(clap::Args)]
pub struct Connection {
    /// The kubeconfig file [default: the files in $KUBECONFIG, else admin.kubeconfig in ./reckon-data or /var/lib/reckon, else
    /// ~/.kube/config]
    #[arg(long, value_name = "FILE", global = true)]
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig context to use [default: the current context]
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    pub output: Option<Format>,
}

impl Connection {
    pub fn client(&self) -> Result<Client> {
        let kubeconfig = crate::kubeconfig::read(&self.paths())?;
        Client::new(&kubeconfig, self.context.as_deref())
    }

    /// The `pki/` directories beside the kubeconfigs, which a server's machine has.
    pub fn pki_directories(&self) -> Vec<PathBuf> {
        let paths = self.paths().into_iter();
        paths.map(|path| path.with_file_name("pki")).collect()
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        match &self.kubeconfig {
            Some(path) => vec![path.clone()],
            None => default_paths(Path::new(DATA_DIR)),
        }
    }
}

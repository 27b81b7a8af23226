//! The flags that choose a cluster and an output format.

use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::kubeconfig::{default_paths, own_paths};
use crate::output::Format;
use crate::rest::Client;

/// The default data directory of a server, which has a kubeconfig.
pub const DATA_DIR: &str = "/var/lib/reckon";

/// What every command that talks to a cluster takes.
#[derive(clap::Args)]
pub struct Connection {
    /// The kubeconfig file [default: the files in $KUBECONFIG, else ~/.kube/config, else admin.kubeconfig in ./reckon-data or
    /// /var/lib/reckon]
    #[arg(long, value_name = "FILE", global = true)]
    pub kubeconfig: Option<PathBuf>,
    /// The kubeconfig context to use [default: the current context]
    #[arg(long, value_name = "NAME")]
    pub context: Option<String>,
    /// Print machine-readable output in this format
    #[arg(short, long, value_name = "FORMAT", value_enum)]
    pub output: Option<Format>,

    #[command(flatten)]
    pub overrides: Box<crate::kubeconfig::Overrides>,
}

impl Connection {
    pub fn client(&self) -> Result<Client> {
        Ok(Client::new(&self.kubeconfig()?, self.context.as_deref())?
            .with_timeout(self.overrides.timeout()))
    }

    /// The chosen context alone.
    pub fn config(&self) -> Result<kube::Config> {
        crate::kubeconfig::resolve(&self.kubeconfig()?, self.context.as_deref())
    }

    fn kubeconfig(&self) -> Result<crate::kubeconfig::Kubeconfig> {
        let paths = self.paths();
        let needs_file = self.kubeconfig.is_some()
            || !self.overrides.names_server()
            || paths.iter().any(|path| path.exists());
        let mut kubeconfig = if needs_file {
            crate::kubeconfig::read(&paths)?
        } else {
            Default::default()
        };
        self.overrides
            .apply(&mut kubeconfig, self.context.as_deref())?;
        crate::rest::transport::apply_proxy_variables(&mut kubeconfig);
        Ok(kubeconfig)
    }

    /// The `pki/` directories beside the kubeconfigs, which a server's machine has. ~/.kube/config has none, so those beside Reckon's own
    /// files follow. They may be another cluster's: the caller must check what it finds there.
    pub fn pki_directories(&self) -> Vec<PathBuf> {
        let mut paths = self.paths();
        if self.kubeconfig.is_none() {
            let mut own = own_paths(Path::new(DATA_DIR));
            own.retain(|path| !paths.contains(path));
            paths.extend(own);
        }
        Vec::from_iter(paths.iter().map(|path| path.with_file_name("pki")))
    }

    pub fn paths(&self) -> Vec<PathBuf> {
        match &self.kubeconfig {
            Some(path) => vec![path.clone()],
            None => default_paths(Path::new(DATA_DIR)),
        }
    }
}

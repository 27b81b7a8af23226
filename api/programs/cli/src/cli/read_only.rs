//! Runs one read-only server in this process: a mirror, or the copy on which an import is rehearsed.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use adoption::mirror::{AuthorRoutes, Authors};
use adoption::source::Source;
use anyhow::{Context, Result, bail};
use apiserver::Routes;
use apiserver::registry::Registry;
use security::delegated::Delegation;
use server::config::Mirror;
use server::listener::Limits;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use crate::address;
use crate::pki::Pki;

pub const NAME: &str = "mirror";

pub struct Server<'a> {
    pub socket: TcpListener,
    pub directory: &'a Path,
    pub pki: &'a Pki,
    /// Further names for its certificate.
    pub names: Vec<String>,
    /// Further flags of `reckon server`.
    pub flags: Vec<String>,
    /// None for a rehearsal.
    pub mirror: Option<MirrorSettings>,
}

pub struct MirrorSettings {
    /// The cluster that authenticates and authorizes its users.
    pub delegate: Option<Source>,
    pub authors: Authors,
    pub takes_admissions: bool,
    pub certificates: Vec<(PathBuf, PathBuf)>,
}

struct Hooks {
    registry: mpsc::Sender<Registry>,
    mirror: Option<MirrorSettings>,
}

impl std::fmt::Debug for Hooks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hooks").finish_non_exhaustive()
    }
}

impl Mirror for Hooks {
    fn attach(&self, registry: &Registry) -> Vec<Box<dyn Routes>> {
        drop(self.registry.try_send(registry.clone()));
        self.mirror
            .iter()
            .map(|it| Box::new(AuthorRoutes(it.authors.clone())) as _)
            .collect()
    }

    fn delegation(&self) -> Option<Delegation> {
        self.mirror.as_ref().map(|it| Delegation {
            reviewers: it.delegate.as_ref().map(Source::reviewers),
            takes_admissions: it.takes_admissions,
        })
    }

    fn named_certificates(&self) -> &[(PathBuf, PathBuf)] {
        self.mirror.as_ref().map_or(&[], |it| &it.certificates)
    }
}

impl Server<'_> {
    /// Serves until `work` ends.
    pub async fn run<T>(mut self, work: impl AsyncFnOnce(Registry) -> Result<T>) -> Result<T> {
        let listen = self.socket.local_addr()?;
        let address = address::of_listener(listen);
        self.names.push(address.ip().to_string());
        let pair = self.pki.server("server", NAME, &self.names)?;
        self.flags.extend([
            format!("--name={NAME}"),
            format!("--listen={listen}"),
            format!("--initial-cluster={NAME}={address}"),
        ]);
        let mut flags = Vec::from_iter(self.flags.into_iter().map(OsString::from));
        for (flag, path) in [
            ("--data-dir", self.directory.to_owned()),
            ("--ca", self.pki.authority()),
            ("--ca-key", self.pki.authority_key()),
            ("--cert", pair.certificate),
            ("--key", pair.key),
        ] {
            flags.extend([flag.into(), path.into()]);
        }
        let mut config = super::server::config_of(flags).await?;
        let ((registry, mut attached), (stop, stopped)) =
            (mpsc::channel(1), oneshot::channel::<()>());
        let hooks = Arc::new(Hooks {
            registry,
            mirror: self.mirror,
        });
        // The clone keeps the channel open, so that a failed start is reported with its own error.
        config.mirror = Some(hooks.clone());
        let mut serving = tokio::spawn(server::server::run_on(
            self.socket,
            Limits::of_process,
            config,
            async { drop(stopped.await) },
        ));
        let result = tokio::select! {
            ended = &mut serving => {
                ended??;
                bail!("the server stopped unexpectedly");
            }
            done = tasks::supervise(async { work(attached.recv().await.context("the server did not start")?).await }) => done,
        };
        drop(stop);
        serving.await??;
        result?
    }
}

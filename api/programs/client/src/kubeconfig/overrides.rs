//! kubectl's global flags, which override parts of the kubeconfig. `reckon --help` lists them, and no command's help repeats them.
//!
//! Some commands have a `--server`, `--cluster` or `--user` of their own, so those three are defined with the prefix `kube-`.

use anyhow::{Context as _, Result};
use kube::config::{Context, Kubeconfig, NamedAuthInfo, NamedCluster, NamedContext};
use std::time::Duration;

/// Of the entries that the flags create.
const NAME: &str = "command line";

#[derive(Clone, Debug, Default, PartialEq, clap::Args)]
#[group(skip)]
pub struct Overrides {
    /// The server's URL
    #[arg(short = 's', long, hide = true)]
    kube_server: Option<String>,
    /// The kubeconfig's cluster to use
    #[arg(long, hide = true)]
    kube_cluster: Option<String>,
    /// The kubeconfig's user to use
    #[arg(long, hide = true)]
    kube_user: Option<String>,
    /// A bearer token
    #[arg(long, hide = true)]
    token: Option<String>,
    /// The user to impersonate
    #[arg(long = "as", hide = true)]
    as_user: Option<String>,
    /// The uid to impersonate
    #[arg(long, hide = true)]
    as_uid: Option<String>,
    /// The file with the server's CA
    #[arg(long, hide = true)]
    certificate_authority: Option<String>,
    /// The file with a client certificate
    #[arg(long, hide = true)]
    client_certificate: Option<String>,
    /// The file with its key
    #[arg(long, hide = true)]
    client_key: Option<String>,
    /// The name in the server's certificate
    #[arg(long, hide = true)]
    tls_server_name: Option<String>,
    /// How long to wait for each answer
    #[arg(value_parser = crate::input::duration::seconds, long, hide = true)]
    request_timeout: Option<u64>,
    /// Ignored, because nothing is cached
    #[arg(long, hide = true)]
    cache_dir: Option<String>,
    /// Ignored
    #[arg(long, hide = true)]
    v: Option<u8>,
    /// A group to impersonate
    #[arg(long, hide = true, requires = "as_user")]
    as_group: Vec<String>,
    /// Do not verify the server's certificate
    #[arg(long, hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    insecure_skip_tls_verify: Option<bool>,
}

impl Overrides {
    pub fn names_server(&self) -> bool {
        self.kube_server.is_some()
    }

    pub fn timeout(&self) -> Option<Duration> {
        self.request_timeout
            .filter(|seconds| *seconds > 0)
            .map(Duration::from_secs)
    }

    pub fn apply(&self, config: &mut Kubeconfig, context: Option<&str>) -> Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let (name, mut chosen) = match super::choose(config, context) {
            Err(_) if self.names_server() && context.is_none() => (
                NAME.to_owned(),
                Context {
                    cluster: NAME.to_owned(),
                    ..Context::default()
                },
            ),
            chosen => chosen.map(|(name, context)| (name.to_owned(), context.clone()))?,
        };
        chosen.cluster = self.kube_cluster.clone().unwrap_or(chosen.cluster);
        chosen.user = self
            .kube_user
            .clone()
            .or(chosen.user.filter(|user| !user.is_empty()))
            .or(Some(NAME.to_owned()));
        config.clusters.push(NamedCluster {
            name: NAME.to_owned(),
            ..NamedCluster::default()
        });
        config.auth_infos.push(NamedAuthInfo {
            name: NAME.to_owned(),
            ..NamedAuthInfo::default()
        });
        let cluster = config
            .clusters
            .iter_mut()
            .find(|entry| entry.name == chosen.cluster);
        self.set_cluster(
            cluster
                .with_context(|| format!("the kubeconfig has no cluster '{}'", chosen.cluster))?
                .cluster
                .get_or_insert_default(),
        );
        if let Some(user) = config
            .auth_infos
            .iter_mut()
            .find(|entry| Some(&entry.name) == chosen.user.as_ref())
        {
            self.set_user(user.auth_info.get_or_insert_default());
        }
        // A named server has no failover.
        config.contexts.retain(|entry| {
            entry.name != name && !self.names_server() && self.kube_cluster.is_none()
        });
        config.current_context = Some(name.clone());
        config.contexts.push(NamedContext {
            name,
            context: Some(chosen),
            ..NamedContext::default()
        });
        Ok(())
    }

    fn set_cluster(&self, cluster: &mut kube::config::Cluster) {
        cluster.server = self.kube_server.clone().or(cluster.server.take());
        cluster.tls_server_name = self
            .tls_server_name
            .clone()
            .or(cluster.tls_server_name.take());
        cluster.insecure_skip_tls_verify = self.insecure_skip_tls_verify.or(cluster
            .insecure_skip_tls_verify
            .filter(|_| self.certificate_authority.is_none()));
        if self.certificate_authority.is_some() || self.insecure_skip_tls_verify == Some(true) {
            (
                cluster.certificate_authority,
                cluster.certificate_authority_data,
            ) = (self.certificate_authority.clone(), None);
        }
    }

    /// A credential replaces all of the kubeconfig's, because a server would prefer a certificate to the token.
    fn set_user(&self, user: &mut kube::config::AuthInfo) {
        if self.token.is_some() || self.client_certificate.is_some() {
            *user = kube::config::AuthInfo {
                token: self.token.clone().map(Into::into),
                client_certificate: self.client_certificate.clone(),
                ..Default::default()
            };
        }
        if self.client_key.is_some() {
            (user.client_key, user.client_key_data) = (self.client_key.clone(), None);
        }
        if self.as_user.is_some() {
            (user.impersonate, user.impersonate_groups) =
                (self.as_user.clone(), Some(self.as_group.clone()));
        }
        user.impersonate_uid = self.as_uid.clone().or(user.impersonate_uid.take());
    }
}

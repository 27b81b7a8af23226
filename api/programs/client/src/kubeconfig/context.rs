//! Chooses a kubeconfig's context, and resolves it to a server's address and credentials.

use anyhow::{Context as _, Result, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use kube::config::{Config, Context};

use super::{Kubeconfig, errors};

/// The named context, else the current one. Without either it fails as kubectl does, because any other might be the wrong cluster.
pub fn choose<'a>(config: &'a Kubeconfig, name: Option<&str>) -> Result<(&'a str, &'a Context)> {
    let name = name.filter(|name| !name.is_empty());
    let name = name.or(config.current_context.as_deref());
    let mut contexts = config.contexts.iter();
    if let Some(entry) = contexts.find(|entry| Some(entry.name.as_str()) == name) {
        let context = entry.context.as_ref();
        let context = context
            .with_context(|| format!("the context '{}' in the kubeconfig is empty", entry.name))?;
        return Ok((&entry.name, context));
    }
    let names = Vec::from_iter(config.contexts.iter().map(|entry| entry.name.as_str()));
    let available = match &names[..] {
        [] => "it defines no contexts".to_owned(),
        names => format!("available contexts: {}", names.join(", ")),
    };
    match name {
        None => bail!(
            "the kubeconfig has no current context: choose one with --context or 'kubectl config use-context'; {available}"
        ),
        Some(name) => bail!("the kubeconfig has no context '{name}'; {available}"),
    }
}

/// Loads the context's certificate authority. It runs no credential plugin.
pub fn resolve(config: &Kubeconfig, name: Option<&str>) -> Result<Config> {
    let (name, context) = choose(config, name)?;
    let mut users = config.auth_infos.iter();
    if let Some(user) = context.user.as_ref().filter(|user| !user.is_empty())
        && !users.any(|entry| entry.name == *user)
    {
        bail!("the kubeconfig has no user '{user}'");
    }
    let chosen = Kubeconfig {
        current_context: Some(name.to_owned()),
        ..config.clone()
    };
    let mut resolved = Config::try_from(chosen).map_err(errors::of_kubeconfig)?;
    // kube-rs falls back on $HTTPS_PROXY and ignores $NO_PROXY, which would also send a node's requests to the proxy of its image pulls.
    let mut clusters = config.clusters.iter();
    let cluster = clusters.find(|entry| entry.name == context.cluster);
    let cluster = cluster.and_then(|entry| entry.cluster.as_ref());
    if cluster.is_none_or(|cluster| cluster.proxy_url.is_none()) {
        resolved.proxy_url = None;
    }
    Ok(resolved)
}

/// The certificates that a context trusts.
pub fn authority_pem(config: &Config) -> String {
    let pem = |der: &Vec<u8>| {
        let body = STANDARD.encode(der);
        format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
    };
    config.root_cert.iter().flatten().map(pem).collect()
}

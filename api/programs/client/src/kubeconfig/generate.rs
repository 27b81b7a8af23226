//! The kubeconfigs that Reckon writes: one context for each server, and the context `reckon` for the first server.

use std::path::Path;

use base64::{Engine, engine::general_purpose::STANDARD};
use kube::config::{Cluster, Context, NamedAuthInfo, NamedCluster, NamedContext};

use super::{ALIAS, Kubeconfig, User, read};

/// In a data directory. Each start writes it anew.
pub const ADMIN_FILE: &str = "admin.kubeconfig";

pub struct NamedUser {
    pub name: String,
    pub user: User,
}

/// `config`, with the choices that the user has made in the file at `path`, which it is to replace.
pub fn renewed(path: &Path, mut config: Kubeconfig) -> Kubeconfig {
    // The first start has none, and one that cannot be read is of no use to its user either.
    if let Ok(before) = read(&[path.to_owned()]) {
        keep_choices(&mut config, &before);
    }
    config
}

pub fn certificate_user(certificate_pem: impl AsRef<[u8]>, key_pem: impl AsRef<[u8]>) -> User {
    User {
        client_certificate_data: Some(STANDARD.encode(certificate_pem)),
        client_key_data: Some(STANDARD.encode(key_pem).into()),
        ..User::default()
    }
}

/// The first context is the current one.
pub fn for_user(user: NamedUser, authority_pem: &str, servers: &[(String, String)]) -> Kubeconfig {
    let first = servers
        .iter()
        .take(1)
        .map(|(_, url)| (ALIAS.to_string(), url.clone()));
    let named = servers.iter().filter(|(name, _)| name != ALIAS).cloned();
    let entries: Vec<(String, String)> = first.chain(named).collect();
    let cluster = |(name, server): &(String, String)| NamedCluster {
        name: name.clone(),
        cluster: Some(Cluster {
            server: Some(server.clone()),
            certificate_authority_data: Some(STANDARD.encode(authority_pem)),
            ..Cluster::default()
        }),
        ..NamedCluster::default()
    };
    let context = |(name, _): &(String, String)| NamedContext {
        name: name.clone(),
        context: Some(Context {
            cluster: name.clone(),
            user: Some(user.name.clone()),
            ..Context::default()
        }),
        ..NamedContext::default()
    };
    Kubeconfig {
        api_version: Some("v1".to_owned()),
        kind: Some("Config".to_owned()),
        clusters: entries.iter().map(cluster).collect(),
        contexts: entries.iter().map(context).collect(),
        current_context: entries.first().map(|(name, _)| name.clone()),
        auth_infos: vec![NamedAuthInfo {
            name: user.name,
            auth_info: Some(user.user),
            ..NamedAuthInfo::default()
        }],
        ..Kubeconfig::default()
    }
}

/// Keeps the current context and the contexts' namespaces. Without them the next command might act on more than it is meant to.
fn keep_choices(config: &mut Kubeconfig, before: &Kubeconfig) {
    for entry in &mut config.contexts {
        let mut known = before.contexts.iter();
        let same = known.find(|known| known.name == entry.name);
        let namespace = same.and_then(|same| same.context.as_ref()?.namespace.clone());
        entry.context.get_or_insert_default().namespace = namespace;
    }
    let mut contexts = config.contexts.iter();
    if contexts.any(|entry| Some(&entry.name) == before.current_context.as_ref()) {
        config.current_context.clone_from(&before.current_context);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first is the current one.
    fn config(contexts: &[(&str, Option<&str>)]) -> Kubeconfig {
        let context = |(name, namespace): &(&str, Option<&str>)| NamedContext {
            name: name.to_string(),
            context: Some(Context {
                namespace: namespace.map(str::to_string),
                ..Context::default()
            }),
            ..NamedContext::default()
        };
        Kubeconfig {
            contexts: contexts.iter().map(context).collect(),
            current_context: Some(contexts[0].0.to_owned()),
            ..Kubeconfig::default()
        }
    }

    #[test]
    fn a_new_start_keeps_what_was_chosen() {
        for (before, current, namespace) in [
            (config(&[("reckon", None)]), "reckon", None),
            (config(&[("reckon", Some("shop"))]), "reckon", Some("shop")),
            (
                config(&[("server-2", None), ("reckon", Some("shop"))]),
                "server-2",
                Some("shop"),
            ),
            // That server was removed.
            (config(&[("server-3", Some("shop"))]), "reckon", None),
        ] {
            let mut config = config(&[("reckon", None), ("server-2", None)]);
            keep_choices(&mut config, &before);
            assert_eq!(config.current_context.as_deref(), Some(current));
            let found = config.contexts[0].context.as_ref().unwrap();
            assert_eq!(found.namespace.as_deref(), namespace, "{current}");
        }
    }
}

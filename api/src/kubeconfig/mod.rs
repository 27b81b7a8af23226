//! The kubeconfig format, and reading and merging files as kubectl does. <https://kubernetes.io/docs/reference/config-api/kubeconfig.v1/>
//!
//! Certificates and tokens may be embedded or in files. Credential plugins and proxies are rejected with an error, never ignored.

mod generate;
mod locate;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

pub use generate::{ADMIN_FILE, certificate_user, for_user, renewed};
pub use locate::default_paths;

/// The context by which `reckon up` names its first server, beside the one of that server's own name.
pub const ALIAS: &str = "reckon";

#[derive(Serialize, Deserialize, Clone, Default)]
#[serde(rename_all = "kebab-case")]
pub struct Kubeconfig {
    #[serde(rename = "apiVersion", default)]
    pub api_version: String,
    #[serde(default)]
    pub kind: String,
    #[serde(default)]
    pub clusters: Vec<NamedCluster>,
    #[serde(default)]
    pub users: Vec<NamedUser>,
    #[serde(default)]
    pub contexts: Vec<NamedContext>,
    #[serde(default)]
    pub current_context: String,
}

#[derive(Serialize, Deserialize, Clone)]
pub struct NamedCluster {
    pub name: String,
    pub cluster: Cluster,
}

#[derive(Serialize, Deserialize, Clone)]
pub struct NamedUser {
    pub name: String,
    pub user: User,
}

#[derive(Serialize, Deserialize, Clone)]
pub struct NamedContext {
    pub name: String,
    pub context: Context,
}

#[derive(Serialize, Deserialize, Clone, Default, PartialEq)]
#[serde(rename_all = "kebab-case", default)]
pub struct Cluster {
    pub server: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_authority: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_authority_data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_server_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub insecure_skip_tls_verify: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy_url: Option<String>,
}

#[derive(Serialize, Deserialize, Clone, Default)]
#[serde(rename_all = "kebab-case", default)]
pub struct User {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_certificate_data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_key_data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    #[serde(rename = "tokenFile", skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exec: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_provider: Option<serde_json::Value>,
    /// The user to impersonate.
    #[serde(rename = "as", skip_serializing_if = "Option::is_none")]
    pub as_user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_uid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_groups: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_user_extra: Option<BTreeMap<String, Vec<String>>>,
}

#[derive(Serialize, Deserialize, Clone, Default)]
#[serde(default)]
pub struct Context {
    pub cluster: String,
    pub user: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
}

impl Kubeconfig {
    /// Several files as kubectl reads those of $KUBECONFIG: one that is not there is passed over, and what two of them define is as the
    /// first has it.
    /// <https://kubernetes.io/docs/concepts/configuration/organize-cluster-access-kubeconfig/#merging-kubeconfig-files>
    pub fn read(paths: &[PathBuf]) -> Result<Self> {
        let is_there = |path: &&PathBuf| !matches!(path.try_exists(), Ok(false));
        let mut there: Vec<&PathBuf> = paths.iter().filter(is_there).collect();
        if there.is_empty() {
            // Reading it says what is missing.
            there.extend(paths.first());
        }
        let mut merged = Self::default();
        for path in there {
            let file = Self::read_one(path).with_context(|| {
                format!(
                    "failed to load the kubeconfig {}: pass another with --kubeconfig, or start a cluster with 'reckon up'",
                    path.display()
                )
            })?;
            merged.add(file);
        }
        Ok(merged)
    }

    fn read_one(path: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(path)?;
        let mut config: Self = serde_saphyr::from_str(&text).context("not a valid kubeconfig")?;
        // The files that it names lie beside it, wherever the others do.
        let folder = path.parent().unwrap_or(Path::new(""));
        let of_clusters = config
            .clusters
            .iter_mut()
            .map(|entry| &mut entry.cluster.certificate_authority);
        let of_users = config.users.iter_mut().flat_map(|entry| {
            let User {
                client_certificate,
                client_key,
                token_file,
                ..
            } = &mut entry.user;
            [client_certificate, client_key, token_file]
        });
        for file in of_clusters.chain(of_users).flatten() {
            *file = folder.join(file.as_path());
        }
        Ok(config)
    }

    /// What is defined already stays as it is.
    fn add(&mut self, later: Self) {
        add_new(&mut self.clusters, later.clusters, |entry| &entry.name);
        add_new(&mut self.users, later.users, |entry| &entry.name);
        add_new(&mut self.contexts, later.contexts, |entry| &entry.name);
        if self.current_context.is_empty() {
            self.current_context = later.current_context;
        }
    }

    /// The one of that name, else the current one. Where there is neither, kubectl has no cluster: to take some other would be to act on
    /// one that nobody chose.
    pub fn context(&self, name: Option<&str>) -> Result<&NamedContext> {
        let name = name
            .filter(|name| !name.is_empty())
            .unwrap_or(&self.current_context);
        let found = self.contexts.iter().find(|entry| entry.name == name);
        found.with_context(|| {
            let names: Vec<&str> = self
                .contexts
                .iter()
                .map(|entry| entry.name.as_str())
                .collect();
            let has = match &names[..] {
                [] => "it defines no contexts".to_string(),
                names => format!("available contexts: {}", names.join(", ")),
            };
            match name {
                "" => format!(
                    "the kubeconfig has no current context: choose one with --context or 'kubectl config use-context'; {has}"
                ),
                name => format!("the kubeconfig has no context '{name}'; {has}"),
            }
        })
    }

    pub fn cluster(&self, name: &str) -> Result<&Cluster> {
        let found = self.clusters.iter().find(|entry| entry.name == name);
        let cluster = &found
            .with_context(|| format!("the kubeconfig has no cluster '{name}'"))?
            .cluster;
        if cluster.proxy_url.is_some() {
            bail!(
                "the cluster '{name}' in the kubeconfig sets proxy-url, which reckon commands do not support"
            );
        }
        Ok(cluster)
    }

    pub fn user(&self, name: &str) -> Result<&User> {
        let found = self.users.iter().find(|entry| entry.name == name);
        let user = &found
            .with_context(|| format!("the kubeconfig has no user '{name}'"))?
            .user;
        if user.exec.is_some() || user.auth_provider.is_some() {
            bail!(
                "the user '{name}' in the kubeconfig uses a credential plugin (exec or auth-provider), which reckon commands do not \
                 support"
            );
        }
        Ok(user)
    }

    /// The first context is the current one.
    pub fn new(
        clusters: Vec<NamedCluster>,
        users: Vec<NamedUser>,
        contexts: Vec<NamedContext>,
    ) -> Self {
        let current_context = contexts
            .first()
            .map(|entry| entry.name.clone())
            .unwrap_or_default();
        Self {
            api_version: "v1".into(),
            kind: "Config".into(),
            clusters,
            users,
            contexts,
            current_context,
        }
    }
}

impl Cluster {
    /// Its certificate authority, PEM.
    pub fn authority(&self) -> Result<Option<Vec<u8>>> {
        data_or_file(
            &self.certificate_authority_data,
            &self.certificate_authority,
        )
    }
}

impl User {
    /// Certificate and key, PEM.
    pub fn client_certificate(&self) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        let certificate = data_or_file(&self.client_certificate_data, &self.client_certificate)?;
        let key = data_or_file(&self.client_key_data, &self.client_key)?;
        match (certificate, key) {
            (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
            (None, None) => Ok(None),
            _ => bail!(
                "the user in the kubeconfig must have both a client certificate and a client key, or neither"
            ),
        }
    }

    pub fn token(&self) -> Result<Option<String>> {
        match (&self.token, &self.token_file) {
            (Some(token), _) => Ok(Some(token.clone())),
            (None, Some(path)) => Ok(Some(
                String::from_utf8(file(path)?)
                    .context("the token file is not valid UTF-8")?
                    .trim()
                    .to_string(),
            )),
            (None, None) => Ok(None),
        }
    }
}

fn add_new<T>(known: &mut Vec<T>, later: Vec<T>, name: impl Fn(&T) -> &str) {
    for entry in later {
        if !known.iter().any(|known| name(known) == name(&entry)) {
            known.push(entry);
        }
    }
}

fn data_or_file(data: &Option<String>, path: &Option<PathBuf>) -> Result<Option<Vec<u8>>> {
    match (data, path) {
        (Some(data), _) => {
            Ok(Some(STANDARD.decode(data.trim()).context(
                "embedded data in the kubeconfig is not valid base64",
            )?))
        }
        (None, Some(path)) => file(path).map(Some),
        (None, None) => Ok(None),
    }
}

fn file(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).with_context(|| {
        format!(
            "failed to read {}, which the kubeconfig refers to",
            path.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files; `--context`; whose cluster that is, or a part of why there is none.
    type Row<'a> = (&'a [&'a str], Option<&'a str>, Result<&'a str, &'a str>);

    #[test]
    fn files_are_merged_and_a_context_chosen_as_kubectl_does() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).join("config");
        // Each has a context of its own name and one that all have; its authority's file lies beside it and holds its name.
        for (name, current) in [("a", ""), ("b", "b"), ("c", "c")] {
            let text = format!(
                "clusters: [{{name: {name}, cluster: {{server: 'https://{name}:1', certificate-authority: ca.crt}}}}]\n\
                 users: null\n\
                 contexts: [{{name: {name}, context: {{cluster: {name}}}}}, {{name: all, context: {{cluster: {name}}}}}]\n\
                 current-context: '{current}'\n"
            );
            std::fs::create_dir(folder.path().join(name)).unwrap();
            std::fs::write(path(name), text).unwrap();
            std::fs::write(path(name).with_file_name("ca.crt"), name).unwrap();
        }
        std::fs::create_dir(folder.path().join("empty")).unwrap();
        std::fs::write(path("empty"), "").unwrap();

        let rows: [Row; 13] = [
            (&["b"], None, Ok("b")),
            (&["b"], Some("all"), Ok("b")),
            (&["b"], Some(""), Ok("b")),
            (
                &["b"],
                Some("a"),
                Err("no context 'a'; available contexts: b, all"),
            ),
            (
                &["a"],
                None,
                Err("no current context: choose one with --context"),
            ),
            (&["a"], None, Err("; available contexts: a, all")),
            (&["empty"], None, Err("; it defines no contexts")),
            (&["a", "b", "c"], None, Ok("b")),
            (&["a", "b", "c"], Some("c"), Ok("c")),
            (&["a", "b", "c"], Some("all"), Ok("a")),
            (&["c", "b"], Some("all"), Ok("c")),
            (&["gone", "empty", "b"], None, Ok("b")),
            (&["gone", "lost"], None, Err("gone/config: pass another")),
        ];
        for (files, context, expected) in rows {
            let paths: Vec<PathBuf> = files.iter().map(|name| path(name)).collect();
            let authority = || -> Result<String> {
                let config = Kubeconfig::read(&paths)?;
                let chosen = config.context(context)?;
                let authority = config.cluster(&chosen.context.cluster)?.authority()?;
                Ok(String::from_utf8(authority.unwrap_or_default())?)
            };
            match (authority().map_err(|error| format!("{error:#}")), expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{files:?} {context:?}"),
                (Err(found), Err(part)) => assert!(found.contains(part), "{found}"),
                (found, expected) => {
                    panic!("{files:?} {context:?}: {found:?}, expected {expected:?}")
                }
            }
        }
    }
}

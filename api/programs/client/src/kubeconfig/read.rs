//! Reads and merges kubeconfig files into kube-rs' types, and accepts the spellings that kubectl takes and kube-rs does not.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow};
use encoding::yaml;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Kubeconfig, errors};

const FILE_FIELDS: [&str; 4] = [
    "certificate-authority",
    "client-certificate",
    "client-key",
    "tokenFile",
];

/// As kubectl reads the files of $KUBECONFIG: a missing one is skipped, and the first definition of a name wins.
/// <https://kubernetes.io/docs/concepts/configuration/organize-cluster-access-kubeconfig/#merging-kubeconfig-files>
pub fn read(paths: &[PathBuf]) -> Result<Kubeconfig> {
    let exists = |path: &&PathBuf| !matches!(path.try_exists(), Ok(false));
    let mut existing: Vec<&PathBuf> = paths.iter().filter(exists).collect();
    if existing.is_empty() {
        // Reading it reports what is missing.
        existing.extend(paths.first());
    }
    let mut merged = Kubeconfig::default();
    for path in existing {
        let documents = read_one(path).with_context(|| {
            format!(
                "failed to load the kubeconfig {}: pass another with --kubeconfig, or start a cluster with 'reckon up'",
                path.display()
            )
        })?;
        for document in documents {
            merged = merged.merge(document).map_err(errors::of_kubeconfig)?;
        }
    }
    Ok(merged)
}

fn read_one(path: &Path) -> Result<Vec<Kubeconfig>> {
    let mut documents: Vec<Kubeconfig> = yaml::file::read_all(&std::fs::read(path)?)
        .map_err(|error| anyhow!("not a valid kubeconfig: {}", error.redacted()))?;
    let directory = path.parent().unwrap_or(Path::new(""));
    for config in &mut documents {
        // Nothing reads these, and a merge fails if they differ.
        (config.kind, config.api_version) = (None, None);
        config.current_context.take_if(|name| name.is_empty());
        for entry in &mut config.clusters {
            normalize(entry.cluster.get_or_insert_default(), directory)?;
        }
        for entry in &mut config.auth_infos {
            let user = entry.auth_info.get_or_insert_default();
            normalize(user, directory)?;
            // A bare name is looked up in $PATH.
            let command = user.exec.as_mut().and_then(|exec| exec.command.as_mut());
            if let Some(command) = command.filter(|it| it.contains(std::path::MAIN_SEPARATOR)) {
                start_in(directory, command);
            }
        }
    }
    Ok(documents)
}

fn start_in(directory: &Path, path: &mut String) {
    *path = directory.join(&*path).to_string_lossy().into_owned();
}

/// Unsets the fields of a cluster or a user that are empty, joins base64 that is wrapped over lines, and starts paths in `directory`.
fn normalize<T: Serialize + DeserializeOwned>(entry: &mut T, directory: &Path) -> Result<()> {
    let Value::Object(mut fields) = serde_json::to_value(&*entry)? else {
        return Ok(());
    };
    fields.retain(|name, value| {
        let Value::String(text) = value else {
            return true;
        };
        if name.ends_with("-data") {
            text.retain(|c| !c.is_ascii_whitespace());
        }
        if FILE_FIELDS.contains(&name.as_str()) && !text.is_empty() {
            start_in(directory, text);
        }
        !text.is_empty()
    });
    *entry = serde_json::from_value(Value::Object(fields))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubeconfig::resolve;
    use base64::{Engine, engine::general_purpose::STANDARD};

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
            let body = STANDARD.encode(name);
            let pem = format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
            std::fs::write(path(name).with_file_name("ca.crt"), pem).unwrap();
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
                let roots = resolve(&read(&paths)?, context)?.root_cert;
                Ok(String::from_utf8(roots.unwrap_or_default().concat())?)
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

    #[test]
    fn documents_are_merged_and_paths_start_beside_the_file() {
        let folder = tempfile::tempdir().unwrap();
        let paths = [folder.path().join("config")];
        let text = "users: [{name: 007, user: {client-key: '', tokenFile: /t, exec: {command: bin/login, interactiveMode: Never}}}]\n\
        ---\nusers: [{name: b, user: {exec: {command: login, args: [1.10], env: null}}}]";
        std::fs::write(&paths[0], text).unwrap();
        let users = serde_json::to_value(read(&paths).unwrap().auth_infos).unwrap();
        for (pointer, expected) in [
            ("/0/name", Some("007")),
            ("/0/user/client-key", None),
            ("/0/user/tokenFile", Some("/t")),
            (
                "/0/user/exec/command",
                folder.path().join("bin/login").to_str(),
            ),
            ("/1/user/exec/command", Some("login")),
            ("/1/user/exec/args/0", Some("1.10")),
        ] {
            assert_eq!(users.pointer(pointer).and_then(Value::as_str), expected);
        }
        std::fs::write(&paths[0], "users: [{user: {client-key-data: [secret]}}]").unwrap();
        let error = format!("{:#}", read(&paths).unwrap_err());
        assert!(
            error.ends_with("wrong type at users[0].user.client-key-data"),
            "{error}"
        );
    }
}

//! Reads a service's URL and credentials from a kubeconfig file, as kube-apiserver's webhook flags take it.

use super::{Credentials, Source};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::path::Path;
use types::json::text;

const UNSUPPORTED_OF_CLUSTER: [&str; 2] = ["insecure-skip-tls-verify", "proxy-url"];
const UNSUPPORTED_OF_USER: [&str; 4] = ["exec", "auth-provider", "as", "as-groups"];

pub(super) fn document(path: &Path) -> Result<Value, String> {
    let content = std::fs::read(path).map_err(|error| error.to_string())?;
    encoding::yaml::file::value(&content).map_err(|error| error.redacted())
}

pub(super) fn read(path: &Path) -> Result<(String, Credentials), String> {
    parse(&document(path)?, path.parent().unwrap_or(Path::new("")))
}

/// Relative paths start in `folder`.
fn parse(file: &Value, folder: &Path) -> Result<(String, Credentials), String> {
    let context = entry(file, "context", text(&file["current-context"]))?;
    let cluster = entry(file, "cluster", text(&context["cluster"]))?;
    let user = entry(file, "user", text(&context["user"]))?;
    let url = text(&cluster["server"]);
    if url.is_empty() {
        return Err("cluster.server is not set for the current-context".into());
    }
    Ok((url.to_owned(), credentials(cluster, user, folder)?))
}

pub(super) fn credentials(
    cluster: &Value,
    user: &Value,
    folder: &Path,
) -> Result<Credentials, String> {
    for (part, fields) in [
        (cluster, &UNSUPPORTED_OF_CLUSTER[..]),
        (user, &UNSUPPORTED_OF_USER[..]),
    ] {
        for field in fields {
            if !matches!(part[*field], Value::Null | Value::Bool(false)) {
                return Err(format!("{field} is not supported"));
            }
        }
    }
    let certificate_and_key = match (
        pem(user, "client-certificate", folder)?,
        pem(user, "client-key", folder)?,
    ) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => return Err("client-certificate and client-key must be set together".into()),
    };
    Ok(Credentials {
        ca: pem(cluster, "certificate-authority", folder)?,
        server_name: field(cluster, "tls-server-name").map(str::to_owned),
        certificate_and_key,
        authorization: authorization(user, folder),
    })
}

/// The named context, cluster or user. An empty name need not have an entry.
pub(super) fn entry<'a>(file: &'a Value, kind: &str, name: &str) -> Result<&'a Value, String> {
    let mut entries = file[format!("{kind}s")].as_array().into_iter().flatten();
    match entries.find(|entry| text(&entry["name"]) == name) {
        Some(entry) => Ok(&entry[kind]),
        None if name.is_empty() => Ok(&Value::Null),
        None => Err(format!("{kind}s has no entry named {name:?}")),
    }
}

fn field<'a>(part: &'a Value, name: &str) -> Option<&'a str> {
    part[name].as_str().filter(|value| !value.is_empty())
}

/// From `NAME-data`, or else the file `NAME`.
fn pem(part: &Value, name: &str, folder: &Path) -> Result<Option<Source>, String> {
    let Some(data) = field(part, &format!("{name}-data")) else {
        return Ok(field(part, name).map(|file| Source::File(folder.join(file))));
    };
    let data = STANDARD.decode(data.split_whitespace().collect::<String>());
    let data = data.map_err(|_| format!("{name}-data is not base64"))?;
    Ok(Some(Source::Data(data)))
}

fn authorization(user: &Value, folder: &Path) -> Option<(&'static str, Source)> {
    if let Some(file) = field(user, "tokenFile") {
        return Some(("Bearer", Source::File(folder.join(file))));
    }
    if let Some(token) = field(user, "token") {
        return Some(("Bearer", Source::Data(token.into())));
    }
    let pair = format!("{}:{}", field(user, "username")?, text(&user["password"]));
    Some(("Basic", Source::Data(STANDARD.encode(pair).into())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn unusable_fields_are_named() {
        let url = "https://hook.example/review";
        for (cluster, user, expected) in [
            (json!({"server": url}), json!({"token": "t"}), Ok(url)),
            (
                json!({}),
                json!({}),
                Err("cluster.server is not set for the current-context"),
            ),
            (
                json!({"server": url, "insecure-skip-tls-verify": true}),
                json!({}),
                Err("insecure-skip-tls-verify is not supported"),
            ),
            (
                json!({"server": url}),
                json!({"exec": {"command": "login"}}),
                Err("exec is not supported"),
            ),
            (
                json!({"server": url}),
                json!({"client-key": "key.pem"}),
                Err("client-certificate and client-key must be set together"),
            ),
            (
                json!({"server": url, "certificate-authority-data": "%"}),
                json!({}),
                Err("certificate-authority-data is not base64"),
            ),
        ] {
            let file = json!({
                "current-context": "hook",
                "contexts": [{"name": "hook", "context": {"cluster": "c", "user": "u"}}],
                "clusters": [{"name": "c", "cluster": cluster}],
                "users": [{"name": "u", "user": user}],
            });
            let found = parse(&file, Path::new("/etc")).map(|(url, _)| url);
            assert_eq!(found.as_deref().map_err(String::as_str), expected);
        }
    }

    #[test]
    fn the_file_is_read_as_yaml_and_never_quoted() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            (
                "clusters: [{cluster: {server: https://hook.example/?a}}]\n---\n",
                Ok("https://hook.example/?a"),
            ),
            (
                "token: *secret",
                Err("invalid YAML or a repeated key at line 1"),
            ),
        ] {
            std::fs::write(&file, text).unwrap();
            let found = read(file.path()).map(|(url, _)| url);
            assert_eq!(found.as_deref().map_err(String::as_str), expected);
        }
    }
}

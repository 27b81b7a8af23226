//! Registry credentials from a pod's `imagePullSecrets`, and which of them apply to an image. Pure; the matching rules are the kubelet's.

use std::collections::BTreeMap;

use agent_protocol::cri::AuthConfig;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use serde::Deserialize;

use crate::session::objects::Data;

/// The name under which `docker login` stores Docker Hub's credentials.
const DOCKER_HUB_LOGIN: &str = "index.docker.io";

/// Credentials with their locations, `host[:port][/path]`.
#[derive(Default)]
pub struct Keyring(Vec<(String, AuthConfig)>);

#[derive(Deserialize)]
struct DockerConfig {
    #[serde(default)]
    auths: BTreeMap<String, Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Entry {
    username: String,
    password: String,
    /// `username:password` in base64. It overrides the two fields.
    auth: String,
}

impl Keyring {
    /// Adds a Secret of type `kubernetes.io/dockerconfigjson` or `kubernetes.io/dockercfg`. An error never quotes the content.
    pub fn add(&mut self, secret: &Data) -> Result<(), String> {
        let entries: serde_json::Result<BTreeMap<String, Entry>> =
            match (secret.get(".dockerconfigjson"), secret.get(".dockercfg")) {
                (Some(json), _) => {
                    serde_json::from_slice(json).map(|config: DockerConfig| config.auths)
                }
                (None, Some(json)) => serde_json::from_slice(json),
                (None, None) => {
                    return Err("it has no key .dockerconfigjson or .dockercfg".to_owned());
                }
            };
        let entries = entries.map_err(|error| {
            format!(
                "invalid Docker configuration at line {} column {}",
                error.line(),
                error.column()
            )
        })?;
        self.extend(entries)
    }

    pub(super) fn extend(&mut self, entries: BTreeMap<String, Entry>) -> Result<(), String> {
        let mut outcome = Ok(());
        for (server, entry) in entries {
            match entry.credential() {
                Some(credential) => self.0.push((location(&server), credential)),
                None => {
                    outcome = Err("an auth field is not username:password in base64".to_owned())
                }
            }
        }
        outcome
    }

    /// The credentials to try for an image, the most specific first.
    pub fn lookup(&self, image: &str) -> Vec<AuthConfig> {
        let repository = repository(image);
        let mut found: Vec<_> = self
            .0
            .iter()
            .filter(|(pattern, _)| covers(pattern, &repository))
            .collect();
        if found.is_empty() && repository.starts_with("docker.io/") {
            found.extend(
                self.0
                    .iter()
                    .filter(|(location, _)| location == DOCKER_HUB_LOGIN),
            );
        }
        // In descending order a path comes before its prefixes, and a name before a wildcard.
        found.sort_by(|(a, _), (b, _)| b.cmp(a));
        found
            .into_iter()
            .map(|(_, credential)| credential.clone())
            .collect()
    }
}

impl Entry {
    fn credential(self) -> Option<AuthConfig> {
        let (username, password) = if self.auth.is_empty() {
            (self.username, self.password)
        } else {
            let encoded: String = self.auth.split_whitespace().collect();
            let decoded = STANDARD_NO_PAD.decode(encoded.trim_end_matches('=')).ok()?;
            let (username, password) = str::from_utf8(&decoded).ok()?.split_once(':')?;
            (username.to_owned(), password.to_owned())
        };
        Some(AuthConfig {
            username,
            password,
            ..AuthConfig::default()
        })
    }
}

/// A server's URL without its scheme and API version: `https://r.example/v2/team` is `r.example/team`.
pub(super) fn location(server: &str) -> String {
    let server = server.split_once("://").map_or(server, |(_, rest)| rest);
    let (host, path) = server.split_once('/').unwrap_or((server, ""));
    match path
        .strip_prefix("v1/")
        .or(path.strip_prefix("v2/"))
        .unwrap_or(path)
    {
        "" => host.to_owned(),
        path => format!("{host}/{path}"),
    }
}

/// An image's full name without tag and digest: `redis:7` is `docker.io/library/redis`.
pub(super) fn repository(image: &str) -> String {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let (host, path) = match name.split_once('/') {
        Some((DOCKER_HUB_LOGIN, path)) => ("docker.io", path),
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (host, path),
        _ => ("docker.io", name),
    };
    let path = path.split_once(':').map_or(path, |(path, _)| path);
    if host == "docker.io" && !path.contains('/') {
        format!("{host}/library/{path}")
    } else {
        format!("{host}/{path}")
    }
}

/// The ports are equal, the host names match label by label, and the pattern's path is a prefix of the repository's.
pub(super) fn covers(pattern: &str, repository: &str) -> bool {
    let (pattern_labels, pattern_port, prefix) = split(pattern);
    let (labels, port, path) = split(repository);
    pattern_port == port
        && pattern_labels.len() == labels.len()
        && pattern_labels
            .iter()
            .zip(labels)
            .all(|(pattern, label)| matches_label(pattern, label))
        && path.starts_with(prefix)
}

/// The labels of the host name, the port and the path.
fn split(location: &str) -> (Vec<&str>, &str, &str) {
    let (authority, path) = location.split_once('/').unwrap_or((location, ""));
    let (host, port) = authority.rsplit_once(':').unwrap_or((authority, ""));
    (host.split('.').collect(), port, path)
}

/// A pattern of Go's `filepath.Match`, in which `^` negates a class. Brackets around a colon are an IPv6 address, and no class.
fn matches_label(pattern: &str, label: &str) -> bool {
    if pattern.contains(':') {
        return pattern == label;
    }
    encoding::wildcard::matches(&pattern.replace("[^", "[!"), label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn secret(key: &str, content: Value) -> Data {
        Data::from([(key.to_owned(), content.to_string().into_bytes())])
    }

    fn users(keyring: &Keyring, image: &str) -> Vec<String> {
        keyring
            .lookup(image)
            .into_iter()
            .map(|found| found.username)
            .collect()
    }

    #[test]
    fn servers_match_images() {
        for (server, image, expected) in [
            ("r.example", "r.example/app:1", true),
            ("https://r.example/v2/", "r.example/app@sha256:00", true),
            ("http://r.example/v1/team", "r.example/team/app", true),
            ("r.example/team/", "r.example/teams/app", false),
            ("r.example/team", "r.example/other/app", false),
            ("r.example", "r.example:5000/app", false),
            ("r.example:5000", "r.example:5000/app:1", true),
            ("r.example", "r.example.org/app", false),
            ("r.example", "app", false),
            ("*.example", "r.example/app", true),
            ("*.example", "a.r.example/app", false),
            ("r.*", "r.example/app", true),
            ("eu-*-r*y.example", "eu-1-registry.example/app", true),
            ("eu-*-r*y.example", "eu-1-mirrory.example/app", false),
            ("eu-?.example", "eu-1.example/app", true),
            ("eu-[1-3].example", "eu-2.example/app", true),
            ("eu-[1-3].example", "eu-4.example/app", false),
            ("eu-[^1].example", "eu-1.example/app", false),
            ("eu-[^1].example", "eu-2.example/app", true),
            ("[fd00::1]:5000", "[fd00::1]:5000/app", true),
            ("[fd00::1]:5000", "f:5000/app", false),
            ("localhost", "localhost/app", true),
            ("https://index.docker.io/v1/", "redis:7", true),
            ("https://index.docker.io/v1/", "docker.io/team/app", true),
            ("https://index.docker.io/v1/", "r.example/app", false),
            ("docker.io/library", "redis", true),
            ("docker.io", "index.docker.io/team/app", true),
        ] {
            let mut keyring = Keyring::default();
            let config = json!({"auths": {server: {"username": "u", "password": "p"}}});
            keyring.add(&secret(".dockerconfigjson", config)).unwrap();
            assert_eq!(
                !keyring.lookup(image).is_empty(),
                expected,
                "{server} {image}"
            );
        }
    }

    #[test]
    fn specific_credentials_come_first_and_secrets_keep_their_order() {
        let mut keyring = Keyring::default();
        let first = json!({"auths": {"*.example": {"username": "any"}, "r.example": {"username": "first"}}});
        // "path:a:b", without padding.
        let second = json!({"r.example": {"username": "second"}, "r.example/app": {"username": "x", "auth": "cGF0aDphOmI"}});
        keyring.add(&secret(".dockerconfigjson", first)).unwrap();
        keyring.add(&secret(".dockercfg", second)).unwrap();
        assert_eq!(
            users(&keyring, "r.example/app"),
            ["path", "first", "second", "any"]
        );
        assert_eq!(keyring.lookup("r.example/app")[0].password, "a:b");
    }

    #[test]
    fn invalid_secrets_are_explained_without_their_content() {
        for (key, content, expected) in [
            (
                "config",
                json!({}),
                "it has no key .dockerconfigjson or .dockercfg",
            ),
            (
                ".dockercfg",
                json!({"r": "hunter2"}),
                "invalid Docker configuration at line 1 column 14",
            ),
            (
                ".dockercfg",
                json!({"r": {"auth": "hunter2"}}),
                "an auth field is not username:password in base64",
            ),
        ] {
            assert_eq!(
                Keyring::default().add(&secret(key, content)).unwrap_err(),
                expected
            );
        }
    }
}

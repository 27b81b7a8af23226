//! Reads and validates the kubelet's CredentialProviderConfig.

use std::fs;
use std::path::Path;
use std::time::Duration;

use encoding::duration::{Units, signed};
use serde::Deserialize;
use serde_json::Value;

const VERSIONS: [&str; 3] = ["v1", "v1beta1", "v1alpha1"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Config {
    api_version: String,
    kind: String,
    providers: Vec<Provider>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct Provider {
    pub name: String,
    pub api_version: String,
    pub match_images: Vec<String>,
    pub default_cache_duration: String,
    #[serde(default)]
    pub args: Vec<String>,
    #[serde(default)]
    pub env: Vec<Variable>,
    token_attributes: Option<Value>,
}

#[derive(Deserialize)]
pub(super) struct Variable {
    pub name: String,
    pub value: String,
}

pub(super) fn read(path: &Path) -> Result<Vec<Provider>, String> {
    let mut files = vec![path.to_owned()];
    if let Ok(entries) = fs::read_dir(path) {
        files = entries.flatten().map(|entry| entry.path()).collect();
        files.retain(|file| {
            file.extension()
                .is_some_and(|it| it == "json" || it == "yaml" || it == "yml")
        });
        files.sort();
    }
    let mut providers = Vec::new();
    for file in files {
        add(&file, &mut providers).map_err(|why| format!("{}: {why}", file.display()))?;
    }
    if providers.is_empty() {
        Err(format!(
            "{} configures no credential provider",
            path.display()
        ))
    } else {
        Ok(providers)
    }
}

fn add(file: &Path, providers: &mut Vec<Provider>) -> Result<(), String> {
    let bytes = fs::read(file).map_err(|error| error.to_string())?;
    let config: Config = encoding::yaml::file::read(&bytes).map_err(|error| error.to_string())?;
    let is_of = |version: &str, group: &str| {
        version
            .strip_prefix(group)
            .is_some_and(|it| VERSIONS.contains(&it))
    };
    if config.kind != "CredentialProviderConfig"
        || !is_of(&config.api_version, "kubelet.config.k8s.io/")
    {
        return Err("expected a CredentialProviderConfig of kubelet.config.k8s.io/v1".to_owned());
    }
    for provider in config.providers {
        let name = &provider.name;
        let faults = [
            (
                name.contains('/') || matches!(name.as_str(), "" | "." | ".."),
                "the name must be that of a file",
            ),
            (
                providers.iter().any(|other| other.name == *name),
                "it is configured twice",
            ),
            (
                !is_of(&provider.api_version, "credentialprovider.kubelet.k8s.io/"),
                "apiVersion must be credentialprovider.kubelet.k8s.io/v1",
            ),
            (provider.match_images.is_empty(), "matchImages is empty"),
            (
                duration(&provider.default_cache_duration).is_err(),
                "defaultCacheDuration must be a duration such as 10m",
            ),
            (
                provider.token_attributes.is_some(),
                "tokenAttributes is not supported; use the node's identity, or imagePullSecrets",
            ),
        ];
        if let Some((_, why)) = faults.iter().find(|(applies, _)| *applies) {
            return Err(format!("provider {name:?}: {why}"));
        }
        providers.push(provider);
    }
    Ok(())
}

pub(super) fn duration(text: &str) -> Result<Duration, String> {
    let nanos = signed(text, Units::Go)
        .ok()
        .and_then(|nanos| u64::try_from(nanos).ok());
    nanos
        .map(Duration::from_nanos)
        .ok_or_else(|| format!("invalid cache duration {text:?}"))
}

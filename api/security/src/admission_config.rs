//! Reads `--admission-control-config-file`, an AdmissionConfiguration. Of its plugins, only PodSecurity has settings here.

use crate::config::SecurityConfig;
use admission::plugins::{Chain, PodSecurityConfig};
use encoding::yaml;
use serde::Deserialize;
use serde_json::Value;
use std::path::{Path, PathBuf};

const API_VERSIONS: [&str; 2] = ["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"];
const KIND: &str = "AdmissionConfiguration";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Document {
    api_version: String,
    kind: String,
    plugins: Vec<Plugin>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Plugin {
    name: String,
    /// Relative to the file that names it. `configuration` wins over it.
    path: Option<PathBuf>,
    configuration: Value,
}

/// The built-in plugins. An error names the file and the field.
pub fn plugins(config: &SecurityConfig, toleration_s: i64) -> Result<Chain, String> {
    let pod_security = match &config.admission_control_file {
        Some(file) => pod_security(file).map_err(|error| {
            format!(
                "--admission-control-config-file {}: {error}",
                file.display()
            )
        })?,
        None => PodSecurityConfig::default(),
    };
    Ok(Chain::configured(toleration_s, pod_security))
}

fn pod_security(file: &Path) -> Result<PodSecurityConfig, String> {
    let document = Document::deserialize(&read(file)?).map_err(|error| error.to_string())?;
    if document.kind != KIND || !API_VERSIONS.contains(&document.api_version.as_str()) {
        let [api_version, _] = API_VERSIONS;
        return Err(format!("expected apiVersion {api_version} and kind {KIND}"));
    }
    let mut found = None;
    for (index, plugin) in document.plugins.into_iter().enumerate() {
        let settings = match plugin.path {
            _ if plugin.name != "PodSecurity" => Err(format!(
                "name: only PodSecurity can be configured, not {:?}",
                plugin.name
            )),
            _ if found.is_some() => Err("name: PodSecurity is listed twice".to_owned()),
            Some(path) if plugin.configuration.is_null() => {
                let path = file.parent().unwrap_or(file).join(path);
                let settings = read(&path).and_then(PodSecurityConfig::read);
                settings.map_err(|error| format!("path: {}: {error}", path.display()))
            }
            None if plugin.configuration.is_null() => Ok(PodSecurityConfig::default()),
            _ => PodSecurityConfig::read(plugin.configuration)
                .map_err(|error| format!("configuration: {error}")),
        };
        found = Some(settings.map_err(|error| format!("plugins[{index}].{error}"))?);
    }
    Ok(found.unwrap_or_default())
}

fn read(file: &Path) -> Result<Value, String> {
    let text = std::fs::read(file).map_err(|error| error.to_string())?;
    match yaml::parse(&text)? {
        (document, repeated) if repeated.is_empty() => Ok(document),
        (_, repeated) => Err(yaml::strict_error(&repeated)),
    }
}

//! Reads `--admission-control-config-file`, an AdmissionConfiguration. PodSecurity and the two webhook plugins have settings here.

use crate::config::SecurityConfig;
pub use crate::remote::{Credentials, WebhookUsers};
use admission::plugins::{Chain, PodSecurityConfig};
use encoding::yaml;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const API_VERSIONS: [&str; 2] = ["apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1"];
const KIND: &str = "AdmissionConfiguration";
const PLUGINS: [&str; 3] = [
    "PodSecurity",
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionWebhook",
];
const WEBHOOK_TYPES: [(&str, &str); 2] = [
    (
        "apiserver.config.k8s.io/v1",
        "WebhookAdmissionConfiguration",
    ),
    ("apiserver.config.k8s.io/v1alpha1", "WebhookAdmission"),
];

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

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct WebhookDocument {
    api_version: String,
    kind: String,
    kube_config_file: PathBuf,
}

#[derive(Default)]
pub struct Settings {
    pod_security: PodSecurityConfig,
    pub mutating_webhooks: WebhookUsers,
    pub validating_webhooks: WebhookUsers,
}

/// The built-in plugins.
pub fn plugins(config: &SecurityConfig, toleration_s: i64) -> Result<Chain, String> {
    Ok(Chain::configured(
        toleration_s,
        Settings::read(config)?.pod_security,
    ))
}

impl Settings {
    /// An error names the file and the field.
    pub fn read(config: &SecurityConfig) -> Result<Self, String> {
        let Some(file) = &config.admission_control_file else {
            return Ok(Self::default());
        };
        settings(file).map_err(|error| {
            format!(
                "--admission-control-config-file {}: {error}",
                file.display()
            )
        })
    }

    fn configure(&mut self, plugin: &str, value: Value) -> Result<(), String> {
        match plugin {
            "PodSecurity" => self.pod_security = PodSecurityConfig::read(value)?,
            "MutatingAdmissionWebhook" => self.mutating_webhooks = webhook_users(&value)?,
            _ => self.validating_webhooks = webhook_users(&value)?,
        }
        Ok(())
    }
}

fn webhook_users(value: &Value) -> Result<WebhookUsers, String> {
    let document = WebhookDocument::deserialize(value).map_err(|error| error.to_string())?;
    if !WEBHOOK_TYPES.contains(&(&document.api_version, &document.kind)) {
        let [(api_version, kind), _] = WEBHOOK_TYPES;
        return Err(format!("expected apiVersion {api_version} and kind {kind}"));
    }
    match &document.kube_config_file {
        path if path.as_os_str().is_empty() => Ok(WebhookUsers::default()),
        path if path.is_relative() => Err("kubeConfigFile: must be an absolute path".to_owned()),
        path => WebhookUsers::read(path)
            .map_err(|why| format!("kubeConfigFile: {}: {why}", path.display())),
    }
}

fn settings(file: &Path) -> Result<Settings, String> {
    let document = Document::deserialize(&read(file)?).map_err(|error| error.to_string())?;
    if document.kind != KIND || !API_VERSIONS.contains(&document.api_version.as_str()) {
        let [api_version, _] = API_VERSIONS;
        return Err(format!("expected apiVersion {api_version} and kind {KIND}"));
    }
    let (mut settings, mut seen) = (Settings::default(), BTreeSet::new());
    for (
        index,
        Plugin {
            name,
            path,
            configuration,
        },
    ) in document.plugins.into_iter().enumerate()
    {
        let result = match path {
            _ if !PLUGINS.contains(&name.as_str()) => Err(format!(
                "name: only {} can be configured, not {name:?}",
                PLUGINS.join(", ")
            )),
            _ if !seen.insert(name.clone()) => Err(format!("name: {name} is listed twice")),
            Some(path) if configuration.is_null() => {
                let path = file.parent().unwrap_or(file).join(path);
                let result = read(&path).and_then(|value| settings.configure(&name, value));
                result.map_err(|error| format!("path: {}: {error}", path.display()))
            }
            None if configuration.is_null() => Ok(()),
            _ => settings
                .configure(&name, configuration)
                .map_err(|error| format!("configuration: {error}")),
        };
        result.map_err(|error| format!("plugins[{index}].{error}"))?;
    }
    Ok(settings)
}

fn read(file: &Path) -> Result<Value, String> {
    let text = std::fs::read(file).map_err(|error| error.to_string())?;
    match yaml::parse(&text)? {
        (document, repeated) if repeated.is_empty() => Ok(document),
        (_, repeated) => Err(yaml::strict_error(&repeated)),
    }
}

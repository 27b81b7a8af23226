//! Reads `--admission-control-config-file`, an AdmissionConfiguration. PodSecurity and the two webhook plugins have settings here.

pub use crate::remote::{Credentials, WebhookUsers};
use admission::plugins::PodSecurityConfig;
use serde::Deserialize;
use serde_json::Value;
use settings::Settings;
use settings::table::ADMISSION_CONFIG;
use std::collections::BTreeSet;
use std::path::PathBuf;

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
    /// Only a flag's file may have it: `documents` replaces it by the contents.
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

/// The configuration, before any file that it names is read.
#[derive(Default)]
pub(crate) struct Configuration {
    pub pod_security: PodSecurityConfig,
    mutating_webhooks: Option<Kubeconfig>,
    validating_webhooks: Option<Kubeconfig>,
}

struct Kubeconfig {
    /// Of its plugin.
    index: usize,
    path: PathBuf,
}

#[derive(Default)]
pub struct WebhookCredentials {
    pub mutating_webhooks: WebhookUsers,
    pub validating_webhooks: WebhookUsers,
}

impl Configuration {
    /// An error names the flag and the field.
    pub fn of(settings: &Settings) -> Result<Self, String> {
        let document = settings.get(&ADMISSION_CONFIG);
        let parsed = document.map_or_else(|| Ok(Self::default()), Self::parse);
        parsed.map_err(|why| format!("--{}: {why}", ADMISSION_CONFIG.flag))
    }

    pub fn read_credentials(&self) -> Result<WebhookCredentials, String> {
        let read = |kubeconfig: &Option<Kubeconfig>| {
            let Some(Kubeconfig { index, path }) = kubeconfig else {
                return Ok(WebhookUsers::default());
            };
            WebhookUsers::read(path).map_err(|why| {
                let (flag, path) = (ADMISSION_CONFIG.flag, path.display());
                format!("--{flag}: plugins[{index}].configuration: kubeConfigFile: {path}: {why}")
            })
        };
        Ok(WebhookCredentials {
            mutating_webhooks: read(&self.mutating_webhooks)?,
            validating_webhooks: read(&self.validating_webhooks)?,
        })
    }

    fn parse(document: &Value) -> Result<Self, String> {
        let document = Document::deserialize(document).map_err(|error| error.to_string())?;
        if document.kind != KIND || !API_VERSIONS.contains(&document.api_version.as_str()) {
            let [api_version, _] = API_VERSIONS;
            return Err(format!("expected apiVersion {api_version} and kind {KIND}"));
        }

        let (mut parsed, mut seen) = (Self::default(), BTreeSet::new());
        for (index, plugin) in document.plugins.into_iter().enumerate() {
            let added = if seen.insert(plugin.name.clone()) {
                parsed.add(index, plugin)
            } else {
                Err(format!("name: {} is listed twice", plugin.name))
            };
            added.map_err(|error| format!("plugins[{index}].{error}"))?;
        }
        Ok(parsed)
    }

    fn add(&mut self, index: usize, plugin: Plugin) -> Result<(), String> {
        let (name, value) = (plugin.name.as_str(), plugin.configuration);
        if !PLUGINS.contains(&name) {
            let plugins = PLUGINS.join(", ");
            return Err(format!(
                "name: only {plugins} can be configured, not {name:?}"
            ));
        }
        if plugin.path.is_some() {
            return Err("path: put the file's contents under 'configuration'".to_owned());
        }
        if value.is_null() {
            return Ok(());
        }

        let invalid = |why: String| format!("configuration: {why}");
        match name {
            "PodSecurity" => self.pod_security = PodSecurityConfig::read(value).map_err(invalid)?,
            "MutatingAdmissionWebhook" => {
                self.mutating_webhooks = kubeconfig(index, &value).map_err(invalid)?;
            }
            _ => self.validating_webhooks = kubeconfig(index, &value).map_err(invalid)?,
        }
        Ok(())
    }
}

fn kubeconfig(index: usize, value: &Value) -> Result<Option<Kubeconfig>, String> {
    let document = WebhookDocument::deserialize(value).map_err(|error| error.to_string())?;
    if !WEBHOOK_TYPES.contains(&(&document.api_version, &document.kind)) {
        let [(api_version, kind), _] = WEBHOOK_TYPES;
        return Err(format!("expected apiVersion {api_version} and kind {kind}"));
    }
    match document.kube_config_file {
        path if path.as_os_str().is_empty() => Ok(None),
        path if path.is_relative() => Err("kubeConfigFile: must be an absolute path".to_owned()),
        path => Ok(Some(Kubeconfig { index, path })),
    }
}

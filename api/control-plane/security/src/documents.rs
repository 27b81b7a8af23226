//! Reads the configuration files that flags name into the form that ClusterSettings stores, and checks settings without applying them.

use crate::admission_config::Configuration;
use crate::authentication_config::File;
use crate::{audit, authentication, authorization};
use encoding::yaml;
use serde_json::{Value, json};
use settings::table::{ADMISSION_CONFIG, AUTHENTICATION_CONFIG};
use settings::{Section, Setting, Settings};
use std::path::Path;

/// The contents of the setting's file, with those of the configuration files that it names. Credentials stay behind their paths.
pub fn read(setting: &Setting, path: &Path) -> Result<Value, String> {
    if *setting == AUTHENTICATION_CONFIG {
        return read_authentication(path);
    }

    let mut document = read_strictly(path)?;
    if *setting == ADMISSION_CONFIG {
        inline_plugins(&mut document, path.parent().unwrap_or(path))?;
    }
    Ok(document)
}

/// Fails if this server could not apply the section. It opens no audit backend and calls no issuer.
pub fn check(settings: &Settings, section: Section) -> Result<(), String> {
    match section {
        Section::Authentication | Section::ServiceAccounts => authentication::check(settings),
        Section::Authorization => authorization::chain(settings).map(drop),
        Section::Admission => Configuration::of(settings)?.read_credentials().map(drop),
        Section::Audit => audit::policy(settings).map(drop),
        Section::Address | Section::Archive | Section::Outbound | Section::Controllers => Ok(()),
    }
}

fn read_strictly(path: &Path) -> Result<Value, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string())?;
    match yaml::parse(&text)? {
        (document, repeated) if repeated.is_empty() => Ok(document),
        (_, repeated) => Err(yaml::strict_error(&repeated)),
    }
}

/// A plugin's `path` is relative to `folder`, and its `configuration` wins over it.
fn inline_plugins(document: &mut Value, folder: &Path) -> Result<(), String> {
    let plugins = document.get_mut("plugins").and_then(Value::as_array_mut);
    for (index, plugin) in plugins.into_iter().flatten().enumerate() {
        let Some(path) = plugin["path"].as_str().map(|path| folder.join(path)) else {
            continue;
        };
        plugin["path"].take();
        if plugin["configuration"].is_null() {
            plugin["configuration"] = read_strictly(&path)
                .map_err(|why| format!("plugins[{index}].path: {}: {why}", path.display()))?;
        }
    }
    Ok(())
}

/// In this file a string field takes any scalar as it is written, such as the audience `0123`.
fn read_authentication(path: &Path) -> Result<Value, String> {
    let text = std::fs::read(path).map_err(|error| error.to_string())?;
    let typed: File = yaml::file::read(&text).map_err(|error| error.to_string())?;
    let mut document = yaml::file::value(&text).map_err(|error| error.to_string())?;
    take_scalars(&mut document, &json!(typed));
    Ok(document)
}

/// `typed` has the same shape, and also the fields that the file leaves out.
fn take_scalars(document: &mut Value, typed: &Value) {
    match document {
        Value::Null => {}
        Value::Object(fields) => {
            for (name, value) in fields {
                take_scalars(value, &typed[name]);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter_mut().enumerate() {
                take_scalars(item, &typed[index]);
            }
        }
        scalar => scalar.clone_from(typed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_keeps_its_meaning_and_needs_no_other_configuration_file() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file.yaml");
        std::fs::write(folder.path().join("other.yaml"), "kind: Other").unwrap();
        for (setting, text, expected) in [
            (
                &AUTHENTICATION_CONFIG,
                "jwt: [{issuer: {audiences: [0123]}, claimValidationRules: [{requiredValue: true}]}]\nanonymous: {enabled: true}",
                json!({"jwt": [{"issuer": {"audiences": ["0123"]}, "claimValidationRules": [{"requiredValue": "true"}]}], "anonymous": {"enabled": true}}),
            ),
            (
                &ADMISSION_CONFIG,
                "plugins: [{path: other.yaml}, {path: missing.yaml, configuration: {kind: Own}}]",
                json!({"plugins": [{"configuration": {"kind": "Other"}}, {"configuration": {"kind": "Own"}}]}),
            ),
        ] {
            std::fs::write(&path, text).unwrap();
            let document = read(setting, &path).unwrap();
            assert_eq!(setting.kind.normalize(&document), Ok(expected));
        }
    }
}

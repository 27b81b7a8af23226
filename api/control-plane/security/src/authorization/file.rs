//! Reads an AuthorizationConfiguration (`apiserver.config.k8s.io`). An error names the field.

use super::{AUTHORIZED_TTL, TIMEOUT, UNAUTHORIZED_TTL, built_in, webhook};
use apiserver::authorizers::webhook::Settings;
use apiserver::authorizers::{Authorizer, Chain};
use apiserver::request::duration;
use cel::authorization::Condition;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;
use types::names;

/// As in Kubernetes.
const MAX_CONDITIONS: usize = 64;
const API_VERSIONS: [&str; 3] = [
    "apiserver.config.k8s.io/v1",
    "apiserver.config.k8s.io/v1beta1",
    "apiserver.config.k8s.io/v1alpha1",
];

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct File {
    api_version: String,
    kind: String,
    authorizers: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Entry {
    r#type: String,
    name: String,
    webhook: Option<WebhookEntry>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct WebhookEntry {
    timeout: String,
    #[serde(rename = "authorizedTTL")]
    authorized_ttl: String,
    #[serde(rename = "unauthorizedTTL")]
    unauthorized_ttl: String,
    cache_authorized_requests: Option<bool>,
    cache_unauthorized_requests: Option<bool>,
    subject_access_review_version: String,
    match_condition_subject_access_review_version: String,
    failure_policy: String,
    connection_info: Connection,
    match_conditions: Vec<MatchCondition>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Connection {
    r#type: String,
    kube_config_file: PathBuf,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MatchCondition {
    expression: String,
}

pub(super) fn parse(value: &serde_json::Value) -> Result<Chain, String> {
    let file = File::deserialize(value).map_err(|error| error.to_string())?;
    one_of("apiVersion", &file.api_version, &API_VERSIONS)?;
    one_of("kind", &file.kind, &["AuthorizationConfiguration"])?;
    if file.authorizers.is_empty() {
        return Err("authorizers: at least one authorizer is required".into());
    }
    let (mut names, mut types) = (BTreeSet::new(), BTreeSet::new());
    let chain = file.authorizers.iter().enumerate().map(|(index, entry)| {
        let built = if !names.insert(&entry.name) {
            Err(format!("name: {:?} is used twice", entry.name))
        } else if entry.r#type != "Webhook" && !types.insert(&entry.r#type) {
            Err(format!("type: {:?} is used twice", entry.r#type))
        } else {
            entry.build()
        };
        built.map_err(|why| format!("authorizers[{index}].{why}"))
    });
    chain.collect::<Result<_, _>>().map(Chain)
}

impl Entry {
    fn build(&self) -> Result<Authorizer, String> {
        if let Some(why) = names::subdomain(&self.name).first() {
            return Err(format!("name: {why}"));
        }
        match (self.r#type.as_str(), &self.webhook) {
            ("Webhook", Some(entry)) => entry
                .build(&self.name)
                .map_err(|why| format!("webhook.{why}")),
            ("Webhook", None) => Err("webhook: required when the type is Webhook".into()),
            (_, Some(_)) => Err("webhook: allowed only when the type is Webhook".into()),
            (name, None) => built_in(name).map_err(|why| format!("type: {why}")),
        }
    }
}

impl WebhookEntry {
    fn build(&self, name: &str) -> Result<Authorizer, String> {
        let timeout =
            duration(&self.timeout).filter(|timeout| !timeout.is_zero() && *timeout <= TIMEOUT);
        let version = &self.subject_access_review_version;
        one_of("subjectAccessReviewVersion", version, &["v1", "v1beta1"])?;
        one_of(
            "failurePolicy",
            &self.failure_policy,
            &["Deny", "NoOpinion"],
        )?;
        let (allowed, refused) = (
            self.cache_authorized_requests,
            self.cache_unauthorized_requests,
        );
        let settings = Settings {
            name: name.to_owned(),
            version: version.clone(),
            timeout: timeout.ok_or("timeout: must be a duration above 0s and at most 30s")?,
            authorized_ttl: ttl(
                "authorizedTTL",
                &self.authorized_ttl,
                allowed,
                AUTHORIZED_TTL,
            )?,
            unauthorized_ttl: ttl(
                "unauthorizedTTL",
                &self.unauthorized_ttl,
                refused,
                UNAUTHORIZED_TTL,
            )?,
            denies_on_failure: self.failure_policy == "Deny",
            conditions: self.conditions()?,
        };
        let Connection {
            r#type,
            kube_config_file,
        } = &self.connection_info;
        one_of("connectionInfo.type", r#type, &["KubeConfigFile"])?;
        let built = if kube_config_file.is_absolute() {
            webhook(settings, kube_config_file)
        } else {
            Err("must be an absolute path".into())
        };
        built.map_err(|why| format!("connectionInfo.kubeConfigFile: {why}"))
    }

    fn conditions(&self) -> Result<Vec<Condition>, String> {
        let version = &self.match_condition_subject_access_review_version;
        if !version.is_empty() || !self.match_conditions.is_empty() {
            one_of("matchConditionSubjectAccessReviewVersion", version, &["v1"])?;
        }
        if self.match_conditions.len() > MAX_CONDITIONS {
            return Err(format!(
                "matchConditions: at most {MAX_CONDITIONS} are allowed"
            ));
        }
        let conditions = self
            .match_conditions
            .iter()
            .enumerate()
            .map(|(index, condition)| {
                Condition::compile(&condition.expression)
                    .map_err(|why| format!("matchConditions[{index}].expression: {why}"))
            });
        conditions.collect()
    }
}

/// In the file, zero stands for the default, and a separate field turns the cache off.
fn ttl(
    field: &str,
    text: &str,
    is_cached: Option<bool>,
    default: Duration,
) -> Result<Duration, String> {
    let ttl = if text.is_empty() {
        Some(default)
    } else {
        duration(text)
    };
    match ttl.ok_or_else(|| format!("{field}: {text:?} is not a duration such as 30s"))? {
        _ if is_cached == Some(false) => Ok(Duration::ZERO),
        Duration::ZERO => Ok(default),
        ttl => Ok(ttl),
    }
}

fn one_of(field: &str, value: &str, supported: &[&str]) -> Result<(), String> {
    if supported.contains(&value) {
        Ok(())
    } else {
        Err(format!(
            "{field}: {value:?} is not supported; use {}",
            supported.join(" or ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_file_is_refused_with_the_name_of_the_field() {
        let valid = "{apiVersion: apiserver.config.k8s.io/v1, kind: AuthorizationConfiguration, authorizers: [{type: RBAC, name: a}, \
            {type: Webhook, name: b, webhook: {timeout: 3s, authorizedTTL: 1m, subjectAccessReviewVersion: v1, failurePolicy: Deny, \
            matchConditionSubjectAccessReviewVersion: v1, matchConditions: [{expression: 'true'}], \
            connectionInfo: {type: KubeConfigFile, kubeConfigFile: relative}}}]}";
        for (from, to, expected) in [
            (
                "",
                "",
                "authorizers[1].webhook.connectionInfo.kubeConfigFile: must be",
            ),
            ("type: RBAC", "type: ABAC", "authorizers[0].type"),
            ("name: b", "name: a", "authorizers[1].name"),
            ("3s", "31s", "authorizers[1].webhook.timeout"),
            ("1m", "soon", "authorizers[1].webhook.authorizedTTL"),
            ("Deny", "Allow", "authorizers[1].webhook.failurePolicy"),
            (
                "'true'",
                "request.user",
                "authorizers[1].webhook.matchConditions[0]",
            ),
            ("timeout", "timeOut", "unknown field `timeOut`"),
            ("kind: A", "kind: B", "kind"),
        ] {
            let (document, _) =
                encoding::yaml::parse(valid.replacen(from, to, 1).as_bytes()).unwrap();
            let error = parse(&document).err().unwrap();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}

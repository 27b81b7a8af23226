//! Admission webhooks as their configurations describe them, the AdmissionReview protocol, and their metrics. Nothing here does I/O.

mod metrics;
mod protocol;

pub(super) use metrics::Outcome;
pub use metrics::WebhookMetrics;
pub(super) use protocol::Response;

use admission::dynamic::{Matcher, Operation};
use eventstore::{Object, View};
use kinds::kind::{ClientConfig, Kind, WebhookAddress};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use types::json::{items, text};

pub(super) const MUTATING: &str = "admissionregistration.k8s.io/mutatingwebhookconfigurations";
pub(super) const VALIDATING: &str = "admissionregistration.k8s.io/validatingwebhookconfigurations";
const DEFAULT_TIMEOUT_S: u64 = 10;

pub(super) struct Webhook {
    pub name: String,
    pub configuration: String,
    /// Of its configuration.
    pub revision: u64,
    pub is_mutating: bool,
    pub matcher: Matcher,
    pub client: ClientConfig,
    pub timeout: Duration,
    /// `failurePolicy: Ignore`
    pub ignores_failure: bool,
    /// `reinvocationPolicy: IfNeeded`
    pub reinvokes: bool,
    pub supports_dry_run: bool,
    /// The first of `admissionReviewVersions` that this server knows.
    review_version: Option<&'static str>,
}

/// In the order of their calls: by the configuration's name, and then as it lists them.
#[derive(Default)]
pub(super) struct WebhookSet {
    pub mutating: Vec<Arc<Webhook>>,
    pub validating: Vec<Arc<Webhook>>,
}

impl WebhookSet {
    /// Compiles only the configurations that differ from those of `previous`.
    pub fn fold(view: &View, previous: &Self) -> Self {
        let compile = |resource: &str, known: &[Arc<Webhook>]| {
            let mut webhooks = Vec::new();
            for stored in view.list(resource, None) {
                let count = webhooks.len();
                let kept = known.iter().filter(|one| one.revision == stored.revision());
                webhooks.extend(kept.cloned());
                if webhooks.len() == count {
                    let configuration = stored.to_value();
                    let listed = items(&configuration["webhooks"]).iter();
                    webhooks.extend(listed.map(|one| Arc::new(Webhook::read(stored, one))));
                }
            }
            webhooks
        };
        Self {
            mutating: compile(MUTATING, &previous.mutating),
            validating: compile(VALIDATING, &previous.validating),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.mutating.is_empty() && self.validating.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Webhook>> {
        self.mutating.iter().chain(&self.validating)
    }
}

/// Whether the rules of any of these webhooks name such a request.
pub(super) fn any_names(
    webhooks: &[Arc<Webhook>],
    (kind, subresource, operation): (&Kind, &str, Operation),
) -> bool {
    let mut matchers = webhooks.iter().map(|webhook| &webhook.matcher);
    matchers.any(|matcher| matcher.names(kind, subresource, operation))
}

impl Webhook {
    fn read(configuration: &Object, webhook: &Value) -> Self {
        let mut versions = items(&webhook["admissionReviewVersions"]).iter();
        let timeout_s = webhook["timeoutSeconds"].as_u64();
        Self {
            name: text(&webhook["name"]).to_owned(),
            configuration: configuration.key.name.to_string(),
            revision: configuration.revision(),
            is_mutating: configuration.key.resource == MUTATING,
            matcher: Matcher::of_webhook(webhook),
            client: ClientConfig::read(&webhook["clientConfig"]),
            timeout: Duration::from_secs(timeout_s.unwrap_or(DEFAULT_TIMEOUT_S)),
            ignores_failure: webhook["failurePolicy"] == "Ignore",
            reinvokes: webhook["reinvocationPolicy"] == "IfNeeded",
            supports_dry_run: matches!(text(&webhook["sideEffects"]), "None" | "NoneOnDryRun"),
            review_version: versions.find_map(|version| match text(version) {
                "v1" => Some(protocol::V1),
                "v1beta1" => Some(protocol::V1BETA1),
                _ => None,
            }),
        }
    }

    /// For error messages.
    pub fn url(&self) -> String {
        match &self.client.address {
            WebhookAddress::Url(url) => url.clone(),
            WebhookAddress::Service {
                namespace,
                name,
                port,
                path,
            } => format!("https://{name}.{namespace}.svc:{port}{path}"),
        }
    }
}

//! Conversion webhooks, as seen by code that cannot wait.
//!
//! Patches, field ownership and the write path are pure, and convert in the middle of their work. They look each conversion up in their
//! request's [`Conversions`]. One that is not there is noted and fails; the API server then calls the webhook and runs the step again.

use super::handle::Kind;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::Digest;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use types::error::StatusError;
use types::json::{entries, items, text};

/// A definition's `spec.conversion.webhook`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConversionWebhook {
    pub client: ClientConfig,
    /// The version of ConversionReview to send: `v1` or `v1beta1`.
    pub review_version: String,
}

/// How a webhook is reached. Admission webhooks have the same field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    pub address: WebhookAddress,
    /// PEM. Empty: the host's trust roots.
    pub ca_bundle: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WebhookAddress {
    Url(String),
    Service {
        namespace: String,
        name: String,
        port: u16,
        path: String,
    },
}

impl ConversionWebhook {
    /// Reads a valid `spec.conversion`. None for the strategy `None`.
    pub fn read(conversion: &Value) -> Option<Self> {
        let webhook = (conversion["strategy"] == "Webhook").then(|| &conversion["webhook"])?;
        let mut versions = items(&webhook["conversionReviewVersions"]).iter().map(text);
        let known = versions.find(|version| matches!(*version, "v1" | "v1beta1"));
        Some(Self {
            client: ClientConfig::read(&webhook["clientConfig"]),
            review_version: known.unwrap_or("v1").to_owned(),
        })
    }
}

impl ClientConfig {
    /// Reads a valid `clientConfig`.
    pub fn read(config: &Value) -> Self {
        let service = &config["service"];
        let port = service["port"]
            .as_u64()
            .and_then(|port| port.try_into().ok());
        let address = match config["url"].as_str() {
            Some(url) => WebhookAddress::Url(url.to_owned()),
            None => WebhookAddress::Service {
                namespace: text(&service["namespace"]).to_owned(),
                name: text(&service["name"]).to_owned(),
                port: port.unwrap_or(443),
                path: text(&service["path"]).to_owned(),
            },
        };
        let bundle = text(&config["caBundle"]);
        Self {
            address,
            // A bundle that is not base64 stays as it is, and fails the call. As an empty one it would select the host's roots.
            ca_bundle: STANDARD.decode(bundle).unwrap_or_else(|_| bundle.into()),
        }
    }
}

pub type WebhookCall<'a> = Pin<Box<dyn Future<Output = Result<Value, String>> + Send + 'a>>;

/// One request's way to webhooks.
pub trait WebhookCaller: Send + Sync {
    /// Posts a review, and returns the answer's body.
    fn call<'a>(&'a self, config: &'a ClientConfig, review: &'a Value) -> WebhookCall<'a>;

    fn new_uid(&self) -> String;
}

/// The webhook conversions of one request.
pub struct Conversions {
    pub caller: Box<dyn WebhookCaller>,
    /// If the webhook fails, a read returns the objects in their stored version.
    pub is_optional: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    answers: BTreeMap<[u8; 32], Result<Value, StatusError>>,
    questions: Vec<Question>,
}

/// A conversion that a step needed and did not find.
pub struct Question {
    id: [u8; 32],
    /// The wanted version: `v2`.
    pub version: String,
    pub object: Value,
}

impl Conversions {
    pub fn new(caller: Box<dyn WebhookCaller>, is_optional: bool) -> Arc<Self> {
        Arc::new(Self {
            caller,
            is_optional,
            state: Mutex::default(),
        })
    }

    pub fn has_questions(&self) -> bool {
        !self.state().questions.is_empty()
    }

    pub fn take_questions(&self) -> Vec<Question> {
        std::mem::take(&mut self.state().questions)
    }

    pub fn answer(&self, question: &Question, answer: Result<Value, StatusError>) {
        self.state().answers.insert(question.id, answer);
    }

    /// The webhook's answer for this object. Its metadata may be that of an earlier stage of the write.
    pub(super) fn look_up(&self, object: &Value, target: &Kind) -> Result<Value, StatusError> {
        let id = identify(object, target);
        let mut state = self.state();
        if let Some(answer) = state.answers.get(&id) {
            return answer.clone();
        }
        if state.questions.iter().all(|question| question.id != id) {
            state.questions.push(Question {
                id,
                version: target.version().to_owned(),
                object: object.clone(),
            });
        }
        Err(Self::unanswered())
    }

    /// The error of a step that must run again.
    pub fn unanswered() -> StatusError {
        StatusError::internal("the conversion webhook has not been called yet")
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Leaves out the metadata that a webhook cannot change, because its times and versions differ from one attempt to the next.
fn identify(object: &Value, target: &Kind) -> [u8; 32] {
    let metadata = &object["metadata"];
    let pairs = |value| Vec::from_iter(entries(value).filter(|(key, _)| *key != "metadata"));
    let identity = json!([
        target.version(),
        metadata["namespace"],
        metadata["name"],
        Vec::from_iter(entries(&metadata["labels"])),
        Vec::from_iter(entries(&metadata["annotations"])),
        pairs(object),
    ]);
    Digest::of(&[identity.to_string().as_bytes()]).0
}

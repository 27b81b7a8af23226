//! Webhooks that a test controls. They are configured through the API, and reached without sockets.

use super::Server;
use apiserver::registry::WebhookClient;
use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kinds::kind::{ClientConfig, WebhookAddress};
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;

pub(crate) const MUTATING: &str =
    "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
pub(crate) const VALIDATING: &str =
    "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";

/// From a review's `request` to its `response` without the uid. Null stands for a connection that is refused.
pub(crate) type Answer = fn(&Value) -> Value;

/// Those of all tests. A mock's URL ends with its position.
static MOCKS: Mutex<Vec<Arc<Mock>>> = Mutex::new(Vec::new());

pub(crate) struct Mock {
    pub url: String,
    answer: Answer,
    /// How many calls it answers. Later ones wait.
    answers: watch::Sender<usize>,
    reviews: watch::Sender<Vec<Value>>,
}

impl Mock {
    /// `server` can reach every mock afterwards.
    pub fn start(server: &Server, answer: Answer) -> Arc<Self> {
        connect(server);
        let mut mocks = MOCKS.lock().unwrap();
        let mock = Arc::new(Self {
            url: format!("https://mock.test/{}", mocks.len()),
            answer,
            answers: watch::Sender::new(usize::MAX),
            reviews: watch::Sender::new(Vec::new()),
        });
        mocks.push(mock.clone());
        mock
    }

    /// Creates the configuration `name` in `collection`, with the one webhook `NAME.example.com` that has these `fields`.
    pub async fn install(
        server: &Server,
        collection: &str,
        name: &str,
        fields: Value,
        answer: Answer,
    ) -> Arc<Self> {
        let mock = Self::start(server, answer);
        let mut webhook = json!({
            "name": format!("{name}.example.com"), "clientConfig": {"url": mock.url}, "sideEffects": "None",
            "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
        });
        for (field, value) in fields.as_object().unwrap() {
            webhook[field] = value.clone();
        }
        let configuration = json!({"metadata": {"name": name}, "webhooks": [webhook]});
        let (code, created) = server.json("POST", collection, configuration).await;
        assert_eq!(code, 201, "{created}");
        mock
    }

    /// Answers only the first `calls` calls, until this is called again.
    pub fn answer_up_to(&self, calls: usize) {
        self.answers.send_replace(calls);
    }

    pub fn release(&self) {
        self.answer_up_to(usize::MAX);
    }

    pub fn reviews(&self) -> Vec<Value> {
        self.reviews.borrow().clone()
    }

    pub fn requests(&self) -> Vec<Value> {
        Vec::from_iter(
            self.reviews
                .borrow()
                .iter()
                .map(|review| review["request"].clone()),
        )
    }

    pub fn calls(&self) -> usize {
        self.reviews.borrow().len()
    }

    pub async fn called(&self, times: usize) {
        let mut reviews = self.reviews.subscribe();
        let reached = reviews.wait_for(|reviews| reviews.len() >= times);
        let reached = tokio::time::timeout(Duration::from_secs(20), reached).await;
        assert!(reached.is_ok(), "fewer than {times} calls");
    }
}

pub(crate) fn connect(server: &Server) {
    server.api.registry().set_webhook_client(Arc::new(Client));
}

/// The field `rules`, for these operations and resources of every group. Both are separated by spaces.
pub(crate) fn on(operations: &str, resources: &str) -> Value {
    let [operations, resources] =
        [operations, resources].map(|words| Vec::from_iter(words.split(' ')));
    json!({"rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": operations, "resources": resources}]})
}

/// The same with one more field.
pub(crate) fn with(mut fields: Value, field: &str, value: Value) -> Value {
    fields[field] = value;
    fields
}

/// The same with a match condition.
pub(crate) fn when(fields: Value, expression: &str) -> Value {
    with(
        fields,
        "matchConditions",
        json!([{"name": "test", "expression": expression}]),
    )
}

pub(crate) fn allow(_: &Value) -> Value {
    json!({"allowed": true})
}

pub(crate) fn deny(_: &Value) -> Value {
    json!({"allowed": false, "status": {"code": 403, "message": "denied by the mock"}})
}

pub(crate) fn unreachable(_: &Value) -> Value {
    Value::Null
}

/// An answer with a patch that adds one value.
pub(crate) fn add(path: &str, value: Value) -> Value {
    let patch = json!([{"op": "add", "path": path, "value": value}]).to_string();
    json!({"allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(patch)})
}

struct Client;

#[async_trait]
impl WebhookClient for Client {
    async fn post(&self, config: &ClientConfig, body: Bytes, _: usize) -> Result<Bytes, String> {
        let WebhookAddress::Url(url) = &config.address else {
            return Err("a mock has a URL".to_owned());
        };
        let position: usize = url.rsplit('/').next().unwrap().parse().unwrap();
        let mock = MOCKS.lock().unwrap()[position].clone();
        let (review, mut earlier) = (serde_json::from_slice::<Value>(&body).unwrap(), 0);
        mock.reviews.send_modify(|reviews| {
            earlier = reviews.len();
            reviews.push(review.clone());
        });
        let mut answers = mock.answers.subscribe();
        answers
            .wait_for(|answers| *answers > earlier)
            .await
            .unwrap();
        let mut response = (mock.answer)(&review["request"]);
        if response.is_null() {
            return Err("connection refused".to_owned());
        }
        response["uid"] = review["request"]["uid"].clone();
        let answer = json!({"kind": review["kind"], "apiVersion": review["apiVersion"], "response": response});
        Ok(answer.to_string().into())
    }
}

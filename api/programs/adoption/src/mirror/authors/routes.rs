//! The routes that the source's API servers call: the audit webhook, and the admission webhook, which always allows.

use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::request::limits::{SOURCE_ADMISSION_PATH, SOURCE_AUDIT_PATH};
use apiserver::response::Reply;
use futures::future::BoxFuture;
use protocol::{AdmissionReview, AuditReceipt};
use security::delegated::ANONYMOUS;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use types::error::StatusError;

use super::Authors;
use super::admission::Review;
use super::forms::{self, MAX_WEIGHT};

/// Anyone may send a review, and its parsed form is many times as large. So they are parsed one at a time.
static PARSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub struct AuthorRoutes(pub Authors);

impl Routes for AuthorRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[SOURCE_AUDIT_PATH, SOURCE_ADMISSION_PATH]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async {
            if call.info.path != SOURCE_ADMISSION_PATH {
                return seams::blocking(|| self.audit(call));
            }
            let _turn = PARSING.lock().await;
            seams::blocking(|| self.admit(call))
        })
    }

    fn note_refusal(&self, path: &str) {
        let mut records = self.0.lock();
        match path {
            SOURCE_ADMISSION_PATH => records.admission.counts.refused += 1,
            _ => records.audit.counts.refused += 1,
        }
    }
}

/// Its items are decoded one at a time.
#[derive(Deserialize)]
struct EventList<'a> {
    #[serde(borrow)]
    items: Option<&'a RawValue>,
}

impl AuthorRoutes {
    fn audit(&self, call: &RequestContext) -> Result<Reply, StatusError> {
        let batch: EventList = serde_json::from_slice(&call.body).map_err(|error| {
            self.0.lock().audit.counts.unreadable += 1;
            StatusError::bad_request(format!("expected an audit.k8s.io/v1 EventList: {error}"))
        })?;
        let mut writes = 0;
        let items = batch.items.map_or("[]", RawValue::get);
        forms::read(items.as_bytes(), &mut |event| {
            writes += usize::from(self.0.add(event))
        });
        Ok(Reply::json(200, &AuditReceipt { writes }))
    }

    fn admit(&self, call: &RequestContext) -> Result<Reply, StatusError> {
        if encoding::weight::of_json(&call.body) > MAX_WEIGHT {
            self.note_refusal(SOURCE_ADMISSION_PATH);
            return Err(StatusError::request_entity_too_large(MAX_WEIGHT));
        }
        let body =
            eventstore::json::parse(&call.body, eventstore::json::MAX_DEPTH).unwrap_or_default();
        let Some(uid) = body["request"]["uid"].as_str() else {
            self.0.lock().admission.counts.unreadable += 1;
            return Err(StatusError::bad_request(
                "expected an admission.k8s.io/v1 AdmissionReview",
            ));
        };
        let review = Review::parse(&body["request"], call.user.name != ANONYMOUS);
        self.0.lock().admission.add(review);
        Ok(Reply::json(
            200,
            &AdmissionReview {
                api_version: "admission.k8s.io/v1".to_owned(),
                kind: "AdmissionReview".to_owned(),
                request: Value::Null,
                response: json!({"uid": uid, "allowed": true}),
            },
        ))
    }
}

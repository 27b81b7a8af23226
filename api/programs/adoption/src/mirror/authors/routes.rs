//! The routes that the source's API servers call: the audit webhook, and the admission webhook, which always allows.

use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::request::limits::SOURCE_AUDIT_PATH;
use apiserver::response::Reply;
use futures::future::BoxFuture;
use protocol::{AdmissionReview, AuditBatch, AuditReceipt};
use security::delegated::{ADMISSION_PATH, ANONYMOUS};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use types::error::StatusError;

use super::Authors;
use super::admission::Review;

/// Anyone may send a review, and its parsed form is many times as large. So they are parsed one at a time.
static PARSING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub struct AuthorRoutes(pub Authors);

impl Routes for AuthorRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[SOURCE_AUDIT_PATH, ADMISSION_PATH]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async {
            if call.info.path != ADMISSION_PATH {
                return seams::blocking(|| self.audit(call));
            }
            let _turn = PARSING.lock().await;
            seams::blocking(|| self.admit(call))
        })
    }
}

impl AuthorRoutes {
    fn audit(&self, call: &RequestContext) -> Result<Reply, StatusError> {
        let batch: AuditBatch<&RawValue> = serde_json::from_slice(&call.body).map_err(|error| {
            self.0.lock().audit.counts.unreadable += 1;
            StatusError::bad_request(format!("expected an audit.k8s.io/v1 EventList: {error}"))
        })?;
        let mut writes = 0;
        for item in batch.items {
            super::forms::read(item.get().as_bytes(), &mut |event| {
                writes += usize::from(self.0.add(event))
            });
        }
        Ok(Reply::json(200, &AuditReceipt { writes }))
    }

    fn admit(&self, call: &RequestContext) -> Result<Reply, StatusError> {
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

//! Audits a request with a revoked certificate. The listener answers it, so that it reaches no route.

use http::request::Parts;
use replica::AUDIT_ID;
use tokio::time::Instant;
use types::error::StatusError;

use super::audit::Observed;
use super::authentication::{Identity, certificate_user};
use super::bearer::TokenError;
use super::requester::Annotations;
use super::{authorization, own_routes};
use crate::request::headers::text;
use crate::request::request_info::RequestInfo;
use crate::request::{Caller, Query};
use crate::response::Reply;
use crate::state::ApiState;

/// `error` is what the client is told.
pub fn audit(api: &ApiState, parts: &Parts, caller: &Caller, error: &StatusError) {
    let query = Query::parse(parts.uri.query().unwrap_or_default());
    let info = RequestInfo::read(&parts.method, parts.uri.path(), &query);
    let access = own_routes::access(parts.method.as_str(), &info, &query)
        .unwrap_or_else(|| authorization::access_of(&info));
    let mut audit_id = text(&parts.headers, AUDIT_ID);
    if audit_id.is_empty() {
        audit_id = api.replica().ids().uuid().to_string();
    }

    let identity = Identity {
        authenticated: None,
        user: Err(error.clone()),
        constraint: None,
        failure: Some(TokenError {
            message: "the certificate has been revoked".to_owned(),
            holder: certificate_user(caller).ok().flatten().map(Box::new),
        }),
        refused_impersonation: None,
    };
    let observed = Observed {
        api,
        parts,
        info: &info,
        access: &access,
        caller,
        audit_id: &audit_id,
        started: Instant::now(),
        identity: &identity,
        annotations: &Annotations::default(),
        decision: None,
        body: None,
    };
    let mut reply = Reply::error_for("", error);
    drop(observed.answered(observed.received(), &mut reply, Some(error)));
}

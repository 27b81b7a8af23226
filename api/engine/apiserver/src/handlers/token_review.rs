//! The status of a TokenReview: whom a bearer token authenticates, and for which audiences.

use crate::bearer;
use crate::filters::authentication::AUTHENTICATED;
use crate::request::RequestContext;
use encoding::go::go_quote;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{items, text};

pub(super) async fn status(call: &RequestContext, review: &Value) -> Result<Value, StatusError> {
    let token = text(&review["spec"]["token"]);
    if token.is_empty() {
        return Err(StatusError::bad_request(
            "token is required for TokenReview in authentication",
        ));
    }
    let security = call.api.security();
    let own = security.service_accounts.as_ref();
    let own = own.map_or_else(Vec::new, |accounts| accounts.settings().audiences());
    let named = items(&review["spec"]["audiences"]).iter();
    let named: Vec<String> = named.map(|audience| text(audience).to_owned()).collect();
    let found = match bearer::authenticate(&security.tokens, token, &named).await {
        Ok(found) => found,
        Err(errors) => {
            let messages = Vec::from_iter(errors.into_iter().map(|error| error.message));
            return Ok(refused(&messages));
        }
    };
    // A token that names no audience is only for the API server.
    let or_own = |list: Vec<String>| if list.is_empty() { own.clone() } else { list };
    let (valid_for, wanted) = (or_own(found.audiences), or_own(named));
    let audiences = Vec::from_iter(wanted.iter().filter(|one| valid_for.contains(one)));
    if audiences.is_empty() {
        let list = |all: &[String]| Vec::from_iter(all.iter().map(|one| go_quote(one))).join(" ");
        return Ok(refused(&[format!(
            "token audiences [{}] is invalid for the target audiences [{}]",
            list(&valid_for),
            list(&wanted)
        )]));
    }
    let mut user = found.user;
    if !user.is_in(AUTHENTICATED) && !user.is_in("system:unauthenticated") {
        user.groups.push(AUTHENTICATED.to_owned());
    }
    Ok(json!({"authenticated": true, "user": user.to_value(), "audiences": audiences}))
}

fn refused(errors: &[String]) -> Value {
    let error = match errors {
        [] => "invalid bearer token".to_owned(),
        _ => format!("[invalid bearer token, {}]", errors.join(", ")),
    };
    json!({"user": {}, "error": error})
}

//! The two requests with which the console's page signs a user in. They need no credentials.

use super::body::RequestBody;
use apiserver::response::Body;
use bytes::Bytes;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full, Limited};
use security::sign_in::{Grant, SignIn};
use serde_json::{Value, json};
use std::sync::Arc;

pub(super) const PATH: &str = "/console/sign-in.json";
const MAX_BODY_BYTES: usize = 16 << 10;

/// GET gives the provider's endpoints, and POST redeems a code.
pub(super) async fn respond(sign_in: Arc<SignIn>, request: Request<RequestBody>) -> Response<Body> {
    let answer = match request.method().clone() {
        Method::GET => sign_in.endpoints().await.map(|it| json!(it)),
        Method::POST => {
            let Some(grant) = read_grant(request).await else {
                let message = "expected JSON with code, verifier, nonce and redirectUri";
                return reply(StatusCode::BAD_REQUEST, &json!({"message": message}));
            };
            let token = sign_in.redeem(&grant).await;
            token.map(|token| json!({"idToken": token}))
        }
        _ => {
            let message = "only GET and POST are allowed";
            return reply(StatusCode::METHOD_NOT_ALLOWED, &json!({"message": message}));
        }
    };
    match answer {
        Ok(answer) => reply(StatusCode::OK, &answer),
        Err(error) => reply(error.status(), &json!({"message": error.to_string()})),
    }
}

/// Another site's page cannot send this content type.
async fn read_grant(request: Request<RequestBody>) -> Option<Grant> {
    if request.headers().get(header::CONTENT_TYPE)? != "application/json" {
        return None;
    }
    let body = Limited::new(request.into_body(), MAX_BODY_BYTES);
    let bytes = body.collect().await.ok()?.to_bytes();
    serde_json::from_slice(&bytes).ok()
}

fn reply(status: StatusCode, answer: &Value) -> Response<Body> {
    let body = Full::new(Bytes::from(answer.to_string()));
    let mut response = Response::new(body.map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    for (name, value) in [
        (header::CONTENT_TYPE, "application/json"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        let value = HeaderValue::from_static(value);
        response.headers_mut().insert(name, value);
    }
    response
}

//! Finds a request's user: from a front proxy's headers, a client certificate or a bearer token, in this order, or else anonymous.
//!
//! Credentials that are shown and not accepted give 401, never the anonymous user.

use super::{authorization, front_proxy, impersonation};
use crate::authentication_settings::AuthenticationSettings;
use crate::filters::bearer::{self, TokenError};
use crate::request::request_info::RequestInfo;
use crate::request::{Caller, User};
use crate::state::ApiState;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderMap, HeaderName, header};
use std::sync::atomic::Ordering;
use types::access::{Access, Decision};
use types::error::StatusError;

pub(crate) const ANONYMOUS: &str = "system:anonymous";
pub(crate) const UNAUTHENTICATED: &str = "system:unauthenticated";
pub(crate) const AUTHENTICATED: &str = "system:authenticated";
/// Prefixes of the headers that say who a request is from.
pub(crate) const IDENTITY_PREFIXES: [&str; 3] = ["authorization", "impersonate-", "x-remote-"];
/// Browsers cannot set headers on a WebSocket, so they send their token as a subprotocol with this prefix.
pub(crate) const TOKEN_PROTOCOL_PREFIX: &str = "base64url.bearer.authorization.k8s.io.";
/// Open to anonymous requests, with what is below them.
const PUBLIC_ROOTS: [&str; 4] = ["healthz", "livez", "readyz", "version"];
/// Always open: the CA's certificate is public, and a join has its token in the body.
const JOIN_PATHS: [&str; 2] = ["/reckon/v1/ca", "/reckon/v1/join"];
/// At most one failure is logged in this time, because anyone can cause one.
const LOG_INTERVAL_MS: u64 = 1_000;

pub(crate) struct Identity {
    /// The sender, before impersonation. None after a 401.
    pub authenticated: Option<User>,
    /// The user that the request acts as.
    pub user: Result<User, StatusError>,
    /// The verb that allowed a constrained impersonation.
    pub constraint: Option<String>,
    /// After a 401: why the credentials were not accepted.
    pub failure: Option<TokenError>,
    /// The user that the headers asked for, if that was refused.
    pub refused_impersonation: Option<String>,
}

/// Also removes all credentials and identity headers, so that no handler can pass them on.
pub(crate) async fn identify(
    api: &ApiState,
    caller: &Caller,
    headers: &mut HeaderMap,
    info: &RequestInfo,
    access: &Access,
) -> Identity {
    let settings = &*api.security().authentication;
    let found = authenticate(api, caller, headers).await;
    let wanted = impersonation::requested(headers);
    remove_identity_headers(settings, headers);
    let (mut constraint, mut failure, mut refused_impersonation) = (None, None, None);
    let (authenticated, user) = match (found, wanted) {
        (Err(error), _) => {
            log_failure(api, caller, &error.message);
            failure = Some(error);
            (None, Err(StatusError::unauthorized()))
        }
        (Ok(None), _) if settings.refuses_anonymous && !is_join(info) => {
            (None, Err(StatusError::unauthorized()))
        }
        (Ok(None), wanted) => {
            let user = wanted.and_then(|wanted| admit_anonymous(settings, info, access, wanted));
            (Some(anonymous()), user)
        }
        (Ok(Some(real)), Err(error)) => (Some(real), Err(error)),
        (Ok(Some(real)), Ok(None)) => (Some(real.clone()), Ok(real)),
        (Ok(Some(real)), Ok(Some(wanted))) => {
            let name = wanted.name.clone();
            let allowed = Box::pin(impersonation::authorize(api, &real, wanted, access)).await;
            refused_impersonation = allowed.is_err().then_some(name);
            let user = allowed.map(|(user, verb)| {
                constraint = verb;
                user
            });
            (Some(real), user)
        }
    };
    Identity {
        authenticated,
        user,
        constraint,
        failure,
        refused_impersonation,
    }
}

/// None if the request has no credentials.
pub async fn authenticate(
    api: &ApiState,
    caller: &Caller,
    headers: &HeaderMap,
) -> Result<Option<User>, TokenError> {
    let (security, mut failure) = (api.security(), None);
    if let Some(name) = &caller.front_proxy {
        match front_proxy::user(&security.authentication.front_proxy, name, headers) {
            Ok(user) => return Ok(Some(with_default_group(user))),
            Err(why) => failure = Some(TokenError::from(why)),
        }
    }
    if let Some(user) = certificate_user(caller)? {
        return Ok(Some(user));
    }
    let Some(token) = bearer_token(headers).map_err(str::to_owned)? else {
        return failure.map_or(Ok(None), Err);
    };
    match bearer::authenticate(&security.tokens, &token, &[]).await {
        Ok(found) => Ok(Some(with_default_group(found.user))),
        Err(errors) => Err(invalid_token(errors)),
    }
}

/// The error of the authenticator that has verified the signature, or else those of all.
fn invalid_token(mut errors: Vec<TokenError>) -> TokenError {
    if let Some(index) = errors.iter().position(|error| error.holder.is_some()) {
        return errors.swap_remove(index);
    }
    if errors.is_empty() {
        return "invalid bearer token".to_owned().into();
    }
    let messages = Vec::from_iter(errors.into_iter().map(|error| error.message));
    format!("invalid bearer token: {}", messages.join("; ")).into()
}

/// The common name is the user, and each organization a group.
pub(crate) fn certificate_user(caller: &Caller) -> Result<Option<User>, String> {
    let Some(certificate) = &caller.certificate else {
        return Ok(None);
    };
    let mut user = User {
        name: certificate.common_name.clone(),
        groups: certificate.organizations.clone(),
        ..User::default()
    };
    if let Some(credential) = &caller.credential {
        user.uid = credential.uid.clone()?;
        let id = vec![credential.id.clone()];
        user.extra.insert(User::CREDENTIAL_ID.to_owned(), id);
    }
    Ok(Some(with_default_group(user)))
}

fn bearer_token(headers: &HeaderMap) -> Result<Option<String>, &'static str> {
    if let Some(value) = headers.get(header::AUTHORIZATION) {
        let mut words = value.to_str().unwrap_or_default().split_ascii_whitespace();
        return match (words.next(), words.next()) {
            (Some(scheme), Some(token)) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Some(token.to_owned()))
            }
            _ => Err("the Authorization header has no bearer token"),
        };
    }
    let protocols = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let protocols = protocols.flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let mut tokens = protocols.filter_map(|one| one.trim().strip_prefix(TOKEN_PROTOCOL_PREFIX));
    match (tokens.next(), tokens.next()) {
        (None, _) => Ok(None),
        (Some(_), Some(_)) => Err("the WebSocket protocols have several tokens"),
        (Some(encoded), None) => (URL_SAFE_NO_PAD.decode(encoded).ok())
            .and_then(|token| String::from_utf8(token).ok())
            .map(Some)
            .ok_or("the token in the WebSocket protocols is not base64url"),
    }
}

/// Adds `system:authenticated`, unless the user is declared not to be.
pub(super) fn with_default_group(mut user: User) -> User {
    let group = if user.name == ANONYMOUS || user.is_in(UNAUTHENTICATED) {
        UNAUTHENTICATED
    } else {
        AUTHENTICATED
    };
    if !user.is_in(group) {
        user.groups.push(group.to_owned());
    }
    user
}

fn anonymous() -> User {
    with_default_group(User {
        name: ANONYMOUS.to_owned(),
        ..User::default()
    })
}

fn is_join(info: &RequestInfo) -> bool {
    JOIN_PATHS.contains(&info.path.as_str())
}

/// Comes before the authorizers, so that no binding can open the cluster to everyone.
fn admit_anonymous(
    settings: &AuthenticationSettings,
    info: &RequestInfo,
    access: &Access,
    wanted: Option<User>,
) -> Result<User, StatusError> {
    let root = info.path.split('/').nth(1).unwrap_or_default();
    let is_open = PUBLIC_ROOTS.contains(&root)
        || is_join(info)
        || (info.at.is_none() && settings.anonymous_paths.contains(&info.path));
    let refused = match wanted {
        None if is_open => return Ok(anonymous()),
        None => access.clone(),
        Some(wanted) => Access::to("impersonate", "", "users", "", &wanted.name),
    };
    let decision = Decision::NoOpinion(String::new());
    Err(authorization::forbidden(&anonymous(), &refused, &decision))
}

fn remove_identity_headers(settings: &AuthenticationSettings, headers: &mut HeaderMap) {
    let is_identity = |name: &&HeaderName| {
        let mut prefixes = IDENTITY_PREFIXES.iter();
        prefixes.any(|prefix| name.as_str().starts_with(prefix))
            || front_proxy::reads(&settings.front_proxy, name)
    };
    for name in Vec::from_iter(headers.keys().filter(is_identity).cloned()) {
        headers.remove(name);
    }
}

fn log_failure(api: &ApiState, caller: &Caller, error: &str) {
    let (logged_ms, now_ms) = (
        &api.security().authentication.memory.logged_ms,
        api.replica().now().ms(),
    );
    if now_ms.abs_diff(logged_ms.load(Ordering::Relaxed)) >= LOG_INTERVAL_MS {
        logged_ms.store(now_ms, Ordering::Relaxed);
        tracing::info!(remote = %caller.address, error, "failed to authenticate a request");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_from_the_header_or_a_websocket_protocol() {
        let protocol = |rest: &str| format!("chat, {TOKEN_PROTOCOL_PREFIX}{rest}");
        let twice = protocol(&format!("YQ, {TOKEN_PROTOCOL_PREFIX}Yg"));
        for (name, value, expected) in [
            ("authorization", "Bearer abc", Ok(Some("abc"))),
            ("authorization", "bearer abc", Ok(Some("abc"))),
            ("authorization", "Bearer ", Err(())),
            ("authorization", "Basic YTpi", Err(())),
            ("sec-websocket-protocol", "chat", Ok(None)),
            ("sec-websocket-protocol", &protocol("YWJj"), Ok(Some("abc"))),
            ("sec-websocket-protocol", &protocol("%"), Err(())),
            ("sec-websocket-protocol", &twice, Err(())),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            let found = bearer_token(&headers);
            let found = found.as_ref().map(Option::as_deref).map_err(drop);
            assert_eq!(found, expected, "{value}");
        }
    }
}

//! Builds the actor that a request's events record.

use super::{authentication, authorization, impersonation};
use crate::request::headers::text;
use crate::request::{Caller, User};
use eventstore::Actor;
use http::{HeaderMap, header};
use types::error::StatusError;

/// What is kept of a User-Agent.
const CLIENT_CHARS_MAX: usize = 200;

/// Who every event of this request will name.
pub(crate) fn actor(user: Option<&User>, headers: &HeaderMap, caller: &Caller) -> Actor {
    let client: String = text(headers, header::USER_AGENT)
        .chars()
        .take(CLIENT_CHARS_MAX)
        .collect();
    Actor::User {
        user: user
            .map_or(authentication::ANONYMOUS, |user| user.name.as_str())
            .into(),
        groups: user.map_or_default(|user| {
            user.groups
                .iter()
                .map(|group| group.as_str().into())
                .collect()
        }),
        impersonator: user
            .and_then(|user| user.impersonator.as_deref())
            .map(Into::into),
        client: client.into(),
        address: caller.address.to_string().into(),
    }
}

/// Who calls, if that is somebody who may do everything: for what asks without Kubernetes' verbs and resources.
pub fn master(caller: &Caller, headers: &HeaderMap) -> Result<Actor, StatusError> {
    let wanted = impersonation::requested(headers)?;
    let impersonates = wanted.is_some();
    if let Some(known) = caller.master.get()
        && !impersonates
        && comes_from(known, headers)
    {
        return Ok(known.clone());
    }
    let user = authentication::certificate_user(caller).ok().flatten();
    let mut user = user.ok_or_else(StatusError::unauthorized)?;
    if let Some(wanted) = wanted
        && authorization::is_master(&user)
    {
        user = impersonation::assume(&user, wanted);
    }
    if !authorization::is_master(&user) {
        let text = format!("User {} is not in the group system:masters", user.name);
        return Err(StatusError::forbidden("", "", "", &text));
    }
    let actor = actor(Some(&user), headers, caller);
    if !impersonates {
        caller.master.get_or_init(|| actor.clone());
    }
    Ok(actor)
}

/// Whether a request names the client program that the actor does.
fn comes_from(actor: &Actor, headers: &HeaderMap) -> bool {
    let named = headers
        .get(header::USER_AGENT)
        .map_or(&b""[..], |value| value.as_bytes());
    matches!(actor, Actor::User { client, .. } if client.as_bytes() == named)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::ClientCertificate;
    use std::sync::Arc;

    #[test]
    fn a_connection_is_known_again_and_each_call_is_still_its_own() {
        let certificate = ClientCertificate {
            common_name: "admin".into(),
            organizations: vec!["system:masters".into()],
        };
        let caller = Caller::new(([127, 0, 0, 1], 1).into(), Some(Arc::new(certificate)));
        // Program, whom it stands in for; whom events name then.
        for (program, stands_in, user, impersonator) in [
            ("kubectl", None, "admin", None),
            ("kubectl", None, "admin", None),
            ("kubectl", Some("ann"), "ann", Some("admin")),
            ("helm", None, "admin", None),
            ("", None, "admin", None),
            ("kubectl", None, "admin", None),
        ] {
            let mut headers = HeaderMap::new();
            if !program.is_empty() {
                headers.insert(header::USER_AGENT, program.parse().unwrap());
            }
            if let Some(name) = stands_in {
                headers.insert("impersonate-user", name.parse().unwrap());
                headers.insert("impersonate-group", "system:masters".parse().unwrap());
            }
            let actor = master(&caller, &headers).unwrap();
            let Actor::User {
                user: named,
                client,
                impersonator: by,
                ..
            } = actor
            else {
                panic!("{actor:?}");
            };
            assert_eq!(
                (named.as_str(), client.as_str(), by.as_deref()),
                (user, program, impersonator),
                "{program} {stands_in:?}"
            );
        }
        // One that may do everything stands in for one that may not.
        let mut headers = HeaderMap::new();
        headers.insert("impersonate-user", "ann".parse().unwrap());
        let refused = master(&caller, &headers).map_err(|error| error.code);
        assert_eq!(refused, Err(403));
    }
}

//! `/reckon/v1/tokens`: reusable join tokens, each for either servers or agents.
//!
//! A token is `ID.SECRET.PIN`. The id starts with the role, and the pin is a digest of the authority's public key. The log holds only a
//! digest of the secret, so every server can check a token and no backup reveals one.

use super::{Settings, body, certificates, conflict, forbidden, servers};
use apiserver::filters::settings::require_master;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use apiserver::server_write;
use eventstore::{Digest, Intent, Key, Time, View};
use protocol::{Deleted, NewToken, TokenInfo, TokenList, TokenRequest, TokenRole};
use replica::membership::stored;
use replica::{Draft, Replica};
use security::authority;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::error::StatusError;

/// Hidden from the API.
const RESOURCE: &str = eventstore::Hidden::Tokens.name();
/// The default lifetime (kubeadm: the same), and the longest.
const TTL_S: u64 = 86_400;
const TTL_S_MAX: u64 = 30 * 86_400;
/// Unexpired tokens at a time.
const TOKENS_MAX: usize = 200;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Token {
    pub id: String,
    role: TokenRole,
    /// Of the secret.
    pub digest: String,
    /// In calendar time.
    pub expires_ms: i64,
    created_by: String,
}

impl Token {
    fn describe(&self) -> TokenInfo {
        TokenInfo {
            id: self.id.clone(),
            role: self.role.name().to_owned(),
            created_by: self.created_by.clone(),
            expires: Time::from_ms(self.expires_ms).to_string(),
        }
    }
}

/// The form in which a token's secret is stored.
pub(super) fn digest(secret: &str) -> String {
    Digest::of(&[b"join-token", secret.as_bytes()]).to_string()
}

fn key(id: &str) -> Key {
    Key::new(RESOURCE, "", id)
}

fn all(view: &View) -> impl Iterator<Item = Token> {
    view.list(RESOURCE, None).filter_map(|object| {
        let mut token: Token = stored::spec(object)?;
        let (calendar, expires) = (&view.settings.calendar, Time::from_ms(token.expires_ms));
        token.expires_ms = calendar.expiry(expires, object.revision()).ms();
        Some(token)
    })
}

/// The role that a token claims by its prefix.
pub(super) fn role_of(text: &str) -> Option<TokenRole> {
    let (prefix, _) = text.split_once('-')?;
    [TokenRole::Server, TokenRole::Agent]
        .into_iter()
        .find(|role| role.name() == prefix)
}

/// The stored token, if `text` has its secret, it has not expired, and it was created for `role`. Otherwise 403.
pub(super) fn verify(
    view: &View,
    text: &str,
    role: TokenRole,
    now: Time,
) -> Result<Token, StatusError> {
    let mut parts = text.split('.');
    let (id, secret) = (parts.next().unwrap_or(""), parts.next().unwrap_or(""));
    let token = all(view).find(|token| token.id == id && token.digest == digest(secret));
    let cause = match token {
        None => "the token is unknown, expired or deleted".to_owned(),
        Some(token) if token.role != role => {
            format!("the token {id} can only join {}s", token.role.name())
        }
        Some(token) if token.expires_ms < now.ms() => {
            let expired = Time::from_ms(token.expires_ms);
            format!("the token {id} expired at {expired}")
        }
        Some(token) => return Ok(token),
    };
    Err(forbidden(format!(
        "{cause}: create another with 'reckon token create {}'",
        role.name()
    )))
}

/// When a token that is created now expires.
pub(super) fn expiry_ms(replica: &Replica, ttl_s: Option<u64>) -> Result<i64, StatusError> {
    let ttl_s = ttl_s.unwrap_or(TTL_S);
    if !(1..=TTL_S_MAX).contains(&ttl_s) {
        return Err(StatusError::bad_request(format!(
            "a token's lifetime must be 1 to {TTL_S_MAX} seconds, not {ttl_s}"
        )));
    }
    Ok(replica.now().ms() + ttl_s as i64 * 1_000)
}

/// Also removes the tokens that have expired.
pub(super) async fn create(
    call: &RequestContext,
    settings: &Settings,
) -> Result<Reply, StatusError> {
    let TokenRequest { role, ttl_seconds } = body(call)?;
    if role == TokenRole::Server {
        require_master(call, "create a server token")?;
    }
    let replica = call.replica();
    // A token is of no use in a cluster where nobody signs.
    certificates::authority(call, settings)?;
    let (pin, _) =
        authority::pinned(&settings.ca_pem()).map_err(|why| StatusError::internal(&why))?;
    let secret = hex::encode(replica.ids().salt().0);
    let token = Token {
        id: format!(
            "{}-{}",
            role.name(),
            hex::encode(&replica.ids().salt().0[..4])
        ),
        role,
        digest: digest(&secret),
        expires_ms: expiry_ms(replica, ttl_seconds)?,
        created_by: call.user.name.clone(),
    };
    server_write::hidden(replica, &mut call.request(), call.deadline, |view| {
        let now_ms = replica.now().ms();
        let (expired, valid): (Vec<_>, Vec<_>) =
            all(view).partition(|token| token.expires_ms < now_ms);
        if valid.len() >= TOKENS_MAX {
            return Err(conflict(format!(
                "the cluster already has {TOKENS_MAX} tokens: delete some with 'reckon token delete'"
            )));
        }
        let mut changes = vec![stored::put(key(&token.id), "JoinToken", &token)];
        changes.extend(expired.iter().map(|token| stored::remove(key(&token.id))));
        let keys = changes.iter().map(|change| change.key.clone());
        let expectations = keys.map(|key| stored::unchanged(view, key)).collect();
        Ok(Some(Draft::objects(Intent::Create, expectations, changes)))
    })
    .await?;
    let answer = NewToken {
        info: token.describe(),
        token: format!("{}.{secret}.{pin}", token.id),
        servers: settings.endpoints(servers(replica)),
        flags: settings.in_force.join_flags(),
    };
    Ok(Reply::json(201, &answer))
}

/// The tokens that have not expired, without their secrets.
pub(super) async fn list(call: &RequestContext) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let view = replica
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    let valid = all(&view).filter(|token| token.expires_ms >= replica.now().ms());
    let tokens = valid.map(|token| token.describe()).collect();
    Ok(Reply::json(200, &TokenList { tokens }))
}

pub(super) async fn delete(call: &RequestContext, id: &str) -> Result<Reply, StatusError> {
    server_write::hidden(call.replica(), &mut call.request(), call.deadline, |view| {
        if !all(view).any(|token| token.id == id) {
            let message = format!("there is no token {id}: see 'reckon token list'");
            return Err(StatusError::new(404, "NotFound", message, Value::Null));
        }
        let intent = Intent::Delete {
            grace_s: None,
            propagation: "Background".into(),
        };
        let expectations = vec![stored::unchanged(view, key(id))];
        let changes = vec![stored::remove(key(id))];
        Ok(Some(Draft::objects(intent, expectations, changes)))
    })
    .await?;
    Ok(Reply::json(200, &Deleted { id: id.to_owned() }))
}

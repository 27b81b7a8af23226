//! `/reckon/v1/token-keys`: lists, rotates and retires the keys that sign service account tokens.

use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use apiserver::service_accounts::keys::{self, KEYS_MAX};
use eventstore::{Intent, Time, View};
use futures::future::BoxFuture;
use protocol::{Deleted, RotatedTokenKeys, TokenKey, TokenKeyList, TokenKeyState};
use replica::membership::stored;
use serde_json::Value;
use types::error::StatusError;

pub struct KeyRoutes;

impl Routes for KeyRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &["/reckon/v1/token-keys", "/reckon/v1/token-keys/"]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(async move {
            let below = call.info.path.strip_prefix("/reckon/v1/token-keys/");
            match (call.info.verb, below) {
                ("get", None) => list(call).await,
                ("create", Some("rotate")) => rotate(call).await,
                ("delete", Some(id)) => retire(call, id).await,
                _ => Err(StatusError::method_not_allowed()),
            }
        })
    }
}

async fn list(call: &RequestContext) -> Result<Reply, StatusError> {
    let view = call.replica().linearizable(call.deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    let members = call.replica().node().status().members;
    let keys = keys::all(&view).map(|(object, public)| {
        let server = object.key.namespace.as_str();
        let is_member = members.iter().any(|member| member.peer.name == server);
        let state = match public.superseded_ms {
            _ if !is_member => TokenKeyState::ServerRemoved,
            Some(_) => TokenKeyState::Superseded,
            None => TokenKeyState::Signing,
        };
        TokenKey {
            id: object.key.name.to_string(),
            server: server.to_owned(),
            state,
            created: object.stamps.created.to_string(),
            superseded: public.superseded_ms.map(|ms| Time::from_ms(ms).to_string()),
        }
    });
    Ok(Reply::json(
        200,
        &TokenKeyList {
            keys: keys.collect(),
        },
    ))
}

/// Each server replaces its key when it sees it superseded.
async fn rotate(call: &RequestContext) -> Result<Reply, StatusError> {
    let (replica, mut superseded) = (call.replica(), Vec::new());
    let mut plan = |view: &View| {
        let changes = keys::supersede(view, None, replica.now());
        if view.count(keys::RESOURCE) + changes.len() > KEYS_MAX {
            let message = format!(
                "the cluster would have more than {KEYS_MAX} token keys: retire some with 'reckon token-key retire'"
            );
            return Err(StatusError::new(409, "Conflict", message, Value::Null));
        }
        superseded = Vec::from_iter(changes.iter().map(|change| change.key.name.to_string()));
        Ok(changes)
    };
    let request = &mut call.request();
    keys::write(replica, request, call.deadline, Intent::Update, &mut plan).await?;
    Ok(Reply::json(200, &RotatedTokenKeys { superseded }))
}

async fn retire(call: &RequestContext, id: &str) -> Result<Reply, StatusError> {
    let mut plan = |view: &View| match keys::find(view, id) {
        Some(object) => Ok(vec![stored::remove(object.key.clone())]),
        None => {
            let message = format!("there is no token key {id}: see 'reckon token-key list'");
            Err(StatusError::new(404, "NotFound", message, Value::Null))
        }
    };
    let intent = Intent::Delete {
        grace_s: None,
        propagation: "Background".into(),
    };
    let request = &mut call.request();
    keys::write(call.replica(), request, call.deadline, intent, &mut plan).await?;
    Ok(Reply::json(200, &Deleted { id: id.to_owned() }))
}

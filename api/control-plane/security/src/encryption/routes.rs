//! `/reckon/v1/encryption`, with `enable` and `rotate` below it, and `/reckon/v1/shred`.

use super::keeper::Keeper;
use super::{generations, peers, reseal, shred};
use apiserver::Routes;
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::secrets::SECRETS;
use apiserver::secrets::records::{self, Shred, State};
use futures::future::BoxFuture;
use protocol::Encryption;
use std::sync::Arc;
use types::error::StatusError;

pub(super) struct EncryptionRoutes(pub Arc<Keeper>);

impl Routes for EncryptionRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[
            "/reckon/v1/encryption",
            "/reckon/v1/encryption/enable",
            "/reckon/v1/encryption/rotate",
            "/reckon/v1/shred",
        ]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(&self.0, call))
    }
}

async fn serve(keeper: &Keeper, call: &RequestContext) -> Result<Reply, StatusError> {
    let path = call.info.path.trim_start_matches("/reckon/v1/");
    match (call.info.verb, path) {
        ("get", "encryption") => {}
        ("create", "encryption/enable") => {
            let mut request = call.request();
            generations::enable(keeper, &mut request, call.deadline).await?;
            reseal::all(keeper, &request, call.deadline).await?;
        }
        ("create", "encryption/rotate") => {
            generations::rotate(keeper, &mut call.request(), call.deadline).await?;
        }
        ("create", "shred") => return shred::serve(keeper, call).await,
        _ => return Err(StatusError::method_not_allowed()),
    }
    Ok(status(keeper).await)
}

/// As this server knows it, so that it answers without a leader too.
async fn status(keeper: &Keeper) -> Reply {
    let view = keeper.replica.view();
    let state = State::of(&view);
    let members = peers::keys_of_all(keeper, records::last_change(&view)).await;
    let answer = Encryption {
        summary: state.summary(),
        secrets: view.count(SECRETS),
        unencrypted_secrets: reseal::unsealed(&view).len(),
        shredded_names: Shred::all(&view).count(),
        generation: match &state {
            State::On(active) => Some(active.number.into()),
            State::Off | State::Starting => None,
        },
        members,
        generation_ids: keeper.secrets.keyring().map(|keyring| {
            let ids = keyring.generations().into_iter();
            ids.map(|id| format!("{id:016x}")).collect()
        }),
    };
    Reply::json(200, &answer)
}

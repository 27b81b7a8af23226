//! Creates generations of keys: a new cluster's first, an upgraded cluster's first, and one for each rotation.
//!
//! The members store a generation before the log names it, so no Secret is ever sealed under a key that only one disk has.

use super::keeper::Keeper;
use super::peers::{self, Answer};
use super::request;
use crate::config::EncryptionConfig;
use apiserver::response::unavailable;
use apiserver::secrets::records::{Active, State};
use apiserver::secrets::{Keyring, Provider};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use replica::membership::stored::unchanged;
use replica::{Draft, Replica, Request};
use serde_json::Value;
use tokio::time::Instant;
use types::error::StatusError;

pub(super) fn conflict(message: impl Into<String>) -> StatusError {
    StatusError::new(409, "Conflict", message, Value::Null)
}

/// Records that a cluster which has no namespaces yet encrypts its Secrets, if this server has a key.
pub async fn mark_new_cluster(
    replica: &Replica,
    config: &EncryptionConfig,
    deadline: Instant,
) -> Result<(), StatusError> {
    let is_new = |view: &View| {
        view.get(&Key::namespace_object("default")).is_none() && State::of(view) == State::Off
    };
    if !is_new(&replica.view()) || !config.has_key() {
        return Ok(());
    }
    let plan = |view: &View| Ok(is_new(view).then(|| draft(view, &State::Starting)));
    server_write::hidden(replica, &mut request(replica), deadline, plan).await
}

/// The leader's step in `State::Starting`. A majority is enough, because a new cluster may start with a member down.
pub(super) async fn create_first(keeper: &Keeper, deadline: Instant) -> Result<(), String> {
    let next = if keeper.config.has_key() {
        // An offer that fails leaves an unused generation behind.
        let members = peers::keys_of_all(keeper, 0).await;
        let with_key = members.iter().filter(|member| member.newest_key.is_some());
        if with_key.count() * 2 <= members.len() {
            return Err("a majority of the members must be up and have the key".to_owned());
        }
        let (active, answers) = offer(keeper, 1).await?;
        let voters = Vec::from_iter(answers.iter().filter(|answer| answer.is_voter));
        let stored = voters.iter().filter(|answer| answer.result.is_ok()).count();
        if stored * 2 <= voters.len() {
            return Err(failures(&answers));
        }
        State::On(active)
    } else {
        tracing::warn!("this server has no key file and no KMS; Secrets are not encrypted");
        State::Off
    };
    let request = &mut request(&keeper.replica);
    let committed = commit(keeper, request, deadline, &State::Starting, &next).await;
    committed.map_err(|error| error.message)
}

/// Does nothing if encryption is on.
pub(super) async fn enable(
    keeper: &Keeper,
    request: &mut Request,
    deadline: Instant,
) -> Result<(), StatusError> {
    let view = keeper.replica.linearizable(deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    match State::of(&view) {
        State::On(_) => Ok(()),
        before => add(keeper, request, deadline, &view, before).await,
    }
}

pub(super) async fn rotate(
    keeper: &Keeper,
    request: &mut Request,
    deadline: Instant,
) -> Result<(), StatusError> {
    let view = keeper.replica.linearizable(deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    match State::of(&view) {
        before @ State::On(_) => add(keeper, request, deadline, &view, before).await,
        State::Off | State::Starting => Err(not_encrypted()),
    }
}

/// Rotates if the keys are wrapped by a KMS that has a new key. A plugin that is down is left to the readiness check.
pub(super) async fn follow_kms(
    keeper: &Keeper,
    state: &State,
    deadline: Instant,
) -> Result<(), StatusError> {
    if let (State::On(active), Some(kms)) = (state, &keeper.wrappers.kms)
        && active.provider == Provider::Kms
        && kms
            .key_id()
            .await
            .is_ok_and(|id| id != active.wrapped.key_id)
    {
        rotate(keeper, &mut request(&keeper.replica), deadline).await?;
    }
    Ok(())
}

pub(super) fn not_encrypted() -> StatusError {
    conflict("this cluster does not encrypt its Secrets; run 'reckon secrets enable' first")
}

/// Adds a generation that every member has.
async fn add(
    keeper: &Keeper,
    request: &mut Request,
    deadline: Instant,
    view: &View,
    before: State,
) -> Result<(), StatusError> {
    let newest = common_key(keeper, view).await.map_err(conflict)?;
    let number = match &before {
        // The leader may have followed the KMS before an operator's script asks for it.
        State::On(active)
            if active.wrapped.key_id == newest && active.provider == Provider::Kms =>
        {
            return Ok(());
        }
        State::On(active) if active.wrapped.key_id == newest => {
            return Err(conflict(format!(
                "the newest key, {newest}, is in use already; first add one with 'reckon secrets new-key', or in the KMS"
            )));
        }
        State::On(active) => active.number + 1,
        State::Off | State::Starting => 1,
    };
    let (active, answers) = offer(keeper, number).await.map_err(conflict)?;
    if answers.iter().any(|answer| answer.result.is_err()) {
        return Err(conflict(failures(&answers)));
    }
    commit(keeper, request, deadline, &before, &State::On(active)).await
}

/// The newest wrapping key, which must be the same on every member.
async fn common_key(keeper: &Keeper, view: &View) -> Result<String, String> {
    let wrapper = keeper.wrappers.get(keeper.wrappers.preferred());
    let own = async { wrapper?.key_id().await }.await;
    let own = own.map_err(|why| format!("{} has no key: {why}", keeper.replica.name()))?;
    let mut lacking = Vec::new();
    for member in peers::keys_of_all(keeper, view.revision).await {
        let why = match member.newest_key {
            Some(newest) if newest == own => continue,
            Some(newest) => format!("its newest key is {newest}"),
            None => member.no_newest_key.or(member.error).unwrap_or_default(),
        };
        lacking.push(format!("{}: {why}", member.name));
    }
    if lacking.is_empty() {
        Ok(own)
    } else {
        Err(format!(
            "every member must have the key {own} as its newest; {}",
            lacking.join("; ")
        ))
    }
}

/// Sends the members a keyring with a new generation and all earlier ones.
async fn offer(keeper: &Keeper, number: u32) -> Result<(Active, Vec<Answer>), String> {
    keeper.follow().await?;
    let entropy = &*keeper.replica.seams().entropy;
    let mut keyring = Keyring::generate(number, &keeper.wrappers, entropy).await?;
    if let Some(own) = keeper.secrets.keyring() {
        keyring.merge(&own);
    }
    let answers = peers::offer_to_all(keeper, &keyring).await;
    Ok((keyring.header().active.clone(), answers))
}

fn failures(answers: &[Answer]) -> String {
    let failed = answers.iter().filter_map(|answer| {
        let why = answer.result.as_ref().err()?;
        Some(format!("{}: {why}", answer.name))
    });
    let failed = Vec::from_iter(failed).join("; ");
    format!("failed to store the new keys on {failed}")
}

async fn commit(
    keeper: &Keeper,
    request: &mut Request,
    deadline: Instant,
    before: &State,
    next: &State,
) -> Result<(), StatusError> {
    let plan = |view: &View| {
        if State::of(view) == *before {
            Ok(Some(draft(view, next)))
        } else {
            Err(conflict(
                "the keys were changed at the same time; try again",
            ))
        }
    };
    server_write::hidden(&keeper.replica, request, deadline, plan).await?;
    let followed = keeper.follow().await;
    followed.map_err(|why| StatusError::internal(&why))
}

fn draft(view: &View, next: &State) -> Draft {
    let what = match next {
        State::Off => "leave Secrets unencrypted".into(),
        State::Starting => "prepare the encryption of Secrets".into(),
        State::On(active) => format!("encrypt Secrets with generation {}", active.number).into(),
    };
    let expectations = vec![unchanged(view, State::key())];
    Draft::objects(
        Intent::Reconcile { what },
        expectations,
        vec![next.change()],
    )
}

//! `POST /reckon/v1/shred`: destroys the keys of a Secret's past versions.
//!
//! One event starts a new epoch for the Secret's name and seals the current version in it. Each member then erases the keys of the
//! earlier epochs from its keyring, one that is down when it returns. No event is altered, so the digest chain still verifies.

use super::generations::{conflict, not_encrypted};
use super::keeper::Keeper;
use super::{peers, reseal};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use apiserver::secrets::records::{self, Shred, State};
use apiserver::secrets::{Keyring, SECRETS, is_sealed};
use apiserver::server_write;
use eventstore::{Intent, Key, View};
use protocol::{Erasure, Shredded};
use replica::Draft;
use replica::membership::stored::unchanged;
use serde_json::Value;
use types::error::StatusError;
use types::names;

/// Versions that are read at once, and such reads, to count what a shred reaches. The shred itself has no such bound.
const PAGE_VERSIONS: usize = 50;
const MAX_PAGES: usize = 2_000;

pub(super) async fn serve(keeper: &Keeper, call: &RequestContext) -> Result<Reply, StatusError> {
    let (namespace, name) = (call.query.text("namespace"), call.query.text("name"));
    if !names::label(namespace).is_empty() || !names::subdomain(name).is_empty() {
        let why = "namespace and name must name a Secret";
        return Err(StatusError::bad_request(why));
    }
    let (key, replica) = (Key::new(SECRETS, namespace, name), &keeper.replica);
    let confirmed = replica.linearizable(call.deadline).await;
    confirmed.map_err(|error| unavailable(&error))?;
    let (encrypted, unencrypted) = count_versions(keeper, &key)?;
    if encrypted + unencrypted == 0 && !call.query.flag("force") {
        let message = format!(
            "the history has no Secret {namespace}/{name}; if only a backup has it, use --force"
        );
        return Err(StatusError::new(404, "NotFound", message, Value::Null));
    }
    let plan = |view: &View| draft(keeper, view, &key).map(Some);
    server_write::hidden(replica, &mut call.request(), call.deadline, plan).await?;
    let view = replica.view();
    let revision = records::last_change(&view);
    let members = peers::keys_of_all(keeper, revision).await.into_iter();
    let members = members.map(|member| {
        let erased = member.revision >= revision;
        Erasure {
            name: member.name,
            erased,
            error: (!erased).then_some(member.error),
        }
    });
    let answer = Shredded {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        revision,
        exists: view.get(&key).is_some(),
        shredded_versions: encrypted,
        unencrypted_versions: unencrypted,
        members: members.collect(),
    };
    Ok(Reply::json(200, &answer))
}

fn draft(keeper: &Keeper, view: &View, key: &Key) -> Result<Draft, StatusError> {
    let secrets = &keeper.secrets;
    let (State::On(active), Some((generation, epoch))) =
        (State::of(view), secrets.slot(view, key)?)
    else {
        return Err(not_encrypted());
    };
    if secrets
        .keyring()
        .is_some_and(|keyring| keyring.node_count() >= Keyring::MAX_NODES)
    {
        return Err(conflict(
            "the keyring is full of erased keys, and cannot take another shred",
        ));
    }
    let shred = Shred {
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        epoch: epoch + 1,
        last_generation: active.number,
    };
    let mut changes = Vec::new();
    if let Some(current) = view.get(key) {
        changes.push(reseal::sealed_in(
            secrets,
            (generation, shred.epoch),
            current,
        )?);
    }
    changes.push(shred.change());
    let mut expectations = vec![unchanged(view, State::key())];
    expectations.extend(reseal::unchanged_secret(view, key));
    let what = format!("shred the past versions of {key}").into();
    Ok(Draft::objects(
        Intent::Reconcile { what },
        expectations,
        changes,
    ))
}

/// The versions in this server's history that are encrypted, and those that are not.
fn count_versions(keeper: &Keeper, key: &Key) -> Result<(usize, usize), StatusError> {
    let (mut encrypted, mut unencrypted, mut before) = (0, 0, None);
    let mut oldest = keeper.replica.view().get(key).cloned();
    for _ in 0..MAX_PAGES {
        let page = keeper.replica.store().history(key, before, PAGE_VERSIONS);
        let page = page.map_err(past_error)?;
        // The version at the horizon is retained, although the change that made it is not.
        let is_last = page.len() < PAGE_VERSIONS;
        oldest = page.last().map_or(oldest, |version| version.before.clone());
        for version in page
            .iter()
            .filter_map(|version| version.after.as_ref())
            .chain(oldest.as_ref().filter(|_| is_last))
        {
            if is_sealed(version) {
                encrypted += 1;
            } else {
                unencrypted += 1;
            }
        }
        before = page.last().map(|version| version.revision);
        if is_last {
            break;
        }
    }
    Ok((encrypted, unencrypted))
}

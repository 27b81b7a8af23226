//! Keeps the tokens invalid that a person revoked after the moment, and lists the revoked bindings, which return.
//!
//! `restore_rules::revoked` decides what a revocation is. A recovery cannot ask, and a missing binding could lock out its operator.

use std::sync::Arc;

use eventstore::{Digest, Key, Object, Stamps};
use kinds::catalog::Catalog;
use past::desired::contains;
use past::{Moment, Read, Reader};
use restore_rules::Programs;
use restore_rules::credentials::{self, ACCOUNT_TOKEN};
use restore_rules::live_state::LiveState;
use restore_rules::revocation::Revocation;
use restore_rules::revoked::{ACCOUNTS, Evidence, OpenSecret, RESOURCES, Search};
use restore_rules::verdict::revocations::{removal, sentence};
use serde::Serialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Note, Plan};

const SECRETS: &str = "secrets";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";

/// A binding that returns although it was revoked, in whole or for some subjects.
#[derive(Clone, Debug, Serialize)]
pub struct RevokedBinding {
    /// `RESOURCE/NAMESPACE/NAME`
    pub object: String,
    pub what: String,
    /// It removes what was revoked again.
    pub command: String,
}

/// The old cluster's history after the revision `at`.
pub(super) struct Later<'a> {
    pub reader: &'a Reader,
    pub catalog: &'a Catalog,
    pub table: &'a LiveState,
    pub at: u64,
    pub open: OpenSecret<'a>,
}

struct Revoked {
    /// As of the moment.
    object: Arc<Object>,
    revocations: Vec<Revocation>,
}

pub(super) fn keep(plan: &mut Plan, later: &Later) -> Read<()> {
    for revoked in find(plan, later)? {
        let key = &revoked.object.key;
        let object = key.to_string();
        let what = Vec::from_iter(revoked.revocations.iter().map(sentence)).join("; ");
        match &*key.resource {
            SECRETS => {
                follow_end(plan, key);
                plan.notes.revoked_tokens.push(Note { object, what });
            }
            ACCOUNTS => {
                let uid = change_uid(plan, &revoked.object)?;
                plan.notes.revoked_tokens.push(Note { object, what });
                renew_token_secrets(plan, key, uid, later.open)?;
            }
            _ => plan.notes.revoked_bindings.push(RevokedBinding {
                object,
                what,
                command: removal(&revoked.object, &revoked.revocations),
            }),
        }
    }
    Ok(())
}

/// Accounts come last, so that a Secret which was revoked itself gets no new token.
fn find(plan: &Plan, later: &Later) -> Read<Vec<Revoked>> {
    let moment = Moment::at(later.reader, later.at);
    let programs = Programs::new(later.reader, later.table, &moment, "");
    let returning = |key: &Key| {
        let object = plan.objects.get(key);
        Ok(object.filter(|it| !it.is_terminating()).cloned())
    };
    let mut search = Search::new(Evidence {
        reader: later.reader,
        catalog: later.catalog,
        table: later.table,
        programs: &programs,
        since: later.at,
        open: later.open,
        returning: &returning,
    });

    let mut found = Vec::new();
    let resources = RESOURCES.into_iter().chain([ACCOUNTS]);
    for object in resources.flat_map(|it| plan.changed(it)) {
        let revocations = search.find(&object, plan.end.get(&object.key))?;
        if !revocations.is_empty() {
            found.push(Revoked {
                object,
                revocations,
            });
        }
    }
    Ok(found)
}

fn at_end<'a>(plan: &Plan<'a>, key: &Key) -> Option<&'a Arc<Object>> {
    plan.end.get(key).filter(|it| !it.is_terminating())
}

fn follow_end(plan: &mut Plan, key: &Key) {
    match at_end(plan, key) {
        Some(last) => plan.put(last),
        None => drop(plan.objects.remove(key)),
    }
}

/// Returns the account's new uid. That of a later account of the same name keeps the tokens valid that were issued since.
fn change_uid(plan: &mut Plan, account: &Object) -> Read<Uuid> {
    let key = &account.key;
    let stamps = match at_end(plan, key) {
        Some(namesake) => namesake.stamps,
        None => {
            let end = plan.end.revision.to_be_bytes();
            let digest = Digest::of(&[account.uid().as_bytes(), &end]);
            let bytes = std::array::from_fn(|index| digest.0[index]);
            Stamps {
                uid: uuid::Builder::from_random_bytes(bytes).into_uuid(),
                ..account.stamps
            }
        }
    };
    let body = plan.objects[key].body();
    let renewed = Object::stamp(key.clone(), &body, stamps, account.salt);
    plan.put(&Arc::new(renewed));

    // The garbage collector would delete what the account owns.
    let old = account.uid().to_string();
    let dependents = plan
        .objects
        .values()
        .filter(|it| it.key.namespace == key.namespace && !it.key.hidden() && contains(it, &old));
    for dependent in Vec::from_iter(dependents.map(|it| it.key.clone())) {
        plan.edit(&dependent, |value| {
            let owners = value.pointer_mut("/metadata/ownerReferences");
            for owner in owners.and_then(Value::as_array_mut).into_iter().flatten() {
                if owner["uid"] == old {
                    owner["uid"] = json!(stamps.uid);
                }
            }
        })?;
    }
    Ok(stamps.uid)
}

/// Removes the invalid tokens from the account's Secrets, so that the leader issues new ones. Such a Secret is sealed again later.
fn renew_token_secrets(plan: &mut Plan, account: &Key, uid: Uuid, open: OpenSecret) -> Read<()> {
    let uid = uid.to_string();
    let has_new_uid =
        |secret: &Object| secret.to_value()["metadata"]["annotations"][ACCOUNT_UID] == uid;

    for secret in plan.list_in(SECRETS, &account.namespace) {
        let (key, stored) = (&secret.key, secret.to_value());
        let is_its_token = credentials::describe(key, &stored) == Some(ACCOUNT_TOKEN)
            && stored["metadata"]["annotations"][ACCOUNT_NAME] == *account.name;
        if !is_its_token || secret.is_terminating() || has_new_uid(&secret) {
            continue;
        }

        let what = if let Some(last) = at_end(plan, key).filter(|it| has_new_uid(it)) {
            plan.put(last);
            "it has the token that was issued after its account's revocation"
        } else if let Some(mut plain) = open(&secret) {
            if let Some(data) = plain.get_mut("data").and_then(Value::as_object_mut) {
                data.shift_remove("token");
            }
            plain["metadata"]["annotations"][ACCOUNT_UID] = json!(uid);
            plan.edit(key, |value| *value = plain)?;
            "it gets a new token, because those of its account were revoked"
        } else {
            continue;
        };
        plan.notes.revoked_tokens.push(Note {
            object: key.to_string(),
            what: what.to_owned(),
        });
    }
    Ok(())
}

//! Decides whether a deleted object returns as itself, with its uid and creation time, and says what that means for tokens.

use admission::write::SECRETS;
use eventstore::{Key, Object, PODS};
use serde_json::Value;
use types::json::text;
use uuid::Uuid;

use super::observed::NODES;
use super::{Inputs, Planner};
use crate::credentials::{self, ACCOUNT_TOKEN};
use crate::programs::account_of;
use crate::reason::Notice;
use crate::volumes;
use past::Read;

pub(super) const ACCOUNTS: &str = "serviceaccounts";

/// A token can name the uid of such an object, and deleting the object is how it is revoked.
fn binds_tokens(key: &Key) -> bool {
    matches!(&*key.resource, ACCOUNTS | SECRETS | NODES)
}

impl Planner<'_> {
    /// The uid with which this pass creates the object.
    pub(super) fn new_uid(&mut self, key: &Key) -> Uuid {
        if let Some(uid) = self.uids.get(key) {
            return *uid;
        }
        let own = self.retained_or_fail(self.own_uid(key)).flatten();
        *self
            .uids
            .entry(key.clone())
            .or_insert(own.unwrap_or_else(|| self.inputs.env.random.uid()))
    }

    fn own_uid(&self, key: &Key) -> Read<Option<Uuid>> {
        let Inputs {
            past,
            reader,
            scope,
            since,
            sets_stamps,
            ..
        } = *self.inputs;
        if !sets_stamps
            || since == 0
            || key.resource == PODS
            || self.findings.new_uids.contains(key)
        {
            return Ok(None);
        }
        let Some(was) = past.get(key)? else {
            return Ok(None);
        };
        // A provisioner names the new volume after the uid.
        if key.resource == volumes::CLAIMS && volumes::refill_source(&was.to_value()).is_some() {
            return Ok(None);
        }
        if binds_tokens(key) {
            let latest = reader.changes(key, 0, u64::MAX).next().transpose()?;
            if !(scope.names_object(key) || scope.selected.contains(key))
                || latest.is_none_or(|it| it.record.uid != was.uid())
            {
                return Ok(None);
            }
        }
        // Clients never read an immutable object again.
        let is_immutable = |it: &Object| it.to_value()["immutable"] == true;
        let changes_immutable = matches!(&*key.resource, SECRETS | "configmaps")
            && !is_immutable(&was)
            && is_immutable(&*reader.last(&was, |it| it.record.hash.is_some())?);
        Ok((!changes_immutable).then(|| was.uid()))
    }

    /// For an object that exists under `uid` in place of `past`.
    pub(super) fn warn_of_tokens(&mut self, past: &Object, uid: Uuid) {
        let (key, view) = (&past.key, self.inputs.view);
        if uid == past.uid() {
            // Hardly any Secret has tokens. `target::revoked` covers those that are made for that.
            if binds_tokens(key) && key.resource != SECRETS {
                self.notify(key, Notice::TokensValidAgain);
            }
            return;
        }
        let namespace = match &*key.resource {
            ACCOUNTS => Some(&*key.namespace),
            NODES => None,
            _ => return,
        };
        let pods = view.list(PODS, namespace).filter(|pod| {
            !pod.is_terminating()
                && self.inputs.caller.sees(&pod.key)
                && view
                    .get(key)
                    .is_none_or(|live| pod.stamps.created <= live.stamps.created)
        });
        let pods = pods.filter(|pod| match namespace {
            Some(_) => account_of(pod) == key.name,
            None => pod.to_value()["spec"]["nodeName"] == *key.name,
        });

        let pods = Vec::from_iter(pods.map(|pod| pod.key.clone()));
        if !pods.is_empty() {
            self.notify(key, Notice::PodsNeedTokens { pods });
        }
    }

    pub(super) fn warn_of_credential(&mut self, key: &Key, was: &Value) {
        let Some(credential) = credentials::describe(key, was) else {
            return;
        };
        let named = |field: &str| {
            text(&was["metadata"]["annotations"][format!("kubernetes.io/service-account.{field}")])
        };
        let account = Key::new(ACCOUNTS, key.namespace.clone(), named("name"));
        let returning = || self.retained_or_fail(self.own_uid(&account)).flatten();
        if credential == ACCOUNT_TOKEN
            && self
                .inputs
                .view
                .get(&account)
                .map(|it| it.uid())
                .or_else(returning)
                .is_none_or(|uid| uid.to_string() != named("uid"))
        {
            self.notify(key, Notice::TokenStaysInvalid);
        }
    }
}

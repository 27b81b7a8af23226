//! Turns a refusal that the audit filter has seen into an access record.
//!
//! Strangers get none, so they can write nothing to the log. No record has an admission message, which may quote the object.

use eventstore::{Key, View};
use kinds::catalog::Catalog;
use protocol::{AccessVerb, Refusal, RefusedBy};
use types::access::{Access, User};

use super::tally::Counted;
use super::{AccessLog, Sender, record_key};

const ACCOUNT_PREFIX: &str = "system:serviceaccount:";
/// As for the longest name in Kubernetes. The refused caller chooses these texts.
const MAX_NAME_BYTES: usize = 253;

pub(crate) struct Refused<'a> {
    /// The user whose credential the request had.
    pub holder: &'a User,
    /// It names the impersonated user, if the impersonation was allowed.
    pub sender: Sender,
    pub asked: &'a Access,
    pub code: u16,
    pub by: RefusedBy,
    pub detail: String,
}

/// Whether refusals of this user are recorded. Other names that begin with `system:` are the anonymous user, nodes and Kubernetes' components.
pub fn is_recorded_name(user: &str) -> bool {
    !user.starts_with("system:") || user.starts_with(ACCOUNT_PREFIX)
}

impl AccessLog {
    pub(crate) fn refused(&self, refused: Refused, view: &View, catalog: &Catalog) {
        let is_impersonated = refused.sender.actor.impersonator().is_some();
        let is_stranger = refused.holder.is_in("system:unauthenticated");
        if is_stranger || !(is_impersonated || is_recorded_name(&refused.holder.name)) {
            return;
        }

        let refusal = refused.to_refusal();
        let account = account_key(&refused.holder.name).filter(|_| !is_impersonated);
        let asked = existing_scope(&refusal, view, catalog);
        let mut access = Counted::new(refused.sender, AccessVerb::Denied, &asked, &refused.detail);
        let account = account.map(|key| record_key(&AccessVerb::Denied, &key));

        access.keys.extend(account);
        access.refusal = Some(refusal);
        self.count(access);
    }
}

impl Refused<'_> {
    fn to_refusal(&self) -> Refusal {
        let short = |text: &str| text[..text.floor_char_boundary(MAX_NAME_BYTES)].to_owned();
        let resource = match self.asked.group.as_str() {
            "" => short(&self.asked.resource),
            group => format!("{}/{}", short(group), short(&self.asked.resource)),
        };
        Refusal {
            code: self.code,
            by: self.by.clone(),
            verb: self.asked.verb.clone(),
            resource,
            subresource: short(&self.asked.subresource),
            namespace: short(&self.asked.namespace),
        }
    }
}

fn account_key(user: &str) -> Option<Key> {
    let (namespace, name) = user.strip_prefix(ACCOUNT_PREFIX)?.split_once(':')?;
    Some(Key::new("serviceaccounts", namespace, name))
}

/// The resource and the namespace as far as they exist, so that a refused caller cannot fill the search index. It has no object's name,
/// so that repeats are counted together.
fn existing_scope(refusal: &Refusal, view: &View, catalog: &Catalog) -> Key {
    let mut scope = Key::new("", "", "");
    if catalog.by_resource(&refusal.resource).is_some() {
        scope.resource = refusal.resource.as_str().into();
    }

    let namespace = Key::namespace_object(refusal.namespace.as_str());
    if view.get(&namespace).is_some() {
        scope.namespace = namespace.name;
    }
    scope
}

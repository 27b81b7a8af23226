//! What one caller may see of history: the objects that it may read today, in the namespaces whose history it may read.
//!
//! A scan cannot wait for an authorization webhook. So it asks only the authorizers that answer at once, and remembers each answer.
//! [`Viewer::confirm`] then asks the webhook what was left open, and the caller repeats its work if that allowed more.

use apiserver::ApiState;
use apiserver::access_log::Sender;
use apiserver::filters::authorization::{authorize_confirmed, decide_confirmed, decide_now};
use apiserver::filters::own_routes::{ALL_HISTORY, HISTORY, SECRET_HISTORY, administrator, own};
use apiserver::filters::removed_values;
use apiserver::registry::mirror;
use apiserver::registry::predecessors::{self, Predecessors};
use apiserver::request::RequestContext;
use apiserver::response::unavailable;
use apiserver::secrets::{SECRETS, Secrets};
use eventstore::{Actor, ChangeRecord, Envelope, Key, Text};
use kinds::mask::RemovedValues;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use types::access::{Access, Decision, User};
use types::error::StatusError;

/// Answers that are remembered. A full memo starts again.
const MAX_ANSWERS: usize = 100_000;
/// Open questions that one call of `confirm` asks, and the calls that can allow more.
const MAX_UNCONFIRMED: usize = 256;
const MAX_CONFIRMATIONS: usize = 8;
const NAMESPACES: &str = "namespaces";

/// Lives for one request, or one page of a stream. Cheap to clone.
#[derive(Clone)]
pub struct Viewer(Option<Arc<Caller>>);

struct Caller {
    api: Arc<ApiState>,
    user: User,
    is_administrator: bool,
    sees_everything: bool,
    /// The sender and the route, if the answer has the values of Secrets that the caller may see.
    reader: Option<(Sender, String)>,
    memo: Mutex<Memo>,
}

#[derive(Default)]
struct Memo {
    answers: BTreeMap<Access, bool>,
    /// By resource and namespace. It follows from `answers`, and spares a scan their allocations.
    collections: BTreeMap<(Text, Text), bool>,
    /// By namespace.
    predecessors: BTreeMap<Text, Arc<Predecessors>>,
    /// The object that the request names, if the caller may get it.
    named: Option<Key>,
    unconfirmed: Vec<Access>,
    confirmations: usize,
    /// A question found no room in `unconfirmed`, and counted as refused.
    has_overflowed: bool,
}

impl Viewer {
    /// For the reader of a backup, who has all of it, and for hidden objects.
    pub fn unrestricted() -> Self {
        Self(None)
    }

    /// Unless the caller is an administrator, it first waits for all acknowledged writes, so that a lagging server honors no revoked right.
    pub async fn of(call: &RequestContext) -> Result<Self, StatusError> {
        let viewer = Self::without_waiting(call).await;
        if viewer.is_administrator() {
            return Ok(viewer);
        }
        let confirmed = call.replica().linearizable(call.deadline).await;
        confirmed.map_err(|error| unavailable(&error))?;
        Ok(Self::without_waiting(call).await)
    }

    /// For the later pages of a stream, which read this server's state.
    pub async fn without_waiting(call: &RequestContext) -> Self {
        let (api, user) = (&call.api, &call.user);
        let is_administrator = decide_confirmed(api, user, &administrator())
            .await
            .is_allowed();
        let all = own("get", ALL_HISTORY, "");
        let sees_everything =
            is_administrator || decide_confirmed(api, user, &all).await.is_allowed();
        let route = call.info.path.trim_start_matches(protocol::routes::PREFIX);
        // `history` leaves the masking to the client, as `why` does by default, and a policy's message can quote a value.
        let shows_values = matches!(route, "history" | "plan")
            || (route == "why" && !call.query.is_off("showSecrets"))
            || call.query.flag("showSecrets");
        Self(Some(Arc::new(Caller {
            reader: shows_values.then(|| {
                (
                    call.sender(),
                    if route == "changes" { "history" } else { route }.to_owned(),
                )
            }),
            api: api.clone(),
            user: user.clone(),
            is_administrator,
            sees_everything,
            memo: Mutex::default(),
        })))
    }

    /// For an object whose values are not masked.
    pub(super) fn record_read(&self, key: &Key) {
        if let Some(caller) = &self.0
            && let Some((sender, route)) = &caller.reader
        {
            caller
                .api
                .registry()
                .access_log()
                .read(sender, [key], route);
        }
    }

    /// Whether it may see who accessed something in a namespace, or with an empty one in the cluster.
    pub fn audits(&self, namespace: &str) -> bool {
        self.sees_everything() || self.may(&own("get", ALL_HISTORY, namespace))
    }

    /// The actor of the event at `revision`, with what a mirror learned of it later.
    pub fn author<'a>(&self, revision: u64, actor: &'a Actor) -> Cow<'a, Actor> {
        self.0.as_ref().map_or(Cow::Borrowed(actor), |caller| {
            mirror::author(caller.api.replica().store(), revision, actor)
        })
    }

    /// Without a server there are no keys.
    pub(super) fn secrets(&self) -> Secrets {
        let caller = self.0.as_ref();
        caller.map_or_else(Secrets::default, |it| it.api.registry().secrets().clone())
    }

    pub(super) fn is_on_mirror(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|it| it.api.registry().is_mirror())
    }

    pub fn is_administrator(&self) -> bool {
        self.limited().is_none()
    }

    /// Also the events that change no object, such as rounds and sessions, and the names of hidden objects.
    pub fn sees_everything(&self) -> bool {
        self.restricted().is_none()
    }

    /// An object that the request does not name needs the right to list, because its name is shown.
    pub fn sees(&self, key: &Key) -> bool {
        let Some(caller) = self.restricted() else {
            return true;
        };
        self.sees_collection(&key.resource, namespace_of(key))
            || caller.memo().named.as_ref() == Some(key)
    }

    /// Like `sees`, for the object that had this key at a revision.
    pub fn sees_at(&self, key: &Key, revision: u64) -> bool {
        self.sees(key) && !self.is_predecessors(key, revision)
    }

    pub fn sees_change(&self, record: &ChangeRecord) -> bool {
        self.sees_at(&record.key, record.revision)
    }

    pub(crate) fn is_predecessors(&self, key: &Key, revision: u64) -> bool {
        let unseen = self.unseen_predecessors(&key.resource, namespace_of(key));
        unseen.is_some_and(|found| found.held_name_at(revision))
    }

    /// The deleted namespaces of this name, unless the caller has its rights to the resource in the whole cluster.
    pub fn unseen_predecessors(
        &self,
        resource: &Text,
        namespace: &Text,
    ) -> Option<Arc<Predecessors>> {
        let caller = self.restricted()?;
        let find = || {
            Arc::new(Predecessors::of(
                caller.api.registry().replica().store(),
                namespace,
                0,
            ))
        };
        let found = caller
            .memo()
            .predecessors
            .entry(namespace.clone())
            .or_insert_with(find)
            .clone();
        let is_cluster_wide = || {
            self.sees_collection(resource, &Text::default())
                && (resource != SECRETS
                    || self.sees_secret_values("")
                    || !self.sees_secret_values(namespace))
        };
        (found.held_name_after(0) && !is_cluster_wide()).then_some(found)
    }

    /// For a moment that a request names.
    pub fn require_moment(&self, key: &Key, revision: u64) -> Result<(), StatusError> {
        if self.is_predecessors(key, revision) {
            Err(predecessors::forbidden(namespace_of(key), revision))
        } else {
            Ok(())
        }
    }

    /// Whether it sees every object of a resource in a namespace, or with an empty one in the cluster.
    pub fn sees_collection(&self, resource: &Text, namespace: &Text) -> bool {
        let Some(caller) = self.restricted() else {
            return true;
        };
        let place = (resource.clone(), namespace.clone());
        let known = caller.memo().collections.get(&place).copied();
        known.unwrap_or_else(|| {
            let read = if resource == NAMESPACES && !namespace.is_empty() {
                access_to("get", &Key::namespace_object(namespace.clone()))
            } else {
                access_to("list", &Key::new(resource.clone(), namespace.clone(), ""))
            };
            let sees = !resource.starts_with('~')
                && (self.may(&own("get", ALL_HISTORY, namespace))
                    || (self.may(&own("get", HISTORY, namespace)) && self.may(&read)));
            let mut memo = caller.memo();
            if !memo.has_overflowed {
                memo.collections.insert(place, sees);
            }
            sees
        })
    }

    pub fn sees_nodes(&self) -> bool {
        self.sees_collection(&"nodes".into(), &Text::default())
    }

    pub fn sees_event(&self, event: &Envelope) -> bool {
        let mut records = event.happened.changes().iter();
        self.sees_everything() || records.any(|record| self.sees_change(record))
    }

    pub fn sees_secret_values(&self, namespace: &str) -> bool {
        self.is_administrator() || self.may(&own("get", SECRET_HISTORY, namespace))
    }

    /// Whether it may see the values that the objects of a namespace no longer have.
    pub fn sees_removed_values(&self, namespace: &str) -> bool {
        self.sees_everything()
            || removed_values::rights(namespace)
                .iter()
                .any(|it| self.may(it))
    }

    /// The mask for an object's past versions. None if the caller needs none.
    pub fn removed_values(&self, key: &Key) -> Option<RemovedValues> {
        let caller = self.restricted()?;
        let mask = RemovedValues::of(key, caller.api.registry().replica().view().get(key))?;
        (!self.sees_removed_values(namespace_of(key))).then_some(mask)
    }

    /// Whether the caller is the user who acted.
    pub fn is(&self, actor: &Actor) -> bool {
        let name = self.0.as_ref().map(|caller| caller.user.name.as_str());
        matches!(actor, Actor::User { user, .. } if Some(user.as_str()) == name)
    }

    /// For the object that a request names. Answers 403 before it is known whether the object ever existed.
    pub async fn require(&self, key: &Key) -> Result<(), StatusError> {
        let Some(caller) = self.restricted() else {
            return Ok(());
        };
        let (api, user, namespace) = (&caller.api, &caller.user, namespace_of(key));
        let all = own("get", ALL_HISTORY, namespace);
        if !self.sees(key) && !decide_confirmed(api, user, &all).await.is_allowed() {
            authorize_confirmed(api, user, &own("get", HISTORY, namespace)).await?;
            authorize_confirmed(api, user, &access_to("get", key)).await?;
        }
        caller.memo().named = Some(key.clone());
        Ok(())
    }

    /// For a request that names a resource in one namespace, or in all. An empty answer would look like "no changes".
    pub async fn require_collection(
        &self,
        resource: &str,
        namespace: &str,
    ) -> Result<(), StatusError> {
        match self.restricted() {
            Some(caller) if !self.sees_collection(&resource.into(), &namespace.into()) => {
                let list = access_to("list", &Key::new(resource, namespace, ""));
                authorize_confirmed(&caller.api, &caller.user, &list).await
            }
            _ => Ok(()),
        }
    }

    pub fn may(&self, access: &Access) -> bool {
        let Some(caller) = self.limited() else {
            return true;
        };
        let mut memo = caller.memo();
        if let Some(known) = memo.answers.get(access) {
            return *known;
        }
        if memo.answers.len().max(memo.collections.len()) >= MAX_ANSWERS {
            memo.answers.clear();
            memo.collections.clear();
        }
        let decision = decide_now(&caller.api, &caller.user, access);
        if matches!(decision, Decision::Error(_) | Decision::Unconfirmed(_)) {
            if memo.unconfirmed.len() == MAX_UNCONFIRMED || memo.confirmations >= MAX_CONFIRMATIONS
            {
                memo.has_overflowed = true;
                return false;
            }
            memo.unconfirmed.push(access.clone());
        }
        memo.answers.insert(access.clone(), decision.is_allowed());
        decision.is_allowed()
    }

    /// Whether a refusal since the last call was only for lack of room for its question. A scan then ends its page.
    pub fn take_overflow(&self) -> bool {
        self.limited()
            .is_some_and(|it| std::mem::take(&mut it.memo().has_overflowed))
    }

    /// Runs `ask`, and takes its questions back if there was no room for all of them.
    pub fn if_answerable<T>(&self, ask: impl FnOnce() -> T) -> Option<T> {
        let Some(caller) = self.limited() else {
            return Some(ask());
        };
        let known = caller.memo().unconfirmed.len();
        let answer = ask();
        if !self.take_overflow() {
            return Some(answer);
        }
        let mut memo = caller.memo();
        for question in memo.unconfirmed.split_off(known) {
            memo.answers.remove(&question);
        }
        memo.collections.clear();
        None
    }

    pub(super) fn has_named(&self) -> bool {
        self.limited().is_some_and(|it| it.memo().named.is_some())
    }

    /// True if an authorizer that had to be waited for allows something that was refused, or has more to answer. The work must then be done again.
    pub async fn confirm(&self) -> bool {
        let Some(caller) = self.limited() else {
            return false;
        };
        let refused = std::mem::take(&mut caller.memo().unconfirmed);
        if caller.memo().confirmations >= MAX_CONFIRMATIONS {
            return false;
        }
        let (mut allowed, mut has_more) = (Vec::new(), self.take_overflow());
        for access in refused {
            match decide_confirmed(&caller.api, &caller.user, &access).await {
                Decision::Allow(_) => allowed.push((access, true)),
                Decision::Deny(_) | Decision::NoOpinion(_) => {}
                Decision::Error(_) | Decision::Unconfirmed(_) => {
                    has_more = false;
                    break;
                }
            }
        }
        if allowed.is_empty() && !has_more {
            return false;
        }
        let mut memo = caller.memo();
        memo.confirmations += 1;
        memo.answers.extend(allowed);
        memo.collections.clear();
        true
    }

    fn limited(&self) -> Option<&Caller> {
        self.0.as_deref().filter(|caller| !caller.is_administrator)
    }

    fn restricted(&self) -> Option<&Caller> {
        self.0.as_deref().filter(|caller| !caller.sees_everything)
    }
}

impl Caller {
    fn memo(&self) -> MutexGuard<'_, Memo> {
        self.memo.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a request of the Kubernetes API for this object would ask.
pub fn access_to(verb: &str, key: &Key) -> Access {
    let (group, plural) = key.resource.split_once('/').unwrap_or(("", &key.resource));
    match verb {
        "create" | "list" => Access::to(verb, group, plural, &key.namespace, ""),
        _ => Access::to(verb, group, plural, namespace_of(key), &key.name),
    }
}

/// As in the Kubernetes API, a Namespace counts as being in itself.
pub fn namespace_of(key: &Key) -> &Text {
    if key.resource == NAMESPACES {
        &key.name
    } else {
        &key.namespace
    }
}

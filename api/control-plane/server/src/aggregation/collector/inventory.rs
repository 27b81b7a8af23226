//! Lists what a sweep concerns, and looks up each owner afterwards, so that a new owner is never taken for an absent one.

use super::plan::{Item, Meta, OwnerState, Owners, Place};
use apiserver::Api;
use apiserver::aggregator::ApiService;
use encoding::uri::escape;
use eventstore::{Key, Object, View};
use http::{Method, StatusCode};
use memchr::memmem::Finder;
use reconcilers::{CachedObject, aggregated};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use types::access::User;
use types::json::{items, text};

const PAGE_ITEMS: usize = 250;
/// Of one resource.
const MAX_PAGES: usize = 400;
/// Of the metadata that a sweep keeps.
const MAX_BYTES: usize = 32 << 20;
const READ_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Inventory {
    pub items: Vec<Item>,
    pub owners: Owners,
    pub is_complete: bool,
}

struct Resource {
    service: Arc<ApiService>,
    plural: String,
    is_namespaced: bool,
    is_collected: bool,
}

/// By group and kind, each in one version.
type Resources = BTreeMap<(String, String), Resource>;

/// The local objects that wait for a sweep.
pub(super) fn waiting(view: &View) -> Vec<Item> {
    let terminating = view
        .objects()
        .filter(|it| it.is_terminating() && !aggregated::is_swept(&CachedObject::read(it)));
    terminating
        .filter_map(|it| local(it, true))
        .filter(|it| it.is_namespace() || it.meta.as_owner() != OwnerState::Holds)
        .collect()
}

fn local(object: &Object, is_waiting: bool) -> Option<Item> {
    #[derive(Deserialize)]
    struct Stored {
        metadata: Meta,
    }
    let stored: Stored = serde_json::from_slice(&object.bytes).ok()?;
    Some(Item {
        meta: stored.metadata,
        place: Place::Local(object.key.clone()),
        is_waiting,
    })
}

fn group_of(reference: &Value) -> &str {
    text(&reference["apiVersion"])
        .split_once('/')
        .map_or("", |(group, _)| group)
}

impl Inventory {
    /// None if this server has lost its majority.
    pub async fn take(api: &Api, services: &[Arc<ApiService>], waiting: Vec<Item>) -> Option<Self> {
        let (resources, mut is_complete) = discover(api, services);
        let ending = BTreeSet::from_iter(
            waiting
                .iter()
                .filter(|it| it.is_namespace())
                .map(|it| it.meta.name.clone()),
        );
        let (mut found, mut bytes, mut present) = (waiting, 0, BTreeMap::new());
        for resource in resources.values().filter(|it| it.is_collected) {
            let mut keep = |meta: Meta| {
                let is_waiting = meta.as_owner() != OwnerState::Holds;
                present.insert(meta.uid.clone(), is_waiting);
                bytes += meta.uid.len();
                if is_waiting
                    || !meta.owner_references.is_empty()
                    || ending.contains(&meta.namespace)
                {
                    let path = resource.path(&meta.namespace, &meta.name);
                    bytes += path.len()
                        + meta.finalizers.concat().len()
                        + meta
                            .owner_references
                            .iter()
                            .map(|it| it.to_string().len())
                            .sum::<usize>();
                    found.push(Item {
                        meta,
                        place: Place::Remote {
                            service: resource.service.name.clone(),
                            path,
                        },
                        is_waiting,
                    });
                }
                bytes < MAX_BYTES
            };
            if let Err(error) = resource.list(api, &mut keep).await {
                tracing::warn!(
                    service = resource.service.name,
                    resource = resource.plural,
                    error,
                    "failed to list aggregated objects; retrying"
                );
                is_complete = false;
            }
        }
        let view = api
            .registry()
            .replica()
            .linearizable(Instant::now() + READ_TIMEOUT)
            .await
            .ok()?;
        // A restore may have undone a deletion meanwhile.
        found.retain(|item| match &item.place {
            Place::Local(key) => view.get(key).is_some_and(|it| it.is_terminating()),
            Place::Remote { .. } => true,
        });
        found.extend(seams::blocking(|| local_dependents(&view, services)));
        let mut owners = Owners::new();
        for item in &found {
            for reference in &item.meta.owner_references {
                let (namespace, uid) = (&item.meta.namespace, text(&reference["uid"]));
                let std::collections::btree_map::Entry::Vacant(entry) =
                    owners.entry((namespace.clone(), reference.to_string()))
                else {
                    continue;
                };
                let owner = match resources.get(&(
                    group_of(reference).to_owned(),
                    text(&reference["kind"]).to_owned(),
                )) {
                    Some(_) if present.get(uid) == Some(&false) => Ok(None),
                    Some(resource) => resource.owner(api, namespace, reference).await,
                    None => Ok(local_owner(api, &view, namespace, reference)),
                };
                // A listed owner that waits must not be released while its dependents are in doubt.
                is_complete &= owner.is_ok() || !present.contains_key(uid);
                entry.insert(owner.ok().flatten().unwrap_or(OwnerState::Holds));
            }
        }
        Some(Self {
            items: found,
            owners,
            is_complete,
        })
    }
}

/// Also returns whether every service has answered.
fn discover(api: &Api, services: &[Arc<ApiService>]) -> (Resources, bool) {
    let (mut resources, mut is_complete) = (Resources::new(), true);
    for service in services {
        let document = api
            .aggregator()
            .resources(service)
            .filter(|_| service.is_available());
        is_complete &= document.is_some();
        for listed in document
            .iter()
            .flat_map(|it| items(&it["resources"]))
            .filter(|it| !text(&it["name"]).contains('/'))
        {
            let is_collected = ["list", "delete"]
                .iter()
                .all(|verb| items(&listed["verbs"]).iter().any(|it| it == verb));
            let resource = Resource {
                service: service.clone(),
                plural: text(&listed["name"]).to_owned(),
                is_namespaced: listed["namespaced"] == true,
                is_collected,
            };
            resources
                .entry((service.group.clone(), text(&listed["kind"]).to_owned()))
                .or_insert(resource);
        }
    }
    (resources, is_complete)
}

fn local_dependents(view: &View, services: &[Arc<ApiService>]) -> Vec<Item> {
    let groups = BTreeSet::from_iter(services.iter().map(|it| it.group.as_str()));
    let finders = Vec::from_iter(groups.iter().map(|group| Finder::new(*group)));
    let mentioning = view.objects().filter(|it| {
        !it.key.hidden()
            && finders
                .iter()
                .any(|finder| finder.find(&it.bytes).is_some())
    });
    mentioning
        .filter_map(|it| local(it, false))
        .filter(|it| {
            it.meta
                .owner_references
                .iter()
                .any(|it| groups.contains(group_of(it)))
        })
        .collect()
}

fn state_of(owner: &Meta, reference: &Value) -> OwnerState {
    if reference["uid"] == owner.uid {
        owner.as_owner()
    } else {
        OwnerState::Gone
    }
}

/// None if the reference cannot be resolved.
fn local_owner(api: &Api, view: &View, namespace: &str, reference: &Value) -> Option<OwnerState> {
    let catalog = api.catalogs().current();
    let kind = catalog
        .by_kind(text(&reference["apiVersion"]), text(&reference["kind"]))
        .filter(|it| !(it.namespaced && namespace.is_empty()))?;
    match view.get(&Key::new(
        kind.resource(),
        if kind.namespaced { namespace } else { "" },
        text(&reference["name"]),
    )) {
        Some(owner) => Some(state_of(&local(owner, false)?.meta, reference)),
        None => Some(OwnerState::Gone),
    }
}

impl Resource {
    fn path(&self, namespace: &str, name: &str) -> String {
        let scope = if self.is_namespaced && !namespace.is_empty() {
            ["namespaces", namespace]
        } else {
            [""; 2]
        };
        let parts = [
            "apis",
            &self.service.group,
            &self.service.version,
            scope[0],
            scope[1],
            &self.plural,
            name,
        ];
        String::from_iter(
            parts
                .iter()
                .filter(|part| !part.is_empty())
                .flat_map(|part| ["/".to_owned(), escape(part)]),
        )
    }

    /// `keep` returns whether it can take more.
    async fn list(
        &self,
        api: &Api,
        keep: &mut (impl FnMut(Meta) -> bool + Send),
    ) -> Result<(), String> {
        let mut token = String::new();
        for _ in 0..MAX_PAGES {
            let path = format!("{}?limit={PAGE_ITEMS}&continue={token}", self.path("", ""));
            let page = send(api, &self.service, Method::GET, &path, None).await?;
            let page = page
                .filter(|it| it.get("items").is_some())
                .ok_or("the answer is not a list")?;
            for object in items(&page["items"]) {
                if !keep(Meta::deserialize(&object["metadata"]).map_err(|error| error.to_string())?)
                {
                    return Err(format!(
                        "the objects' metadata exceeds {} MiB",
                        MAX_BYTES >> 20
                    ));
                }
            }
            token = escape(text(&page["metadata"]["continue"]));
            if token.is_empty() {
                return Ok(());
            }
        }
        Err(format!(
            "it has more than {} objects",
            MAX_PAGES * PAGE_ITEMS
        ))
    }

    async fn owner(
        &self,
        api: &Api,
        namespace: &str,
        reference: &Value,
    ) -> Result<Option<OwnerState>, String> {
        let name = text(&reference["name"]);
        if !self.is_collected
            || (self.is_namespaced && namespace.is_empty())
            || name.contains(['/', '%'])
            || matches!(name, "" | "." | "..")
        {
            return Ok(None);
        }
        Ok(
            match send(
                api,
                &self.service,
                Method::GET,
                &self.path(namespace, name),
                None,
            )
            .await?
            {
                Some(owner) => Meta::deserialize(&owner["metadata"])
                    .ok()
                    .map(|meta| state_of(&meta, reference)),
                None => Some(OwnerState::Gone),
            },
        )
    }
}

/// None if the server says that the object does not exist. A bare 404 may come from a server that is starting.
pub(super) async fn send(
    api: &Api,
    service: &ApiService,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Option<Value>, String> {
    let user = User {
        name: "system:serviceaccount:kube-system:generic-garbage-collector".to_owned(),
        groups: vec!["system:masters".to_owned()],
        ..User::default()
    };
    match api
        .aggregator()
        .send_as(service, &user, method, path, body)
        .await?
    {
        (status, answer) if status.is_success() => Ok(Some(answer)),
        (StatusCode::NOT_FOUND, answer) if answer["details"]["name"].is_string() => Ok(None),
        (status, answer) => Err(format!("{status}: {}", text(&answer["message"]))),
    }
}

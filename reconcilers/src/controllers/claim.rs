//! What a controller's selector lays hold of: orphans that match are adopted, its own that no longer match are released.
//!
//! Shared by ReplicaSet (pods) and Deployment (replica sets).

use crate::runtime::Draft;
use crate::runtime::change::{controller_reference, expect, map_at, put, unchanged};
use crate::world::{CachedObject, Selector, TypedView, World};
use eventstore::{Expected, Intent};
use serde_json::{Value, json};
use std::sync::Arc;

/// What it holds now, in the order of keys, and what to propose so that this is so.
#[derive(Debug, Default)]
pub struct Claim {
    pub held: Vec<Arc<CachedObject>>,
    pub drafts: Vec<Draft>,
}

/// How many adoptions and releases one decision proposes.
const MAX_CLAIMS: usize = 200;

pub fn claim(
    world: &World,
    controller: &CachedObject,
    resource: &str,
    selector: &Selector,
) -> Claim {
    let key = &controller.object.key;
    let mut claim = Claim::default();
    for cached in world.controlled(controller.object.uid(), resource) {
        if cached.object.key.namespace != key.namespace {
            continue;
        }
        if selector.matches(&cached.meta.labels) {
            claim.held.push(cached.clone());
        } else if controller.object.living()
            && cached.object.living()
            && claim.drafts.len() < MAX_CLAIMS
        {
            claim.drafts.push(release(controller, cached));
        }
    }
    if controller.object.living() && !selector.is_empty() {
        let orphans = world.orphans(resource, &key.namespace);
        let wanted = orphans
            .filter(|cached| selector.matches(&cached.meta.labels) && may_be_adopted(cached));
        claim.drafts.extend(
            wanted
                .take(MAX_CLAIMS)
                .map(|cached| adopt(controller, cached)),
        );
    }
    claim
}

fn may_be_adopted(cached: &CachedObject) -> bool {
    match &cached.view {
        TypedView::Pod(pod) => pod.active(cached),
        _ => cached.object.living(),
    }
}

fn adopt(controller: &CachedObject, cached: &CachedObject) -> Draft {
    let mut object = cached.object.to_value();
    let metadata = map_at(&mut object, "metadata");
    let owners = metadata
        .entry("ownerReferences")
        .or_insert_with(|| json!([]));
    match owners.as_array_mut() {
        Some(owners) => owners.push(controller_reference(controller)),
        None => *owners = json!([controller_reference(controller)]),
    }
    let lives = expect(controller.object.key.clone(), Expected::Living);
    let same = expect(
        controller.object.key.clone(),
        Expected::Uid(controller.object.uid()),
    );
    Draft {
        intent: Intent::Reconcile {
            what: format!("adopt {}", cached.object.key.name).into(),
        },
        expectations: vec![unchanged(cached), lives, same],
        changes: vec![put(&cached.object.key, &object)],
    }
}

fn release(controller: &CachedObject, cached: &CachedObject) -> Draft {
    let uid = controller.object.uid().to_string();
    let mut object = cached.object.to_value();
    if let Some(owners) = object["metadata"]
        .get_mut("ownerReferences")
        .and_then(Value::as_array_mut)
    {
        owners.retain(|owner| owner["uid"] != uid);
    }
    Draft {
        intent: Intent::Reconcile {
            what: format!("release {}", cached.object.key.name).into(),
        },
        expectations: vec![unchanged(cached)],
        changes: vec![put(&cached.object.key, &object)],
    }
}

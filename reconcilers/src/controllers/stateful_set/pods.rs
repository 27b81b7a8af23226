//! The drafts that create, delete and repair a StatefulSet's pods. Each also has the writes of that pod's claims, so they are atomic.

use super::{Plan, identity};
use crate::controllers::owned_pods::replica::{REVISION_LABEL, Replica};
use crate::controllers::owned_pods::{self, BURST, OwnedPod, template};
use crate::runtime::budget;
use crate::runtime::change::{unchanged, update};
use crate::runtime::{Draft, Waiting};
use crate::world::PodPhase;
use eventstore::{Intent, Key};
use serde_json::{Value, json};
use types::json::{ensure_map, items, text};

const NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

impl Plan<'_> {
    /// Creates a pod from the set's template if `updated`, and else from the current revision. If it cannot, `waiting` says why.
    pub(super) fn create(&mut self, ordinal: i64, updated: bool) {
        let key = identity::pod_key(self.set, ordinal);
        let why = match self.world.get(&key) {
            Some(other) if other.object.is_terminating() => {
                Some("its predecessor is terminating".into())
            }
            Some(_) => Some("a pod that does not belong to this StatefulSet has its name".into()),
            None => self.claim_obstacle(&key),
        };
        if let Some(why) = why {
            let name = key.name.to_string();
            self.waiting
                .get_or_insert(Waiting::PodBlocked { name, why });
            return;
        }
        let older = (!updated).then(|| self.history.template(&self.current));
        let (template, revision) = match older.as_ref().and_then(Option::as_ref) {
            Some(older) => (older, &self.current),
            None => (&self.object["spec"]["template"], &self.history.latest),
        };
        let mut pod = template::from_template(self.set, template, &key.name);
        set_identity(&mut pod, &key, ordinal);
        pod["metadata"]["labels"][REVISION_LABEL] = json!(&**revision);
        self.complete_spec(&mut pod["spec"], &key);
        let mut draft = owned_pods::create(self.set, &key, pod, format!("create pod {}", key.name));
        self.create_claims(&key, &mut draft);
        self.retain_claims(&key, None, false, &mut draft);
        self.pods
            .insert(ordinal, Replica::created(revision.clone()));
        self.creations.push(draft);
    }

    /// Sets the host name and the subdomain. Each claim replaces the template's volume of its name.
    fn complete_spec(&self, spec: &mut Value, pod: &Key) {
        let spec = ensure_map(spec);
        spec.insert("hostname".into(), json!(&*pod.name));
        match self.spec.service_name.as_deref().unwrap_or("") {
            "" => spec.shift_remove("subdomain"),
            service => spec.insert("subdomain".into(), json!(service)),
        };
        let claims = self.claims_of(pod);
        if claims.is_empty() {
            return;
        }
        let claimed = claims.iter().map(|claim| {
            json!({ "name": claim.volume, "persistentVolumeClaim": { "claimName": &*claim.key.name } })
        });
        let is_claimed = |name: &str| claims.iter().any(|claim| claim.volume == name);
        let own = spec.get("volumes").map_or(&[][..], items).iter();
        let own = own.filter(|volume| !is_claimed(text(&volume["name"])));
        let volumes = claimed.chain(own.cloned()).collect();
        spec.insert("volumes".into(), volumes);
    }

    /// Does nothing if the pod is terminating, or if the decision has enough deletions.
    pub(super) fn delete(&mut self, ordinal: i64, why: &str) {
        let owned = self.pods.get(&ordinal).and_then(Replica::live);
        let Some(owned) =
            owned.filter(|_| self.deletions.len() < BURST && !self.deletion_budget.is_used_up())
        else {
            return;
        };
        let intent = format!("delete pod {}: {why}", owned.name());
        let mut draft = owned_pods::delete(self.set, owned.cached, intent);
        let (key, is_surplus) = (&owned.cached.object.key, !self.wanted.contains(&ordinal));
        let is_complete = self.retain_claims(key, Some(owned.cached), is_surplus, &mut draft);
        self.deletion_budget.admits(draft.weight());
        if !is_complete {
            // Repairs give the claims their owner first.
            return;
        }
        self.deletions.push(draft);
        self.deleted.insert(ordinal);
        match self.pods.get_mut(&ordinal) {
            Some(pod) if owned.outlasts_deletion() => pod.terminating = true,
            _ => drop(self.pods.remove(&ordinal)),
        }
    }

    /// Restores the identity labels and the claims of the pods that this decision leaves alone, and the claims that have no pod.
    pub(super) fn repair(&mut self) {
        let pods = self
            .pods
            .iter()
            .filter(|(at, _)| !self.deleted.contains(at));
        let drafts = pods.filter_map(|(ordinal, pod)| self.repair_pod(*ordinal, pod.stored?));
        let drafts = drafts.chain(self.release_claims_without_pods());
        self.repairs = budget::within(drafts.take(BURST)).collect();
    }

    fn repair_pod(&self, ordinal: i64, owned: OwnedPod) -> Option<Draft> {
        let (cached, key) = (owned.cached, &owned.cached.object.key);
        let is_surplus = !self.wanted.contains(&ordinal);
        let mut draft = Draft {
            intent: Intent::Update,
            expectations: Vec::new(),
            writes: Vec::new(),
        };
        if !is_surplus && owned.active() {
            if cached.meta.labels.get(NAME_LABEL) != Some(&key.name) {
                let mut pod = cached.object.to_value();
                set_identity(&mut pod, key, ordinal);
                draft.writes.push(update(cached, pod));
            }
            if owned.pod.phase == PodPhase::Pending {
                self.create_claims(key, &mut draft);
            }
        }
        self.retain_claims(key, Some(cached), is_surplus, &mut draft);
        if draft.writes.is_empty() {
            return None;
        }
        let what = format!("update the labels or claims of pod {}", key.name).into();
        draft.intent = Intent::Reconcile { what };
        draft
            .expectations
            .extend([unchanged(cached), unchanged(self.set)]);
        Some(draft)
    }
}

fn set_identity(pod: &mut Value, key: &Key, ordinal: i64) {
    let labels = ensure_map(&mut pod["metadata"]["labels"]);
    labels.insert(NAME_LABEL.into(), json!(&*key.name));
    labels.insert(INDEX_LABEL.into(), json!(ordinal.to_string()));
}

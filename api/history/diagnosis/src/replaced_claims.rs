//! Finds the claim that another has replaced, while its volume still exists. The workload is then ready, but without its data.
//!
//! This state is not among `health::defects`, and is no edge of the graph, because a plan, an undo's trial and the gate must not see it.

use std::sync::Arc;

use eventstore::{Envelope, Intent, Key};
use past::{Version, set_claims};
use protocol::{Health, shell_quote};
use types::json::{items, text};

use crate::health::{Defect, Fault, Source};
use crate::object::{Decoded, containers};
use crate::resources::{CLAIMS, DAEMON_SETS, DEPLOYMENTS, STATEFUL_SETS, VOLUMES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;

/// On the new claim. Its value is the earlier volume's name, so a copy of the manifest hides no later replacement.
const ABANDONED_VOLUME: &str = "reckon.dev/abandoned-volume";
/// The earlier claims of one name, and the earlier versions of a workload, that are searched.
const MAX_EARLIER: usize = 4;
/// Of one StatefulSet.
const MAX_REPLICAS: usize = 100;
/// The newest versions of a claim, among which its creation is looked for first.
const RECENT_VERSIONS: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// The claim was deleted, and created again.
    SameName,
    /// A workload mounts another claim in its place.
    OtherName,
}

#[derive(Clone)]
pub struct Predecessor {
    /// As it last was in use.
    claim: Decoded,
    pub manner: Manner,
    /// The claim's deletion, or the workload's change.
    pub cause: Version,
    /// The event since which the new claim has had its place.
    pub since: Arc<Envelope>,
}

/// One claim of a workload.
struct Mount<'a> {
    claim: String,
    volume: &'a str,
    paths: Vec<&'a str>,
    /// The replica of a StatefulSet that has this claim to itself.
    ordinal: Option<i64>,
}

impl Predecessor {
    pub fn of(scene: Scene, claim: &Decoded) -> Option<Self> {
        if claim.resource() != CLAIMS || claim.stored.is_terminating() || goes_with_a_pod(claim) {
            return None;
        }

        let created = creation(scene, claim, scene.at)?;
        of_same_name(scene, claim, &created).or_else(|| of_other_name(scene, claim, &created))
    }

    pub fn fault(&self) -> Fault {
        let earlier = match self.manner {
            Manner::SameName => "a claim that was deleted".to_owned(),
            Manner::OtherName => format!("the claim {}", self.claim.key().name),
        };
        let volume = volume_of(&self.claim);
        let text = format!("it replaces {earlier}, whose volume {volume} still exists");

        let defect = Defect {
            is_doubtful: true,
            ..Defect::new(Stage::Status, text.clone())
        };
        Fault::new((Health::Degraded, text), Source::Defect(defect))
    }

    /// The command that ends the state.
    pub fn acceptance(&self, claim: &Key) -> String {
        let object = shell_quote(&format!("pvc/{}", claim.name));
        let annotation = shell_quote(&format!("{ABANDONED_VOLUME}={}", volume_of(&self.claim)));
        let namespace = &claim.namespace;
        format!("kubectl annotate {object} -n {namespace} {annotation} --overwrite")
    }
}

/// Those claims of a workload or a pod that replace another.
pub fn of_workload(scene: Scene, workload: &Decoded) -> Vec<Key> {
    if !has_pod_spec(workload.resource()) {
        return Vec::new();
    }

    let keys = mounts(workload).into_iter();
    let keys = keys.map(|it| workload.sibling(CLAIMS, &it.claim));
    let replaces = |key: &Key| {
        let claim = is_readable(scene, key).then(|| scene.get(key)).flatten();
        claim.is_some_and(|it| Predecessor::of(scene, &it).is_some())
    };
    keys.filter(replaces).collect()
}

/// Of several earlier claims, the one that existed longest is the likeliest to have the data.
fn of_same_name(scene: Scene, claim: &Decoded, created: &Version) -> Option<Predecessor> {
    let key = claim.key();
    let mut found = Vec::new();
    let mut next = Some((claim.clone(), created.clone()));
    for _ in 0..MAX_EARLIER {
        let Some((successor, start)) = next.take() else {
            break;
        };
        let Some(deletion) = scene.reader.deletion(key, start.event.first - 1) else {
            break;
        };
        let before = deletion.event.first - 1;
        let Some(earlier) = scene.earlier(before).get(key) else {
            break;
        };
        if is_meant(claim, &earlier) {
            return None;
        }
        if is_meant(&successor, &earlier) || goes_with_a_pod(&earlier) {
            break;
        }

        next = creation(scene, &earlier, before).map(|start| (earlier.clone(), start));
        if has_volume(scene, &earlier) {
            found.push(Predecessor {
                claim: earlier,
                manner: Manner::SameName,
                cause: deletion,
                since: created.event.clone(),
            });
        }
    }

    let age_ms = |it: &Predecessor| it.cause.event.time.since_ms(it.claim.stored.stamps.created);
    found.into_iter().max_by_key(age_ms)
}

fn of_other_name(scene: Scene, claim: &Decoded, created: &Version) -> Option<Predecessor> {
    let name = &*claim.key().name;
    // A StatefulSet does not have the names of the claims that it makes.
    let places = [
        (STATEFUL_SETS, ""),
        (DEPLOYMENTS, name),
        (DAEMON_SETS, name),
    ];
    let mut workloads = places.into_iter().flat_map(|(resource, text)| {
        let prefix = claim.sibling(resource, "");
        let listed = is_readable(scene, &prefix).then(|| scene.starting_with(&prefix, text));
        listed.into_iter().flatten()
    });
    workloads.find_map(|it| in_workload(scene, &it, claim, created))
}

/// The claim that this workload had in the place of `claim`.
fn in_workload(
    scene: Scene,
    workload: &Decoded,
    claim: &Decoded,
    created: &Version,
) -> Option<Predecessor> {
    let present = mounts(workload);
    let own = present.iter().find(|it| it.claim == *claim.key().name)?;
    let key = workload.key();
    let edits = |after, to| {
        let changes = scene.reader.changes(key, after, to);
        changes.filter(|it| it.event.intent != Intent::Status)
    };

    // The new claim may have come before or after the workload's change.
    let before = created.event.first - 1;
    let earlier_moments = edits(0, before).filter(|it| it.record.before > 0);
    let earlier_moments = earlier_moments
        .take(MAX_EARLIER)
        .map(|it| it.event.first - 1);
    let (at, name) = std::iter::once(before)
        .chain(earlier_moments)
        .find_map(|at| {
            let then = scene.earlier(at).get(key)?;
            let mount = mounts(&then)
                .into_iter()
                .find(|it| it.is_in_place_of(own))?;
            let has_gone = present.iter().all(|it| it.claim != mount.claim);
            has_gone.then_some((at, mount.claim))
        })?;

    let earlier = scene.earlier(at).get(&claim.sibling(CLAIMS, &name))?;
    if is_meant(claim, &earlier) || goes_with_a_pod(&earlier) || !has_volume(scene, &earlier) {
        return None;
    }

    let has_earlier = |edit: &Version| {
        let after = edit.is_alive().then(|| scene.reader.after(edit)).flatten();
        after.is_some_and(|it| mounts(&it).iter().any(|mount| mount.claim == name))
    };
    let cause = edits(at, scene.at).take_while(|it| !has_earlier(it)).last();
    let cause = cause.filter(|it| !it.is_restore())?;
    let since = std::cmp::max_by_key(&cause.event, &created.event, |it| it.last).clone();
    Some(Predecessor {
        claim: earlier,
        manner: Manner::OtherName,
        cause,
        since,
    })
}

/// None if a restore or an undo put the claim back, or if history begins later.
/// The claim of a CronJob gets two versions from each run, through its condition `Unused`. Those are all read only if an earlier claim
/// had the name.
fn creation(scene: Scene, claim: &Decoded, at: u64) -> Option<Version> {
    let is_own = |it: &Version| it.record.uid == claim.stored.uid();
    let is_creation = |it: &Version| it.record.before == 0;
    let mut own = scene.reader.changes(claim.key(), 0, at).take_while(is_own);

    let recent = own.by_ref().take(RECENT_VERSIONS).find(is_creation);
    recent
        .or_else(|| scene.reader.first_change(claim.key(), at).filter(is_own))
        .or_else(|| own.find(is_creation))
        .filter(|it| is_creation(it) && !it.is_restore() && !it.is_baseline())
}

/// Whether the claim has the earlier one's data, was there first, or has been accepted without that data.
fn is_meant(claim: &Decoded, earlier: &Decoded) -> bool {
    let volume = volume_of(earlier);
    let source = &claim["spec"]["dataSource"];
    let is_clone =
        source["kind"] == "PersistentVolumeClaim" && source["name"] == *earlier.key().name;

    is_clone
        || claim["spec"]["volumeName"] == volume
        || claim["metadata"]["annotations"][ABANDONED_VOLUME] == volume
        || claim.stored.stamps.created < earlier.stored.stamps.created
}

/// That of a generic ephemeral volume does, and that of a replica which was scaled away under `whenScaled: Delete`.
fn goes_with_a_pod(claim: &Decoded) -> bool {
    let owners = items(&claim["metadata"]["ownerReferences"]);
    owners.iter().any(|it| it["kind"] == "Pod")
}

fn volume_of(claim: &Decoded) -> &str {
    text(&claim["spec"]["volumeName"])
}

/// It needs no right to volumes: the name is in the caller's own claim, and the undo of that claim's deletion tells as much.
fn has_volume(scene: Scene, claim: &Decoded) -> bool {
    let key = Key::new(VOLUMES, "", volume_of(claim));
    if !key.well_formed() {
        return false;
    }

    let reader = scene.reader;
    let volume = reader.retained(&key, reader.past.object(&key, scene.at));
    volume
        .flatten()
        .is_some_and(|it| it.to_value()["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"])
}

/// Most workloads have no such claim, so what cannot be read is no gap in their answers.
fn is_readable(scene: Scene, key: &Key) -> bool {
    scene.reader.may_see(key, scene.at) && scene.reader.records.is_recorded(key)
}

fn mounts<'a>(workload: &'a Decoded) -> Vec<Mount<'a>> {
    let pod = workload.template();
    let mount = |claim: String, volume: &'a str, ordinal: Option<i64>| {
        let all = containers(pod).flat_map(|it| items(&it["volumeMounts"]));
        let own = all.filter(|it| it["name"] == volume);
        Mount {
            claim,
            volume,
            paths: own.map(|it| text(&it["mountPath"])).collect(),
            ordinal,
        }
    };

    let mut mounts = Vec::new();
    for volume in items(&pod["spec"]["volumes"]) {
        if let Some(claim) = volume["persistentVolumeClaim"]["claimName"].as_str() {
            mounts.push(mount(claim.to_owned(), text(&volume["name"]), None));
        }
    }

    let spec = &workload["spec"];
    let prefixes = set_claims::prefixes(&workload.key().name, spec);
    for (template, prefix) in items(&spec["volumeClaimTemplates"]).iter().zip(prefixes) {
        let volume = text(&template["metadata"]["name"]);
        let ordinals = set_claims::ordinals(spec).take(MAX_REPLICAS);
        mounts.extend(ordinals.map(|it| mount(format!("{prefix}-{it}"), volume, Some(it))));
    }
    mounts
}

impl Mount<'_> {
    fn is_in_place_of(&self, other: &Mount) -> bool {
        let ordinals = self.ordinal.zip(other.ordinal);
        let shares_path = self.paths.iter().any(|it| other.paths.contains(it));
        (self.volume == other.volume || shares_path) && ordinals.is_none_or(|(own, its)| own == its)
    }
}

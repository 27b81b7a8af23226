//! A property over seeded histories: a recovery has the objects that a read of that revision gives, but for the stated exceptions.
//! `RECKON_SEEDS=from..to` runs other seeds.

use super::*;
use eventstore::{Digest, MAX_SUPPORTED_VERSION};
use replica::level_floor::FLOOR;
use std::collections::BTreeMap;

const POLICY: &str = "persistentVolumeReclaimPolicy";
const CLAIMS: &str = "persistentvolumeclaims a/";
const PREFIXES: [&str; 13] = [
    "example.com/widgets a/",
    "example.com/zones ",
    "apiextensions.k8s.io/customresourcedefinitions ",
    "configmaps a/",
    "pods a/",
    "nodes ",
    "events a/",
    "coordination.k8s.io/leases a/",
    "discovery.k8s.io/endpointslices a/",
    CLAIMS,
    "~clusterips ",
    "~revocations ",
    "~tokens ",
];

/// What a recovery records about itself.
const OWN_RECORDS: [&str; 2] = ["~lineage", "~node-handovers"];

type Objects = BTreeMap<Key, Value>;

struct Dice(Digest);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.chain(b"");
        usize::from(u16::from_le_bytes([self.0.0[0], self.0.0[1]])) % bound
    }

    fn name(&mut self) -> String {
        format!("{}o{}", PREFIXES[self.below(PREFIXES.len())], self.below(3))
    }
}

fn act(history: &History, dice: &mut Dice) {
    let (name, other, number) = (dice.name(), dice.name(), history.view().revision);
    if history.get(&name).is_null() {
        return match name.strip_prefix(CLAIMS) {
            Some(claim) => history.bind(claim, &format!("v{number}")),
            None => history.put(&name, json!({"spec": {"size": number}})),
        };
    }
    match dice.below(7) {
        0 => history.set(&name, "status.externalID", json!(number)),
        1 => history.set(
            &name,
            "metadata.finalizers",
            json!([format!("example.com/f{number}")]),
        ),
        2 if !other.starts_with('~') && !history.get(&other).is_null() => {
            history.own(&name, "Widget", &other)
        }
        3 => history.terminate(&name),
        4 | 5 => history.remove(&name),
        _ => history.set(&name, "spec.size", json!(number)),
    }
}

fn read_at(history: &History, revision: u64) -> Objects {
    let view = history.view();
    let resources = view
        .resources()
        .filter(|resource| !OWN_RECORDS.contains(&resource.as_str()));
    let pages = resources.map(|it| history.store.list_at(it, None, revision, .., usize::MAX));
    let objects = pages.flat_map(|page| page.unwrap().objects);
    objects.map(|it| (it.key.clone(), served(&it))).collect()
}

fn expected(then: &Objects, end: &Objects) -> Objects {
    let mut all = then.clone();
    all.retain(|key, _| !["~tokens", "~revocations"].contains(&key.resource.as_str()));
    // The uids that garbage collection would leave.
    let mut lasting = Vec::new();
    for _ in 0..8 {
        for metadata in then.values().map(|object| &object["metadata"]) {
            let owner = &metadata["ownerReferences"][0]["uid"];
            if metadata["deletionTimestamp"].is_null()
                && (owner.is_null() || lasting.contains(&owner))
            {
                lasting.push(&metadata["uid"]);
            }
        }
    }
    for (key, last) in end {
        if key.resource == "~revocations" {
            all.insert(key.clone(), last.clone());
        } else if key.resource == "persistentvolumes" {
            let volume = all.entry(key.clone()).or_insert_with(|| last.clone());
            if !then.contains_key(key) || !lasting.contains(&&volume["spec"]["claimRef"]["uid"]) {
                volume["spec"][POLICY] = json!("Retain");
            }
        }
    }
    all
}

/// A client that has the objects of revision `from`, and follows the changes from there.
fn watched(history: &History, from: u64, mut objects: Objects) -> Objects {
    let events = history.store.events(from + 1..=u64::MAX, 100).unwrap();
    let changes = events.iter().flat_map(|event| &event.objects);
    for change in changes.filter(|change| !OWN_RECORDS.contains(&change.key.resource.as_str())) {
        assert_eq!(
            objects.remove(&change.key),
            change.before.as_deref().map(served)
        );
        if let Some(after) = &change.after {
            assert!(change.before.iter().all(|it| it.uid() == after.uid()));
            objects.insert(change.key.clone(), served(after));
        }
    }
    objects
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_equals_the_moment() {
    let seeds = std::env::var("RECKON_SEEDS").unwrap_or_else(|_| "0..12".to_owned());
    let (from, to) = seeds.split_once("..").unwrap();
    for seed in from.parse::<u32>().unwrap()..to.parse().unwrap() {
        println!("seed {seed}");
        let mut dice = Dice(Digest::of(&[&seed.to_be_bytes()]));
        let level = 2 + seed % (MAX_SUPPORTED_VERSION - 1);
        let (mut old, mut moments) = (History::new(level), Vec::new());
        // The second archive has the first recovery's events, and the moment may precede them.
        for _ in 0..2 {
            for _ in 0..200 {
                act(&old, &mut dice);
                moments.push(old.view().revision);
            }
            let (at, end) = (moments[dice.below(moments.len())], old.view().revision);
            let (new, restored) = old.recover(at, true).await;
            let (found, last) = (read_at(&new, restored.revision), read_at(&old, end));
            let wanted = expected(&read_at(&old, at), &last);
            for key in found.keys().chain(wanted.keys()) {
                assert_eq!(
                    found.get(key),
                    wanted.get(key),
                    "seed {seed}: {key} at {at}"
                );
            }
            assert_eq!(watched(&new, end, last), found, "seed {seed}");
            assert_eq!(new.view().level, level.max(FLOOR), "seed {seed}");
            old = new;
        }
    }
}

//! Random histories against a naive model: a list of all changes, searched from end to end.

use crate::backup::Files;
use crate::builders::*;
use crate::folder::{TestStore, directory};
use eventstore::{Change, Command, Horizons, Key, Mutation, Object, Proposal, Text, Time};
use eventstore_disk::{Pruned, ReadError, Store, StoreConfig, Watch, WatchRequest};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

/// Every change and every event.
#[derive(Default)]
struct Model {
    changes: Vec<(Key, u64, Option<Arc<Object>>)>,
    /// (first, last, time)
    events: Vec<(u64, u64, Time)>,
}

impl Model {
    fn add(&mut self, applied: &[eventstore::Applied]) {
        for (event, _) in applied.iter().flat_map(|applied| &applied.events) {
            self.events.push((
                event.envelope.first,
                event.envelope.last,
                event.envelope.time,
            ));
            self.changes.extend(
                event
                    .objects
                    .iter()
                    .map(|folded| (folded.key.clone(), folded.revision, folded.after.clone())),
            );
        }
    }

    fn at(&self, revision: u64) -> BTreeMap<Key, Arc<Object>> {
        let mut objects = BTreeMap::new();
        for (key, _, after) in self.changes.iter().filter(|(_, at, _)| *at <= revision) {
            match after {
                Some(object) => objects.insert(key.clone(), object.clone()),
                None => objects.remove(key),
            };
        }
        objects
    }

    /// The changes that a watch must deliver: key, revision, and whether the object exists afterwards.
    fn watched(&self, request: &WatchRequest) -> Vec<(Key, u64, bool)> {
        let mine = self.changes.iter().filter(|(key, revision, _)| {
            *revision > request.from
                && key.resource == request.resource
                && request
                    .namespace
                    .as_ref()
                    .is_none_or(|namespace| key.namespace == *namespace)
                && request.name.as_ref().is_none_or(|name| key.name == *name)
        });
        mine.map(|(key, revision, after)| (key.clone(), *revision, after.is_some()))
            .collect()
    }

    fn is_end(&self, revision: u64) -> bool {
        revision == 0 || self.events.iter().any(|(_, last, _)| *last == revision)
    }
}

/// (resource, namespace, name, what)
type Put = (u8, u8, u8, u8);
/// A watch: (opened before group, resource, namespace, name, revisions back, batch)
type Opened = (usize, u8, Option<u8>, Option<u8>, u64, usize);

#[derive(Clone, Debug)]
struct Script {
    /// Groups of proposals of changes.
    groups: Vec<Vec<Vec<Put>>>,
    later_ms: Vec<i64>,
    watches: Vec<Opened>,
    /// Reads of the past: (position in history out of 255, limit, start key).
    past_reads: Vec<(u8, usize, u8)>,
    reopen: usize,
    /// Two rounds of pruning: the global horizon and one resource's, as positions in history out of 255.
    prunes: [(u8, u8); 2],
    prune_events: usize,
}

const GROUPS: usize = 40;

fn script() -> impl Strategy<Value = Script> {
    let change = (0..3u8, 0..3u8, 0..5u8, 0..8u8);
    let proposal = proptest::collection::vec(change, 0..5);
    let groups = proptest::collection::vec(proptest::collection::vec(proposal, 1..4), GROUPS);
    let watch = (
        0..GROUPS,
        0..3u8,
        proptest::option::of(0..3u8),
        proptest::option::weighted(0.2, 0..5u8),
        0..40u64,
        1..6usize,
    );
    let watches = proptest::collection::vec(watch, 8);
    let past_reads = proptest::collection::vec((any::<u8>(), 1..12usize, any::<u8>()), 24);
    (
        groups,
        proptest::collection::vec(0..1_500i64, GROUPS),
        watches,
        past_reads,
        0..GROUPS,
        any::<[(u8, u8); 2]>(),
        1..60usize,
    )
        .prop_map(
            |(groups, later_ms, watches, past_reads, reopen, prunes, prune_events)| Script {
                groups,
                later_ms,
                watches,
                past_reads,
                reopen,
                prunes,
                prune_events,
            },
        )
}

fn resource(number: u8) -> &'static str {
    ["configmaps", "apps/deployments", "nodes"][usize::from(number)]
}

fn key((of, namespace, name): (u8, u8, u8)) -> Key {
    // Names and namespaces that are prefixes of each other, because those expose ordering bugs.
    let names = ["a", "a-a", "a.a", "aa", "b"];
    let namespaces = if of == 2 {
        ["", "", ""]
    } else {
        ["n", "n-n", "nn"]
    };
    Key::new(
        resource(of),
        namespaces[usize::from(namespace)],
        names[usize::from(name)],
    )
}

fn proposal_of(number: u128, changes: &[Put], store: &Store) -> Proposal {
    let mut live: BTreeMap<Key, bool> = BTreeMap::new();
    let mut all = Vec::new();
    for (of, namespace, name, what) in changes {
        let key = key((*of, *namespace, *name));
        let exists = *live
            .entry(key.clone())
            .or_insert_with_key(|key| store.view().get(key).is_some());
        let removes = exists && *what < 4;
        live.insert(key.clone(), !removes);
        let body = eventstore::Body::cut(
            &serde_json::json!({"metadata": {"name": &*key.name}, "value": number.to_string()}),
        );
        let what = if removes {
            Mutation::Remove
        } else {
            Mutation::Put {
                body: body.unwrap(),
                delete_grace_s: None,
            }
        };
        all.push(Change { key, what });
    }
    proposal(number, Command::Objects(all))
}

fn drain(watch: &mut Watch, batch: usize, store: &Store, model: &Model) -> Vec<(Key, u64, bool)> {
    let newest = store.view().revision;
    let mut seen = Vec::new();
    for _ in 0..10_000 {
        match watch.ready(batch).unwrap() {
            Some(some) => {
                assert!(some.changes.len() <= batch && !some.changes.is_empty());
                assert!(
                    !some.at_event_end || model.is_end(some.revision),
                    "{} is not an event's last revision",
                    some.revision
                );
                assert!(
                    some.at_event_end || some.changes.last().unwrap().revision == some.revision
                );
                for change in &some.changes {
                    assert_eq!(change.object().revision(), change.revision);
                    assert_eq!(
                        change.after.is_some(),
                        change.kind() != eventstore_disk::ChangeKind::Deleted
                    );
                    let before = change.before.as_ref().map(|before| before.revision());
                    let known = model
                        .at(change.revision - 1)
                        .get(&change.key)
                        .map(|object| object.revision());
                    assert_eq!(before, known, "{} at {}", change.key, change.revision);
                    seen.push((change.key.clone(), change.revision, change.after.is_some()));
                }
            }
            None if watch.bookmark() == Some(newest) => return seen,
            None => {}
        }
    }
    panic!("the watch never ends: {watch:?}");
}

fn run(script: &Script) {
    let folder = tempfile::tempdir().unwrap();
    // A small watch cache, frequent key sets and few pending index changes, so that every code path runs.
    let config = StoreConfig {
        watch_cache_events: 7,
        key_set_threshold: 5,
        max_unindexed_changes: 7,
        ..StoreConfig::default()
    };
    let opened = directory(folder.path());
    let mut fixture = TestStore::open(&opened, config.clone());
    let mut model = Model::default();
    model.events.push((1, 1, START));
    let mut watches = Vec::new();
    for (number, group) in script.groups.iter().enumerate() {
        if number == script.reopen {
            let (view, clock) = (fixture.store.view(), fixture.clock);
            fixture.store.flush().unwrap();
            watches.clear();
            drop(fixture);
            fixture = TestStore::open(&opened, config.clone());
            fixture.clock = clock;
            let again = fixture.store.view();
            assert_eq!(
                (again.digest, again.position, again.round),
                (view.digest, view.position, view.round)
            );
            assert!(again.objects().eq(view.objects()) && again.resources().eq(view.resources()));
        }
        for (at, of, namespace, name, back, batch) in &script.watches {
            if *at == number {
                let request = WatchRequest {
                    resource: resource(*of).into(),
                    namespace: namespace.map(|namespace| key((*of, namespace, 0)).namespace),
                    name: name.map(|name| key((*of, 0, name)).name),
                    node: None,
                    labels: Vec::new(),
                    from: fixture.store.view().revision.saturating_sub(*back),
                };
                watches.push((
                    fixture.store.watch(request.clone()).unwrap(),
                    request,
                    *batch,
                ));
            }
        }
        fixture.clock = fixture.clock.plus_ms(script.later_ms[number]);
        // One entry per proposal, all in one group. Each is built from the state before the group.
        let proposals: Vec<_> = group
            .iter()
            .enumerate()
            .map(|(slot, changes)| {
                vec![proposal_of(
                    (100 * number + slot + 2) as u128,
                    changes,
                    &fixture.store,
                )]
            })
            .collect();
        model.add(&fixture.apply(proposals));
    }
    let store = &fixture.store;
    let current: Vec<_> = model.at(u64::MAX).into_values().collect();
    assert!(store.view().objects().eq(current.iter()));
    for (mut watch, request, batch) in watches {
        assert_eq!(
            drain(&mut watch, batch, store, &model),
            model.watched(&request),
            "{request:?}"
        );
    }
    for past_read in &script.past_reads {
        check_past_reads(store, &model, *past_read);
    }
    histories(store, &model);
    let verified = store.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!(
        (verified.events, verified.versions),
        (model.events.len() as u64, model.changes.len() as u64)
    );
    assert_eq!(verified.digest, store.view().digest);
    backed_up(script, store, &model, &opened, "copy");
    pruned(script, fixture, &mut model, &opened, config);
}

/// Checks that reads before the horizons are refused, and that all others are unchanged.
fn pruned(
    script: &Script,
    mut fixture: TestStore,
    model: &mut Model,
    opened: &Arc<dyn seams::Directory>,
    config: StoreConfig,
) {
    let newest = fixture.store.view().revision;
    let raise = proposal(1_000_000, Command::RaiseVersion { level: 2 });
    model.add(&fixture.apply(vec![vec![raise]]));
    for (number, (all, own)) in script.prunes.into_iter().enumerate() {
        let part = |part: u8| newest * u64::from(part) / 255;
        let asked = Horizons {
            all: part(all),
            resources: vec![(resource(1).into(), part(own))],
        };
        let prune = proposal(1_000_001 + number as u128, Command::Prune(asked));
        model.add(&fixture.apply(vec![vec![prune]]));
        // Prune partly, reopen after an unflushed step, and then finish.
        let half = fixture.store.prune(script.prune_events).unwrap();
        assert!(half.events <= 2 * script.prune_events as u64);
        let (view, clock) = (fixture.store.view(), fixture.clock);
        fixture.store.flush().unwrap();
        let _lost = fixture.store.prune(script.prune_events).unwrap();
        drop(fixture);
        fixture = TestStore::open(opened, config.clone());
        fixture.clock = clock;
        assert_eq!(fixture.store.view().retention, view.retention);
        for _ in 0..10_000 {
            if !fixture.store.prune(script.prune_events).unwrap().more {
                break;
            }
        }
        assert_eq!(fixture.store.prune(1_000).unwrap(), Pruned::default());
        for past_read in &script.past_reads {
            check_past_reads(&fixture.store, model, *past_read);
        }
        histories(&fixture.store, model);
        let verified = fixture.store.verify(0..=u64::MAX, |_| {}).unwrap();
        let horizon = fixture.store.horizon();
        let left = model.events.iter().filter(|(_, last, _)| *last >= horizon);
        assert_eq!(verified.events, left.count() as u64);
        assert_eq!(verified.digest, fixture.store.view().digest);
        backed_up(
            script,
            &fixture.store,
            model,
            opened,
            &format!("copy-{number}"),
        );
    }
}

/// Checks that a database loaded from a backup matches the model too.
fn backed_up(
    script: &Script,
    store: &Store,
    model: &Model,
    opened: &Arc<dyn seams::Directory>,
    name: &str,
) {
    let files = Files::of(store, 100 * script.prune_events);
    let copy = files.load(opened, name).unwrap();
    assert_eq!(copy.view().digest, store.view().digest);
    for past_read in &script.past_reads {
        check_past_reads(&copy, model, *past_read);
    }
    histories(&copy, model);
    let verified = copy.verify(copy.horizon()..=u64::MAX, |_| {}).unwrap();
    assert_eq!(verified.digest, store.view().digest);
}

/// Whether a read was refused as compacted.
fn refused<T: std::fmt::Debug>(result: Result<T, ReadError>) -> bool {
    match result {
        Err(ReadError::Compacted { asked, horizon }) => asked < horizon,
        other => panic!("read before the horizon: {other:?}"),
    }
}

fn check_past_reads(store: &Store, model: &Model, (part, limit, start): (u8, usize, u8)) {
    let newest = store.view().revision;
    let revision = newest * u64::from(part) / 255;
    let then = model.at(revision);
    let retention = store.view().retention.clone();
    if revision < retention.horizon() {
        assert!(refused(store.event_end(revision)));
        assert!(refused(store.event_at(revision)));
        assert!(refused(store.events(revision..=newest, limit)));
    }
    for of in 0..3 {
        let resource = resource(of);
        if revision < retention.horizon_of(resource) {
            assert!(refused(store.list_at(resource, None, revision, .., limit)));
            assert!(refused(store.object_at(&key((of, 0, 0)), revision)));
            let request = WatchRequest {
                resource: resource.into(),
                namespace: None,
                name: None,
                node: None,
                labels: Vec::new(),
                from: revision,
            };
            assert!(refused(store.watch(request)));
            continue;
        }
        let start = key((of, start % 3, start / 3 % 5));
        let from = (start.namespace.clone(), start.name.clone());
        let all: Vec<_> = then
            .values()
            .filter(|object| &*object.key.resource == resource)
            .cloned()
            .collect();
        let page = store
            .list_at(resource, None, revision, .., usize::MAX)
            .unwrap();
        assert_eq!(
            (&page.objects, page.more),
            (&all, false),
            "{resource} at {revision}"
        );
        let name = |object: &&Arc<Object>| (object.key.namespace.clone(), object.key.name.clone());
        let behind: Vec<_> = all
            .iter()
            .filter(|object| name(object) > from)
            .cloned()
            .collect();
        let page = store
            .list_at(
                resource,
                None,
                revision,
                (Bound::Excluded(from.clone()), Bound::Unbounded),
                limit,
            )
            .unwrap();
        assert_eq!(
            (&page.objects[..], page.more),
            (&behind[..limit.min(behind.len())], behind.len() > limit),
            "after {from:?}"
        );
        let mine: Vec<_> = all
            .iter()
            .filter(|object| object.key.namespace == start.namespace)
            .cloned()
            .collect();
        let page = store
            .list_at(resource, Some(&start.namespace), revision, .., usize::MAX)
            .unwrap();
        assert_eq!(
            page.objects, mine,
            "{resource} of {} at {revision}",
            start.namespace
        );
        let to: (Text, Text) = from.clone();
        let page = store
            .list_at(
                resource,
                Some(&start.namespace),
                revision,
                ..=to.clone(),
                usize::MAX,
            )
            .unwrap();
        let mine: Vec<_> = mine
            .iter()
            .filter(|object| name(object) <= to)
            .cloned()
            .collect();
        assert_eq!(page.objects, mine, "{resource} up to {to:?} at {revision}");
    }
    for (of, namespace, name) in [(0, 0, 0), (0, 1, 1), (1, 2, 2), (2, 0, 3), (2, 0, 4)] {
        let key = key((of, namespace, name));
        if revision < retention.horizon_of(&key.resource) {
            continue;
        }
        assert_eq!(
            store.object_at(&key, revision).unwrap().as_ref(),
            then.get(&key),
            "{key} at {revision}"
        );
    }
    if revision < retention.horizon() {
        return;
    }
    let holding = model
        .events
        .iter()
        .find(|(first, last, _)| (*first..=*last).contains(&revision));
    let event = store.event_at(revision).unwrap();
    assert_eq!(
        event.map(|event| (
            event.envelope.first,
            event.envelope.last,
            event.envelope.time
        )),
        holding.copied()
    );
    assert_eq!(
        store.event_end(revision).unwrap(),
        holding.map_or(0, |(_, last, _)| *last)
    );
    // Between two entries' clocks, and at them.
    let time = START.plus_ms(i64::from(part) * 117);
    let stamped = model
        .events
        .iter()
        .rev()
        .find(|(_, _, at)| *at <= time)
        .map(|(_, last, _)| *last);
    match stamped {
        Some(stamped) if stamped < retention.horizon() => {
            assert!(refused(store.revision_at(time)));
        }
        None if retention.horizon() > 0 => assert!(refused(store.revision_at(time))),
        stamped => assert_eq!(store.revision_at(time).unwrap(), stamped, "at {time}"),
    }
    if revision >= retention.complete_from() {
        let mut events = store.all_events(revision).unwrap();
        let mut ends = Vec::new();
        loop {
            let some = events.ready(limit).unwrap();
            assert!(some.len() <= limit);
            if some.is_empty() {
                break;
            }
            ends.extend(some.iter().map(|event| event.revision()));
        }
        let want: Vec<_> = model
            .events
            .iter()
            .map(|(_, last, _)| *last)
            .filter(|last| *last > revision)
            .collect();
        assert_eq!(ends, want, "events from {revision}");
    }
    let some: Vec<_> = store
        .events(revision..=newest, limit)
        .unwrap()
        .iter()
        .map(|event| event.revision())
        .collect();
    let want: Vec<_> = model
        .events
        .iter()
        .map(|(_, last, _)| *last)
        .filter(|last| *last >= revision)
        .take(limit)
        .collect();
    assert_eq!(some, want);
}

fn histories(store: &Store, model: &Model) {
    let mut keys: Vec<_> = model
        .changes
        .iter()
        .map(|(key, _, _)| key.clone())
        .collect();
    keys.sort();
    keys.dedup();
    for key in keys {
        let mut want: Vec<_> = model
            .changes
            .iter()
            .filter(|(of, revision, _)| {
                *of == key && *revision >= store.view().retention.horizon_of(&key.resource)
            })
            .map(|(_, revision, after)| (*revision, after.clone()))
            .collect();
        want.reverse();
        let mut got = Vec::new();
        loop {
            let before = got.last().map(|(revision, _)| *revision);
            let some = store.history(&key, before, 3).unwrap();
            if some.is_empty() {
                break;
            }
            for version in some {
                let known = model.at(version.revision - 1).remove(&key);
                assert_eq!(version.before, known, "{key} before {}", version.revision);
                assert!(
                    (version.event.envelope.first..=version.event.envelope.last)
                        .contains(&version.revision)
                );
                got.push((version.revision, version.after));
            }
        }
        assert_eq!(got, want, "{key}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]
    #[test]
    fn any_history(script in script()) {
        run(&script);
    }
}

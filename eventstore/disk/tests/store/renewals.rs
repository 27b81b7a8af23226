//! Plain renewals of Leases expire without a trace, and nothing else can.

use crate::backup::Files;
use crate::builders::*;
use crate::folder::{TestStore, directory};
use crate::pack::{at_level_7, next, prune, records, settle};
use eventstore::{
    Body, Change, Command, Envelope, Expected, Intent, Key, LEASES, Mutation, Proposal, RenewedBy,
    Retain, RetentionPolicy, Time, decode, encode,
};
use eventstore_disk::backup::{Base, Continue, LoadError, Loader, Merge, Segment};
use eventstore_disk::{ReadError, Store, StoreConfig, WatchRequest};
use seams::{Batch, Directory, Synced};
use serde_json::{Value, json};
use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

fn lease() -> Key {
    Key::new(LEASES, "default", "lock")
}

fn object(holder: &str, second: i64) -> Value {
    let time = Time::from_s(1_800_000_000 + second);
    json!({
        "kind": "Lease", "apiVersion": "coordination.k8s.io/v1",
        "metadata": {"name": "lock", "namespace": "default", "managedFields": [{"manager": "m", "time": time.to_string()}]},
        "spec": {"holderIdentity": holder, "renewTime": time.micro()},
    })
}

/// An update of the Lease, marked as a server marks it.
fn update(fixture: &TestStore, object: &Value) -> Proposal {
    let (view, key) = (fixture.store.view(), lease());
    let what = Mutation::Put {
        body: Body::cut(object).unwrap(),
        delete_grace_s: None,
    };
    let is = view
        .get(&key)
        .map_or(Expected::Absent, |it| Expected::Revision(it.revision()));
    let mut proposal = expecting(
        objects(next(fixture), vec![Change { key, what }]),
        &lease(),
        is,
    );
    proposal.mark_if_renewal(&view);
    proposal
}

fn expiring(directory: &Arc<dyn Directory>) -> TestStore {
    let mut fixture = at_level_7(directory);
    let policy = RetentionPolicy {
        renewals: Retain::AgeS(3_600),
        ..RetentionPolicy::default()
    };
    fixture.commit(proposal(
        3,
        Command::SetRetention {
            expected: None,
            policy,
        },
    ));
    fixture
}

/// Revisions 4 to 123: `a` takes the Lease at 4 and `b` at 64, every tenth revision is a ConfigMap's, and the rest are renewals.
fn renewed(directory: &Arc<dyn Directory>) -> TestStore {
    let mut fixture = expiring(directory);
    for revision in 4..124 {
        fixture.clock = START.plus_ms(1_000 * revision);
        let proposal = match revision % 10 {
            0 => objects(next(&fixture), vec![put(&map("m"), &revision.to_string())]),
            _ => update(&fixture, &object(holder(revision as u64), revision)),
        };
        fixture.commit(proposal);
    }
    fixture
}

fn holder(revision: u64) -> &'static str {
    if revision < 64 { "a" } else { "b" }
}

fn expire(fixture: &mut TestStore, before: u64) {
    fixture.commit(proposal(next(fixture), Command::ExpireRenewals { before }));
    settle(&fixture.store);
}

fn lease_revisions(store: &Store) -> Vec<u64> {
    let history = store.history(&lease(), None, usize::MAX).unwrap();
    history
        .iter()
        .rev()
        .map(|version| version.revision)
        .collect()
}

fn check_holders(store: &Store, revisions: std::ops::RangeInclusive<u64>) {
    for revision in revisions {
        let page = store.list_at(LEASES, None, revision, .., 10).unwrap();
        assert_eq!(
            page.objects[0].to_value()["spec"]["holderIdentity"],
            holder(revision)
        );
        assert_eq!(store.event_end(revision).unwrap(), revision);
        store.event_at(revision).unwrap().unwrap();
    }
    store.verify(0..=u64::MAX, |_| {}).unwrap();
    assert_eq!(store.damages().first(), None);
}

#[test]
fn only_a_change_of_the_times_is_a_renewal() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = expiring(&directory(folder.path()));
    let mut first = object("a", 0);
    first["metadata"]["annotations"] = json!({"time": "0", "renewTime": "0"});
    fixture.commit(update(&fixture, &first));
    for (pointer, value, expected) in [
        (
            "/spec/renewTime",
            json!("2030-01-01T00:00:00.000000Z"),
            true,
        ),
        (
            "/metadata/managedFields/0/time",
            json!("2030-01-01T00:00:00Z"),
            true,
        ),
        ("/spec/holderIdentity", json!("b"), false),
        ("/metadata/managedFields/0/manager", json!("other"), false),
        ("/metadata/annotations/time", json!("1"), false),
        ("/metadata/annotations/renewTime", json!("1"), false),
    ] {
        let mut changed = first.clone();
        *changed.pointer_mut(pointer).unwrap() = value;
        let is_marked = update(&fixture, &changed).intent == Intent::Renew(RenewedBy::Update);
        assert_eq!(is_marked, expected, "{pointer}");
    }
    let mut other = objects(next(&fixture), vec![put(&map("m"), "1")]);
    other.intent = Intent::Renew(RenewedBy::Update);
    assert!(fixture.apply(vec![vec![other]])[0].events.is_empty());

    let keep_all = |expected| Command::SetRetention {
        expected,
        policy: RetentionPolicy::default(),
    };
    let stale = proposal(999, keep_all(None));
    assert!(fixture.apply(vec![vec![stale]])[0].events.is_empty());
    let present = fixture.store.view().settings.policy.clone();
    fixture.commit(proposal(1_000, keep_all(present.map(Box::new))));
    first["spec"]["renewTime"] = json!("2030-01-01T00:00:00.000000Z");
    assert_eq!(
        update(&fixture, &first).intent,
        Intent::Update,
        "they are kept for ever"
    );
}

#[test]
fn renewals_leave_nothing_and_digests_stay() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = renewed(&directory);
    let digests = |store: &Store| {
        let digest = |at| (at, store.recorded_at(at).unwrap().unwrap().digest);
        BTreeMap::from_iter((1..124).map(digest))
    };
    let before = digests(&fixture.store);
    fixture.commit(proposal(
        124,
        Command::Hold {
            name: "h".into(),
            revision: 100,
        },
    ));
    expire(&mut fixture, 124);
    let held = (99..124).filter(|revision| revision % 10 != 0);
    assert_eq!(
        lease_revisions(&fixture.store),
        Vec::from_iter([4, 63, 64].into_iter().chain(held))
    );
    fixture.commit(proposal(126, Command::Release { name: "h".into() }));
    expire(&mut fixture, 126);
    assert_eq!(lease_revisions(&fixture.store), [4, 63, 64, 123]);
    assert_eq!(digests(&fixture.store), before);
    check_holders(&fixture.store, 4..=123);
    fixture.store.verify(35..=47, |_| {}).unwrap();

    let watch = |resource: &str| {
        fixture.store.watch(WatchRequest {
            resource: resource.into(),
            namespace: None,
            name: None,
            node: None,
            labels: Vec::new(),
            from: 15,
        })
    };
    assert_matches!(watch(LEASES), Err(ReadError::Compacted { .. }));
    fixture.store.flush().unwrap();
    drop(fixture);
    assert_eq!(records(&directory, "state", b"vcoordination").len(), 4);
    // The first three, the Lease's, the ConfigMap's, and those of the hold and the expiry.
    assert_eq!(records(&directory, "state", b"e").len(), 3 + 4 + 12 + 4);

    let store = Store::open(directory.clone(), "state", StoreConfig::default()).unwrap();
    check_holders(&store, 4..=123);
    let request = WatchRequest {
        resource: "configmaps".into(),
        namespace: None,
        name: None,
        node: None,
        labels: Vec::new(),
        from: 15,
    };
    let changes = store
        .watch(request)
        .unwrap()
        .ready(100)
        .unwrap()
        .unwrap()
        .changes;
    assert_eq!(changes.len(), 11);
}

#[test]
fn pruning_and_expiry_pass_each_other() {
    // The horizons of all, of Leases and of renewals, which move in this order or in reverse.
    for (all, leases, renewals) in [
        (35, 0, 110),
        (110, 0, 35),
        (20, 75, 110),
        (20, 110, 75),
        (66, 0, 66),
    ] {
        for expiry_first in [false, true] {
            let folder = tempfile::tempdir().unwrap();
            let directory = directory(folder.path());
            let mut fixture = renewed(&directory);
            if expiry_first {
                expire(&mut fixture, renewals);
            }
            prune(&mut fixture, all, &[(LEASES, leases)]);
            settle(&fixture.store);
            if !expiry_first {
                expire(&mut fixture, renewals);
            }
            check_holders(&fixture.store, all.max(leases)..=123);
            expire(&mut fixture, 125);
            prune(&mut fixture, 125, &[]);
            settle(&fixture.store);
            fixture.store.flush().unwrap();
            drop(fixture);
            let left = records(&directory, "state", b"vcoordination");
            assert_eq!(left.len(), 1, "{all} {leases} {renewals} {expiry_first}");
        }
    }
}

#[test]
fn an_ordinary_event_cannot_pass_as_a_renewal() {
    let relabel = |key: &[u8], value: &[u8]| {
        // A checksum, the format, the digest and the envelope.
        let mut envelope: Envelope = decode(&value[37..]).unwrap();
        envelope.intent = Intent::Renew(RenewedBy::Update);
        let payload = [&value[4..37], &encode(&envelope)].concat();
        let sum = crc32fast::hash(&[key, &payload].concat());
        [&sum.to_le_bytes()[..], &payload].concat()
    };
    // The revision, whether it is relabelled or removed, and the finding.
    for (revision, is_relabelled, expected) in [
        (30_u64, false, "at revision 21: the event is missing"),
        (64, false, "at revision 64: the event is missing"),
        (
            64,
            true,
            "at revision 64: the event's digest does not match",
        ),
        (115, false, "at revision 115: the event is missing"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let directory = directory(folder.path());
        let mut fixture = renewed(&directory);
        expire(&mut fixture, 110);
        fixture.store.flush().unwrap();
        drop(fixture);
        let disk = directory
            .open("state", &StoreConfig::default().disk)
            .unwrap();
        let (key, mut batch) = ([&b"e"[..], &revision.to_be_bytes()].concat(), Batch::new());
        if is_relabelled {
            batch.put(
                key.clone(),
                relabel(&key, &disk.get(&key).unwrap().unwrap()),
            )
        } else {
            batch.delete(key)
        }
        disk.write(batch, Synced::Yes).unwrap();
        drop(disk);
        let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
        let error = store.verify(0..=u64::MAX, |_| {}).unwrap_err().to_string();
        assert!(error.contains(expected), "{revision}: {error}");
    }
}

#[test]
fn a_renewal_that_changes_the_holder_is_found() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = renewed(&directory);
    let mut forged = update(&fixture, &object("c", 200));
    forged.intent = Intent::Renew(RenewedBy::Update);
    fixture.commit(forged);
    let verified = fixture
        .store
        .verify(0..=u64::MAX, |_| {})
        .unwrap_err()
        .to_string();
    let loaded = Files::of(&fixture.store, 2_000)
        .load(&directory, "again")
        .err()
        .unwrap()
        .to_string();
    for error in [verified, loaded] {
        assert!(
            error.contains("at revision 124 is marked as a renewal"),
            "{error}"
        );
    }
}

fn merge(files: &[Vec<u8>], hold: Option<u64>) -> Vec<Vec<u8>> {
    let mut segments = files.iter().map(|file| Segment::read(file).unwrap());
    let mut merge = Merge::begin(segments.next().unwrap(), hold);
    assert!(segments.all(|segment| merge.add(segment)));
    vec![merge.finish().unwrap().1]
}

#[test]
fn a_merge_keeps_the_holder_at_the_horizon_of_leases() {
    // At a renewal of each holder, at a ConfigMap's change, and at the change of holder.
    for horizon in [35, 75, 80, 64] {
        let folder = tempfile::tempdir().unwrap();
        let directory = directory(folder.path());
        let mut fixture = renewed(&directory);
        prune(&mut fixture, 0, &[(LEASES, horizon)]);
        settle(&fixture.store);
        let mut files = Files::of(&fixture.store, 1_500);
        files.segments = merge(&files.segments, None);
        let store = files.load(&directory, "loaded").unwrap();
        check_holders(&store, horizon + 1..=123);
    }
}

/// The caller then loads everything but the Leases.
#[test]
fn a_renewal_of_an_omitted_version_is_not_taken_for_a_forgery() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = renewed(&directory);
    let segments = merge(&Files::of(&fixture.store, 1_500).segments, None);
    prune(&mut fixture, 0, &[(LEASES, 95)]);
    settle(&fixture.store);
    let base = fixture.store.base_page(Some(Continue::at(70)));
    let base = vec![base.unwrap().unwrap().1];
    let error = Files { base, segments }.load(&directory, "loaded").err();
    assert!(
        matches!(error, Some(LoadError::NoBase { revision: 123, .. })),
        "{error:?}"
    );
}

#[test]
fn backups_hold_without_renewals() {
    let folder = tempfile::tempdir().unwrap();
    let directory = directory(folder.path());
    let mut fixture = renewed(&directory);
    let early = Files::of(&fixture.store, 1_500);
    let (_, exact_base) = fixture
        .store
        .base_page(Some(Continue::at(45)))
        .unwrap()
        .unwrap();
    let merged = |hold| merge(&early.segments, hold);
    expire(&mut fixture, 124);
    let (_, late_base) = fixture
        .store
        .base_page(Some(Continue::at(45)))
        .unwrap()
        .unwrap();
    assert_eq!(
        Base::read(&late_base).unwrap().head.settings,
        *fixture.store.view().settings
    );
    let files = |base: &[&Vec<u8>], segments| Files {
        base: base.iter().map(|page| (*page).clone()).collect(),
        segments,
    };
    let late = Files::of(&fixture.store, 1_500).segments;
    // The files, the first readable revision, and how many versions of the Lease there are from there on.
    for (number, (files, first, versions)) in [
        (files(&[], merged(None)), 4, 4),
        (files(&[], merged(Some(120))), 4, 7),
        (files(&[], late.clone()), 4, 5),
        (files(&[&exact_base], merged(None)), 46, 3),
        (files(&[&late_base], late), 46, 4),
        (files(&[&late_base], early.segments.clone()), 46, 70),
    ]
    .into_iter()
    .enumerate()
    {
        let store = files.load(&directory, &format!("loaded-{number}")).unwrap();
        assert_eq!(lease_revisions(&store).len(), versions, "{number}");
        assert!(store.view().objects().eq(fixture.store.view().objects()));
        assert!(store.view().expires_renewals());
        check_holders(&store, first..=123);
    }

    // A load may end at a renewal that has expired.
    let config = StoreConfig::default();
    let mut loader = Loader::new(&*directory, "part", &config, [])
        .unwrap()
        .up_to(45);
    loader
        .segment(Segment::read(&merged(None)[0]).unwrap())
        .unwrap();
    let view = loader.finish().unwrap();
    let digest = fixture.store.recorded_at(45).unwrap().unwrap().digest;
    assert_eq!((view.revision, view.digest), (45, digest));
    check_holders(
        &Store::open(directory.clone(), "part", config).unwrap(),
        4..=45,
    );
}

#[test]
fn the_horizon_may_lie_inside_an_event_that_follows_an_expired_renewal() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = renewed(&directory(folder.path()));
    // Revisions 124 to 126 are one event, and 127 replaces the renewal at 123.
    let changes = ["x", "y", "z"].map(|name| put(&map(name), "1"));
    fixture.commit(objects(next(&fixture), changes.into()));
    fixture.commit(update(&fixture, &object("b", 127)));
    expire(&mut fixture, 128);
    fixture.commit(update(&fixture, &object("b", 129)));
    expire(&mut fixture, 130);
    assert!(!lease_revisions(&fixture.store).contains(&123));
    prune(&mut fixture, 126, &[]);
    settle(&fixture.store);
    assert_eq!(fixture.store.horizon(), 126);
    check_holders(&fixture.store, 126..=126);
}

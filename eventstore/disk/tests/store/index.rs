//! The search index agrees with the events at every level, across a restore's gap, and follows pruning.

use crate::builders::*;
use crate::folder::{TestStore, directory};
use crate::pack::{at_level_7, next, prune, settle};
use eventstore::{Command, Intent, Key, server_events_key};
use eventstore_disk::{Group, IndexNode, Store};
use std::collections::BTreeMap;
use uuid::Uuid;

fn write(fixture: &mut TestStore, events: u64) {
    for event in 0..events {
        let key = |name: u64| Key::new("configmaps", format!("n{}", name % 3), format!("m{name}"));
        let mut changes = Vec::from_iter((0..97).map(|name| put(&key(name), "")));
        changes.push(put(&Key::namespace_object("n1"), ""));
        changes.push(put(&Key::new("~hidden", "", "h"), ""));
        changes.extend((event % 7 == 0).then(|| remove(&key(event % 97))));
        let actor = if event % 5 == 0 { user() } else { server() };
        fixture.commit(with_actor(objects(next(fixture), changes), actor));
    }
}

/// Compares the node at a revision with the events, and returns how many changes it has.
fn check(store: &Store, level: u8, revision: u64) -> usize {
    let node = store.index_node(level, revision).unwrap().unwrap();
    let mut expected: BTreeMap<Group, Vec<u64>> = BTreeMap::new();
    for event in store.recorded(1..=u64::MAX, usize::MAX).unwrap() {
        for record in event.envelope.happened.changes() {
            if node.revisions.contains(&record.revision) && !record.key.hidden() {
                let group = Group::of(&event.envelope, Some(record));
                expected.entry(group).or_default().push(record.revision);
            }
        }
    }
    let entries = node
        .entries
        .iter()
        .filter(|entry| !entry.group.resource.is_empty());
    assert_eq!(entries.clone().count(), expected.len());
    for entry in entries {
        assert_eq!(entry.count as usize, expected[&entry.group].len());
        if level == 0 {
            assert_eq!(
                Vec::from_iter(node.revisions_of(entry)),
                expected[&entry.group]
            );
        }
    }
    expected.values().map(Vec::len).sum()
}

#[test]
fn a_server_event_is_indexed_without_a_resource() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = at_level_7(&directory(folder.path()));
    let mut record = |key: Key| {
        let mut proposal = with_actor(objects(next(&fixture), vec![put(&key, "")]), server());
        proposal.intent = Intent::Reconcile {
            what: "server unreachable: a".into(),
        };
        fixture.commit(proposal)
    };
    let revision = record(server_events_key());
    record(Key::new("~hidden", "", "h"));
    write(&mut fixture, 100);
    settle(&fixture.store);

    let node = fixture.store.index_node(0, revision).unwrap().unwrap();
    let entries = node.entries.iter();
    let entries = entries.filter(|it| it.group.resource.is_empty());
    let entries = entries.filter(|it| it.group.writer == *server().name());
    let found = Vec::from_iter(entries.flat_map(|it| node.revisions_of(it)));
    assert_eq!(found, [revision]);
}

#[test]
fn every_level_counts_the_events_changes() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = at_level_7(&directory(folder.path()));
    write(&mut fixture, 100);
    settle(&fixture.store);
    assert_eq!(
        fixture.store.index_node(0, 8_192).unwrap(),
        None,
        "it is not full"
    );
    let restore = Command::Restored {
        cluster: Uuid::nil(),
        gap: 1 << 30,
        at: 5,
    };
    let resumed = fixture.commit(proposal(next(&fixture), restore));
    // A parent is built once a later node of the level below is.
    for gap in [1 << 19, 1 << 19] {
        write(&mut fixture, 90);
        fixture.commit(proposal(
            next(&fixture),
            Command::Restored {
                cluster: Uuid::nil(),
                gap,
                at: 5,
            },
        ));
    }
    settle(&fixture.store);

    let store = fixture.store.clone();
    let leaves: usize = [0, 4_096, 8_192]
        .iter()
        .map(|at| check(&store, 0, *at))
        .sum();
    assert_eq!(leaves, 100 * 98 + 15);
    for level in 1..IndexNode::LEVELS {
        assert_eq!(check(&store, level, 0), leaves);
    }
    assert!(check(&store, 0, resumed + 4_096) > 4_000);
    let leaf = store.index_node(0, resumed).unwrap().unwrap();
    let without_object = leaf
        .entries
        .iter()
        .find(|entry| entry.group.resource.is_empty());
    assert_eq!(
        Vec::from_iter(leaf.revisions_of(without_object.unwrap())),
        [resumed]
    );

    prune(&mut fixture, 5_000, &[]);
    settle(&store);
    assert_eq!(store.index_node(0, 0).unwrap(), None);
    assert!(store.index_node(0, 4_096).unwrap().is_some());
}

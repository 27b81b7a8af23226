//! Recoveries from archives of histories that are written straight into a store.

mod exceptions;
mod former_nodes;
mod handover;
mod random_histories;

use crate::harness::entry::entry;
use ::recovery::new_cluster::{RestoreOptions, Restored, restore};
use archive::secret_keys::SecretKeys;
use archive::{Archive, SEGMENT_BYTES, StoreSource, write};
use eventstore::{Actor, Body, Change, Command, Key, Mutation, Object, Position, View};
use eventstore_disk::{Store, StoreConfig};
use raft_storage::FileDirectory;
use serde_json::{Value, json};
use std::sync::Arc;
use tempfile::TempDir;
use uuid::Uuid;

/// A cluster's store. Each event is one second after the one before.
pub(super) struct History {
    pub(super) store: Store,
    /// The user who writes the next events. Empty for the cluster itself.
    user: &'static str,
    keys: SecretKeys,
    _folder: TempDir,
}

/// From `RESOURCE NAME` or `RESOURCE NAMESPACE/NAME`.
fn key(text: &str) -> Key {
    let (resource, name) = text.split_once(' ').unwrap();
    let (namespace, name) = name.split_once('/').unwrap_or(("", name));
    Key::new(resource, namespace, name)
}

/// The object as it is served, but for its `resourceVersion`.
fn served(object: &Object) -> Value {
    object.at_revision(0).to_value()
}

impl History {
    fn open(folder: TempDir) -> Self {
        let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
        Self {
            store,
            user: "",
            keys: SecretKeys::default(),
            _folder: folder,
        }
    }

    pub(super) fn new(level: u32) -> Self {
        let history = Self::open(tempfile::tempdir().unwrap());
        let cluster = Uuid::from_u128(7);
        history.apply(Command::Bootstrap { cluster, level });
        history.put("namespaces a", json!({}));
        history
    }

    fn view(&self) -> View {
        self.store.view()
    }

    pub(super) fn apply(&self, command: Command) {
        let index = self.view().position.index + 1;
        let mut entry = entry(index, command);
        if !self.user.is_empty() {
            entry.proposals[0].actor = user(self.user, "system:authenticated");
        }
        let applied = self
            .store
            .apply(vec![(Position { term: 1, index }, Some(entry))], &[]);
        assert_eq!(applied.unwrap()[0].events.len(), 1);
    }

    fn change(&self, name: &str, what: Mutation) {
        let key = key(name);
        self.apply(Command::Objects(vec![Change { key, what }]));
    }

    fn write(&self, name: &str, mut object: Value, delete_grace_s: Option<i64>) {
        object["metadata"]["name"] = json!(key(name).name);
        let body = Body::cut(&object).unwrap();
        self.change(
            name,
            Mutation::Put {
                body,
                delete_grace_s,
            },
        );
    }

    fn put(&self, name: &str, object: Value) {
        self.write(name, object, None);
    }

    /// Sets one field, given as `spec.nodeName`.
    fn set(&self, name: &str, path: &str, value: Value) {
        let mut object = self.get(name);
        *path
            .split('.')
            .fold(&mut object, |part, field| &mut part[field]) = value;
        self.put(name, object);
    }

    fn terminate(&self, name: &str) {
        self.write(name, self.get(name), Some(30));
    }

    fn remove(&self, name: &str) {
        self.change(name, Mutation::Remove);
    }

    /// Null if there is none.
    fn get(&self, name: &str) -> Value {
        self.view()
            .get(&key(name))
            .map_or(Value::Null, |it| served(it))
    }

    fn uid(&self, name: &str) -> Value {
        self.get(name)["metadata"]["uid"].take()
    }

    fn own(&self, name: &str, kind: &str, owner: &str) {
        let reference = json!({"kind": kind, "uid": self.uid(owner), "controller": true});
        self.set(name, "metadata.ownerReferences", json!([reference]));
    }

    /// Writes a claim in the namespace `a`, and its volume, whose policy is Delete.
    fn bind(&self, claim: &str, volume: &str) {
        let name = format!("persistentvolumeclaims a/{claim}");
        self.put(&name, json!({"spec": {"volumeName": volume}}));
        let reference = json!({"namespace": "a", "name": claim, "uid": self.uid(&name)});
        let spec = json!({"persistentVolumeReclaimPolicy": "Delete", "claimRef": reference});
        self.put(
            &format!("persistentvolumes {volume}"),
            json!({"spec": spec}),
        );
    }

    async fn recover(&self, at: u64, keep_workloads: bool) -> (Self, Restored) {
        let (archive, folder) = (Archive::in_memory(), tempfile::tempdir().unwrap());
        let source = StoreSource {
            store: self.store.clone(),
            segment_bytes: SEGMENT_BYTES,
        };
        write(&archive, &source, None, |_| {}).await.unwrap();
        let options = RestoreOptions {
            cluster: None,
            at: Some(at.to_string()),
            gap: 10,
            user: "tester".to_owned(),
            keep_workloads,
            full_history: false,
            secrets: self.keys.clone(),
            ..RestoreOptions::default()
        };
        let restored = restore(&archive, folder.path(), &options, |_, _| {})
            .await
            .unwrap();
        let new = Self::open(folder);
        new.store.verify(1..=restored.revision, |_| ()).unwrap();
        (new, restored)
    }
}

fn user(name: &str, group: &str) -> Actor {
    Actor::User {
        user: name.into(),
        groups: vec![group.into()],
        impersonator: None,
        client: "program/1".into(),
        address: "".into(),
    }
}

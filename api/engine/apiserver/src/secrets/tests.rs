//! Secrets through the write path and apply, with the keyring of one server.

use super::*;
use admission::Random;
use admission::plugins::Chain;
use admission::write::{Environment, Origin, Overlay, Prepared, Transaction, Write};
use eventstore::{
    Actor, Cause, Change, Command, Entry, Intent, Outcome, Position, Proposal, ProposalId, Salt,
    Time,
};
use futures::FutureExt;
use kinds::catalog::Catalog;
use replica::membership::stored;
use serde_json::json;
use types::write::Operation;

/// `hunter2`
const VALUE: &str = "aHVudGVyMg==";

struct Cluster {
    state: eventstore::State,
    secrets: Secrets,
    wrappers: Wrappers,
}

fn key(name: &str) -> Key {
    Key::new(SECRETS, "default", name)
}

fn secret(name: &str) -> Value {
    json!({
        "kind": "Secret", "apiVersion": "v1",
        "metadata": {"name": name, "namespace": "default", "labels": {"app": "db"}, "annotations": {"applied": "hunter2"}},
        "data": {"password": VALUE}, "type": "Opaque",
    })
}

fn wrappers() -> Wrappers {
    let file = KeyFile::Text(KeyFile::new_line(&SystemEntropy));
    Wrappers {
        key_file: Some(Arc::new(file)),
        kms: None,
    }
}

fn ready<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().unwrap()
}

impl Cluster {
    fn unencrypted() -> Self {
        let mut cluster = Self {
            state: eventstore::State::default(),
            secrets: Secrets::default(),
            wrappers: wrappers(),
        };
        let found = Command::Bootstrap {
            cluster: uuid::Uuid::nil(),
            level: eventstore::MAX_SUPPORTED_VERSION,
        };
        assert!(cluster.apply(Vec::new(), found));
        let namespace = stored::put(Key::namespace_object("default"), "Namespace", &json!({}));
        cluster.store(vec![namespace]);
        cluster
    }

    /// With the Secrets `a` and `b`.
    fn new() -> Self {
        let mut cluster = Self::unencrypted();
        cluster.add_generation(1);
        for name in ["a", "b"] {
            cluster.write(Origin::Client, name, Operation::Create(secret(name)));
        }
        cluster
    }

    fn add_generation(&mut self, number: u32) {
        let mut keyring = ready(Keyring::generate(number, &self.wrappers, &SystemEntropy)).unwrap();
        if let Some(earlier) = self.secrets.keyring() {
            keyring.merge(&earlier);
        }
        self.store(vec![State::On(keyring.header().active.clone()).change()]);
        self.secrets.set_keyring(keyring);
    }

    /// Without a new current version.
    fn shred(&mut self, name: &str, last_generation: u32) {
        let shred = Shred {
            namespace: "default".into(),
            name: name.into(),
            epoch: 1,
            last_generation,
        };
        self.store(vec![shred.change()]);
        let mut keyring = Keyring::clone(&self.secrets.keyring().unwrap());
        keyring.erase_shredded(self.state.view());
        self.secrets.set_keyring(keyring);
    }

    fn apply(&mut self, expectations: Vec<Expectation>, command: Command) -> bool {
        let index = self.state.view().position.index + 1;
        let proposal = Proposal {
            id: ProposalId {
                uuid: uuid::Uuid::nil(),
                attempt: index as u32,
            },
            actor: Actor::Server { name: "s".into() },
            cause: Cause::default(),
            intent: Intent::Update,
            first_sent: index,
            salt: Salt::default(),
            expectations,
            command,
        };
        let entry = Entry {
            clock: Time::from_s(1),
            proposals: vec![proposal],
        };
        let applied = self.state.apply(Position { term: 1, index }, &entry);
        matches!(applied.outcomes[0].1, Outcome::Accepted { .. })
    }

    fn store(&mut self, changes: Vec<Change>) {
        assert!(self.apply(Vec::new(), Command::Objects(changes)));
    }

    /// The error is a status code.
    fn prepare(&self, origin: Origin, name: &str, operation: Operation) -> Result<Prepared, u16> {
        let env = Environment {
            origin,
            actor: Actor::Server { name: "s".into() },
            requester: None,
            dry_run: false,
            now: Time::from_s(1),
            random: Random::new(|| 4),
            plugins: Arc::new(Chain::builtin(300)),
            dynamic: Default::default(),
            service_cidr: "10.96.0.0/16".into(),
            sealer: Some(self.secrets.sealer()),
        };
        let catalog = Catalog::builtin();
        let write = Write::new(catalog.by_resource(SECRETS).unwrap(), key(name), operation);
        let mut transaction = Transaction::new(&env, Overlay::new(self.state.view().clone()));
        let written = transaction.write(write);
        written.map_err(|refusal| refusal.status.code)?;
        Ok(transaction.finish())
    }

    fn propose(&mut self, prepared: Prepared) -> bool {
        self.apply(prepared.expectations, Command::Objects(prepared.changes))
    }

    fn write(&mut self, origin: Origin, name: &str, operation: Operation) {
        let prepared = self.prepare(origin, name, operation).unwrap();
        assert!(!prepared.changes.is_empty());
        assert!(self.propose(prepared));
    }

    fn stored(&self, name: &str) -> Arc<Object> {
        self.state.view().get(&key(name)).unwrap().clone()
    }

    fn open(&self, object: &Arc<Object>) -> Result<Value, OpenFailure> {
        let opened = self.secrets.open(object);
        Ok(opened.map_err(|error| error.failure)?.to_value())
    }
}

#[test]
fn a_sealed_secret_opens_to_the_bytes_of_an_unencrypted_one() {
    let mut cluster = Cluster::unencrypted();
    let create = || Operation::Create(secret("a"));
    cluster.write(Origin::Client, "a", create());
    let plain = cluster.stored("a");
    assert!(Arc::ptr_eq(&cluster.secrets.open(&plain).unwrap(), &plain));
    let cluster = Cluster::new();
    let sealed = cluster.stored("a");
    let text = str::from_utf8(&sealed.bytes).unwrap();
    assert!(!text.contains(VALUE) && !text.contains("hunter2"), "{text}");
    assert!(text.contains(r#""labels":{"app":"db"}"#) && text.contains(r#""type":"Opaque""#));
    assert_eq!(cluster.secrets.open(&sealed).unwrap().body(), plain.body());
}

#[test]
fn an_unchanged_update_changes_nothing() {
    let cluster = Cluster::new();
    let stored = cluster.stored("a");
    for (origin, object) in [
        (Origin::Client, cluster.open(&stored).unwrap()),
        (Origin::Controller, stored.to_value()),
    ] {
        let prepared = cluster.prepare(origin, "a", Operation::Update(object));
        assert!(prepared.unwrap().changes.is_empty());
    }
}

#[test]
fn a_controller_edits_metadata_with_and_without_the_key() {
    for has_key in [true, false] {
        let mut cluster = Cluster::new();
        let with_key = cluster.secrets.clone();
        if !has_key {
            cluster.secrets = Secrets::default();
        }
        let mut edited = cluster.stored("a").to_value();
        edited["metadata"]["finalizers"] = json!(["example.com/hold"]);
        edited["metadata"]["annotations"] = json!({"added": "1"});
        cluster.write(Origin::Controller, "a", Operation::Update(edited));
        let opened = with_key.open(&cluster.stored("a")).unwrap().to_value();
        assert_eq!(opened["data"]["password"], VALUE);
        assert_eq!(opened["metadata"]["finalizers"][0], "example.com/hold");
        let annotations = json!({"applied": "hunter2", "added": "1"});
        assert_eq!(opened["metadata"]["annotations"], annotations);
    }
}

#[test]
fn without_the_key_a_client_can_only_delete() {
    let mut cluster = Cluster::new();
    cluster.secrets = Secrets::default();
    let stored = cluster.stored("a");
    assert_eq!(cluster.open(&stored), Err(OpenFailure::Unavailable));
    assert!(cluster.secrets.fault(cluster.state.view()).is_some());
    let shown = cluster.secrets.show(&stored);
    assert_eq!(shown["unreadable"], "key unavailable");
    assert!(shown.get(SEALED).is_none());
    for (name, operation) in [
        ("a", Operation::Update(secret("a"))),
        ("a", Operation::Update(stored.to_value())),
        ("c", Operation::Create(secret("c"))),
    ] {
        let prepared = cluster.prepare(Origin::Client, name, operation);
        assert_eq!(prepared.err(), Some(503));
    }
    cluster.write(Origin::Client, "a", Operation::Delete(Default::default()));
    assert!(cluster.state.view().get(&key("a")).is_none());
}

#[test]
fn a_sealed_part_cannot_be_supplied_or_moved() {
    let mut cluster = Cluster::new();
    let mut copy = cluster.stored("a").to_value();
    copy["metadata"] = json!({"name": "c", "namespace": "default"});
    let restored = cluster.prepare(Origin::Restore, "c", Operation::Create(copy.clone()));
    assert_eq!(restored.err(), Some(500));
    cluster.write(Origin::Client, "c", Operation::Create(copy));
    let opened = cluster.open(&cluster.stored("c")).unwrap();
    assert!(opened.get("data").is_none() && opened.get(SEALED).is_none());
}

#[test]
fn a_lagging_server_stores_neither_plaintext_nor_a_shredded_key() {
    let create = |cluster: &Cluster| {
        let prepared = cluster.prepare(Origin::Client, "c", Operation::Create(secret("c")));
        prepared.unwrap()
    };
    let mut cluster = Cluster::unencrypted();
    let before_enabling = create(&cluster);
    cluster.add_generation(1);
    assert!(!cluster.propose(before_enabling));
    let before_shred = create(&cluster);
    cluster.shred("c", 1);
    assert!(!cluster.propose(before_shred));
    assert!(cluster.propose(create(&cluster)));
    assert_eq!(
        cluster.open(&cluster.stored("c")).unwrap()["data"]["password"],
        VALUE
    );
}

#[test]
fn a_shred_erases_one_name_from_every_generation_and_from_the_file() {
    let mut cluster = Cluster::new();
    let (first, other) = (cluster.stored("a"), cluster.stored("b"));
    cluster.wrappers = wrappers();
    cluster.add_generation(2);
    let mut changed = secret("a");
    changed["data"]["user"] = "eA==".into();
    cluster.write(Origin::Client, "a", Operation::Update(changed));
    let second = cluster.stored("a");
    assert_ne!(generation_of(&first), generation_of(&second));
    assert!(cluster.open(&first).is_ok() && cluster.open(&second).is_ok());
    let before = cluster.secrets.keyring().unwrap();
    cluster.shred("a", 2);

    let file = cluster.secrets.keyring().unwrap().to_file(&SystemEntropy);
    let error = ready(Keyring::read(&file, &wrappers())).err().unwrap();
    assert!(error.contains("does not have the key"), "{error}");
    let mut read = ready(Keyring::read(&file, &cluster.wrappers)).unwrap();
    read.merge(&before);
    cluster.secrets.set_keyring(read);
    for version in [&first, &second] {
        assert_eq!(cluster.open(version), Err(OpenFailure::Shredded));
        assert_eq!(cluster.secrets.show(version)["unreadable"], "shredded");
    }
    assert_eq!(cluster.open(&other).unwrap()["data"]["password"], VALUE);
}

#[test]
fn keys_and_nonces_differ_when_the_threads_generator_repeats() {
    /// As after each restore of one memory snapshot.
    struct Repeating;
    impl Entropy for Repeating {
        fn fill(&self, bytes: &mut [u8]) {
            bytes.fill(7);
        }

        fn fill_secret(&self, bytes: &mut [u8]) {
            SystemEntropy.fill_secret(bytes);
        }
    }

    let [first_key, second_key] = [(); 2].map(|()| KeyFile::new_line(&Repeating));
    assert_ne!(first_key, second_key);

    let keyring = ready(Keyring::generate(1, &wrappers(), &Repeating)).unwrap();
    let generation = keyring.header().active.generation;
    let secrets = Secrets::new(Arc::new(Repeating));
    secrets.set_keyring(keyring);
    let [first, second] = [(); 2].map(|()| {
        let mut sealed = secret("a");
        secrets
            .seal_in((generation, 0), &key("a"), &mut sealed)
            .unwrap();
        sealed
    });
    assert_ne!(first[SEALED], second[SEALED]);
}

/// Every release must open what this one has written.
#[test]
fn the_formats_are_pinned() {
    struct Counting(std::sync::atomic::AtomicU8);
    impl Entropy for Counting {
        fn fill(&self, bytes: &mut [u8]) {
            bytes.fill_with(|| self.0.fetch_add(1, std::sync::atomic::Ordering::Relaxed));
        }
    }
    let entropy = Arc::new(Counting(0.into()));
    let wrappers = Wrappers {
        key_file: Some(Arc::new(KeyFile::Text(KeyFile::new_line(&*entropy)))),
        kms: None,
    };
    let keyring = ready(Keyring::generate(1, &wrappers, &*entropy)).unwrap();
    let file = eventstore::Digest::of(&[&keyring.to_file(&*entropy)]).to_string();
    let (secrets, generation) = (Secrets::new(entropy), keyring.header().active.generation);
    secrets.set_keyring(keyring);
    let mut sealed = secret("a");
    secrets
        .seal_in((generation, 3), &key("a"), &mut sealed)
        .unwrap();
    assert_eq!(
        file,
        "fc8416e88d189dd1e1a67a6917af7f8e9be20753212dc558e23d354b959c096d"
    );
    let expected = "1:4746454443424140:3:lJWWl5iZmpucnZ6fi2uOOBo3gDJCYf0p9K60mE9Em+2K+/mqebsv+Gr/jwPrrURxXW17U7DOIGc3oC7El5voPmKmyB8H4c+QQ7jS\
                    MGBFZ6ffky/KJxsaABl4DecylgVAyqMFXw==";
    assert_eq!(sealed[SEALED], expected);
}

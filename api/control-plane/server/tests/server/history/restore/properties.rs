//! Restores and undos after seeded random histories of two users, with custom resources, owners, finalizers and claims.

use super::*;
use eventstore::Digest;
use std::ops::Range;
use types::json::{entries, text};

const RESOURCES: [&str; 4] = [
    "configmaps",
    "secrets",
    "persistentvolumeclaims",
    "example.com/runs",
];
const HOLD: &str = "example.com/hold";

/// By `RESOURCE/NAMESPACE/NAME`.
type Objects = BTreeMap<String, Value>;

struct History<'a> {
    server: &'a Server,
    namespace: String,
    draws: u64,
    /// The uids of the objects that bob has deleted.
    deleted_by_bob: BTreeSet<String>,
}

impl<'a> History<'a> {
    /// The namespace is the seed, so every message has it.
    async fn start(server: &'a Server, seed: u64) -> Self {
        let namespace = format!("seed-{seed}");
        put(server, NAMESPACES, json!({"metadata": {"name": namespace}})).await;
        furnished(server, &namespace).await;
        let mut history = Self {
            server,
            namespace,
            draws: 0,
            deleted_by_bob: BTreeSet::new(),
        };
        history.write(&["setup"], 20).await;
        history.release().await;
        history
    }

    fn below(&mut self, end: usize) -> usize {
        self.draws += 1;
        Digest::of(&[self.namespace.as_bytes(), &self.draws.to_be_bytes()]).0[0] as usize % end
    }

    fn path(&self, resource: &str) -> String {
        match resource.split_once('/') {
            Some((group, plural)) => {
                format!("/apis/{group}/v1/namespaces/{}/{plural}", self.namespace)
            }
            None => format!("{NAMESPACES}/{}/{resource}", self.namespace),
        }
    }

    async fn at(&self, revision: u64) -> Objects {
        let mut objects = Objects::new();
        for resource in RESOURCES {
            for object in listed(
                self.server,
                &format!(
                    "/at/{revision}{}?labelSelector=creator",
                    self.path(resource)
                ),
                |_| true,
            )
            .await
            {
                objects.insert(
                    format!(
                        "{resource}/{}/{}",
                        self.namespace,
                        text(&object["metadata"]["name"])
                    ),
                    object,
                );
            }
        }
        objects
    }

    /// Waits until the controllers have nothing left to do, so that a seed always gives the same history.
    async fn settled(&self) -> Objects {
        for _ in 0..2_000 {
            let objects = self.at(self.server.replica().view().revision).await;
            let exists = |owner: &Value| {
                objects
                    .values()
                    .any(|it| it["metadata"]["uid"] == owner["uid"])
            };
            let is_settled = |object: &Value| {
                if is_alive(object) {
                    owners(object).iter().all(exists)
                } else {
                    object["metadata"]["finalizers"] == json!([HOLD])
                }
            };
            if objects.values().all(is_settled) {
                return objects;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{} does not settle", self.namespace);
    }

    /// Every label's value starts with the name of its writer, and is unique.
    async fn write(&mut self, users: &[&str], steps: usize) {
        for _ in 0..steps {
            let objects = self.settled().await;
            let (user, resource, name) = (
                users[self.below(users.len())],
                RESOURCES[self.below(4)],
                format!("o{}", self.below(3)),
            );
            let (collection, value) = (self.path(resource), format!("{user}-{}", self.draws));
            let existing = objects.get(&format!("{resource}/{}/{name}", self.namespace));
            let (request, body) = match (existing, self.below(10)) {
                (None, _) => (
                    format!("POST {collection}"),
                    self.new_object(resource, &name, &value, &objects).await,
                ),
                (Some(object), _) if !is_alive(object) => (
                    format!("PATCH {collection}/{name}"),
                    json!({"metadata": {"finalizers": null}}),
                ),
                (Some(object), choice @ 0..3) => {
                    self.deleted_by_bob
                        .extend((user == "bob").then(|| object["metadata"]["uid"].to_string()));
                    (
                        format!("DELETE {collection}/{name}"),
                        json!({"propagationPolicy": if choice == 0 { "Orphan" } else { "Background" }}),
                    )
                }
                (Some(_), 3) if resource == RESOURCES[3] => (
                    format!("PATCH {collection}/{name}/status"),
                    json!({"status": {"by": value}}),
                ),
                (Some(_), _) => (
                    format!("PATCH {collection}/{name}"),
                    json!({"metadata": {"labels": {format!("l{}", self.below(3)): value}}}),
                ),
            };
            write_as(self.server, user, &request, body).await;
        }
    }

    async fn new_object(
        &mut self,
        resource: &str,
        name: &str,
        value: &str,
        others: &Objects,
    ) -> Value {
        let mut object = match resource {
            "configmaps" => json!({"data": {"by": value}, "immutable": self.below(2) == 0}),
            "secrets" => json!({"stringData": {"by": value}}),
            "persistentvolumeclaims" => claim(name),
            _ => with(&a_run(name), "spec", json!({"by": value})),
        };
        object["metadata"] = json!({"name": name, "labels": {"creator": value}, "finalizers": Vec::from_iter((self.below(5) == 0).then_some(HOLD))});
        let choice = self.below(12);
        match others
            .iter()
            .filter(|(_, other)| is_alive(other))
            .nth(choice)
        {
            Some((key, _)) => owned_by(
                &self.server.get(&self.object_path(key)).await.1,
                true,
                object,
            ),
            None => object,
        }
    }

    fn object_path(&self, key: &str) -> String {
        let (resource, name) = key.split_once(&format!("/{}/", self.namespace)).unwrap();
        format!("{}/{name}", self.path(resource))
    }

    /// Finishes every deletion, as the owner of the finalizer would. False if there was none.
    async fn release(&self) -> bool {
        let mut has_released = false;
        while let Some((key, _)) = self
            .settled()
            .await
            .into_iter()
            .find(|(_, object)| !is_alive(object))
        {
            patch(
                self.server,
                &self.object_path(&key),
                json!({"metadata": {"finalizers": null}}),
            )
            .await;
            has_released = true;
        }
        has_released
    }
}

fn is_alive(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_null()
}

fn owners(object: &Value) -> &[Value] {
    types::json::items(&object["metadata"]["ownerReferences"])
}

/// What the users wrote.
fn written(object: Option<&Value>) -> Option<Value> {
    let (object, metadata) = (object?, &object?["metadata"]);
    let owners = Value::from_iter(
        owners(object)
            .iter()
            .map(|owner| json!([owner["kind"], owner["name"]])),
    );
    Some(json!([
        is_alive(object),
        metadata["labels"],
        metadata["finalizers"],
        owners,
        object["data"],
        object["immutable"],
        object["spec"]
    ]))
}

fn differing<'a>(one: &'a Objects, other: &'a Objects) -> BTreeSet<&'a String> {
    one.keys()
        .chain(other.keys())
        .filter(|key| written(one.get(*key)) != written(other.get(*key)))
        .collect()
}

fn named(done: &Value, lists: &[&str]) -> BTreeSet<String> {
    let notes = lists
        .iter()
        .flat_map(|list| types::json::items(&done[list]));
    notes.map(|note| text(&note["key"]).to_owned()).collect()
}

/// `RECKON_SEEDS=from..to` runs others.
fn more_seeds() -> Range<u64> {
    let range = std::env::var("RECKON_SEEDS").unwrap_or_else(|_| "12..150".to_owned());
    let (from, to) = range.split_once("..").unwrap();
    from.parse().unwrap()..to.parse().unwrap()
}

async fn check_restores(seeds: Range<u64>) {
    let server = server().await;
    define_runs(&server).await;
    for seed in seeds {
        let mut history = History::start(&server, seed).await;
        let (then, at) = (history.settled().await, newest(&server).await);
        history.write(&["ann", "bob"], 25).await;
        let request = json!({"at": at.to_string(), "namespace": history.namespace, "waitSeconds": 0, "runFinalizers": true});
        for round in 0.. {
            let before = history.settled().await;
            let done = restore(&server, request.clone()).await;
            let (now, named) = (
                history.settled().await,
                named(&done, &["left", "warnings", "differences"]),
            );
            for key in differing(&then, &now) {
                assert!(named.contains(key), "{key} differs in silence: {done}");
            }
            for revision in done["revisions"].as_array().unwrap() {
                let shown = history.at(revision.as_u64().unwrap()).await;
                for (key, data) in then
                    .iter()
                    .filter(|(key, _)| key.starts_with("secrets") || key.starts_with("persistent"))
                {
                    let owner = then.iter().find(|(_, it)| {
                        owners(data)
                            .iter()
                            .any(|owner| owner["uid"] == it["metadata"]["uid"])
                    });
                    let has_returned = owner.is_some_and(|(owner, _)| {
                        !before.contains_key(owner) && shown.contains_key(owner)
                    });
                    assert!(
                        !has_returned || shown.get(key).is_some_and(is_alive),
                        "the owner of {key} is alone at {revision}: {done}"
                    );
                }
            }
            // Naming a difference is no substitute for removing it, once no finalizer is in the way.
            if !history.release().await && done["left"] == json!([]) {
                assert_eq!(differing(&then, &now), BTreeSet::new(), "{done}");
                break;
            }
            assert!(round < 8, "seed {seed} is never restored: {done}");
        }
    }
}

async fn check_undos(seeds: Range<u64>) {
    let server = server().await;
    define_runs(&server).await;
    for seed in seeds {
        let mut history = History::start(&server, seed).await;
        let (then, since) = (
            history.settled().await,
            (newest(&server).await + 1).to_string(),
        );
        let is_alone = seed % 3 == 0;
        history
            .write(if is_alone { &["ann"] } else { &["ann", "bob"] }, 25)
            .await;
        history.release().await;
        let before = history.settled().await;
        let mut request = json!({"undo": {"user": "ann", "since": since}, "namespace": history.namespace, "waitSeconds": 0, "runFinalizers": true});
        let mut done = restore(&server, request.clone()).await;
        let conflicts = named(&done, &["conflicts"]);
        if !conflicts.is_empty() {
            assert!(
                !is_alone && history.settled().await == before,
                "seed {seed}: {done}"
            );
            request["undo"]["skipConflicts"] = json!(true);
            done = restore(&server, request.clone()).await;
        }
        // Running the command again finishes what had to wait for a finalizer.
        for _ in 0..8 {
            if history.release().await || done["left"] != json!([]) {
                done = restore(&server, request.clone()).await;
            }
        }
        let now = history.settled().await;
        if is_alone {
            assert_eq!(differing(&then, &now), BTreeSet::new(), "{done}");
        }
        let labels = |objects: &Objects, user: &str| {
            let all = objects.iter().flat_map(|(key, object)| {
                entries(&object["metadata"]["labels"])
                    .map(move |(_, value)| (key.clone(), text(value).to_owned()))
            });
            BTreeSet::from_iter(all.filter(|(_, value)| value.starts_with(user)))
        };
        let lost = &labels(&before, "bob") - &labels(&now, "bob");
        assert_eq!(lost, BTreeSet::new(), "bob's changes are lost: {done}");
        for (key, object) in then.iter().filter(|(_, object)| {
            history
                .deleted_by_bob
                .contains(&object["metadata"]["uid"].to_string())
        }) {
            let creator = |object: &Value| object["metadata"]["labels"]["creator"].clone();
            assert_ne!(
                now.get(key).map(creator),
                Some(creator(object)),
                "bob's deletion of {key} is lost: {done}"
            );
        }
        for (key, value) in labels(&now, "ann") {
            assert!(
                conflicts.contains(&key) || named(&done, &["left"]).contains(&key),
                "{key} keeps {value}: {done}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_leaves_no_difference_that_it_does_not_name() {
    check_restores(0..12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_keeps_the_changes_of_everybody_else() {
    check_undos(0..12).await;
}

/// In this history, ann orphans a claim and then labels it, and the undo needs a second run.
#[tokio::test(flavor = "multi_thread")]
async fn a_second_run_of_an_undo_keeps_the_owner_that_the_first_gave_back() {
    check_undos(45..46).await;
}

/// In this history, ann creates a claim, and deletes it while she holds the finalizer of a terminating object.
#[tokio::test(flavor = "multi_thread")]
async fn a_claim_whose_creation_is_undone_holds_nothing_back() {
    check_undos(87..88).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn full_restores_after_more_histories() {
    check_restores(more_seeds()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn full_undos_after_more_histories() {
    check_undos(more_seeds()).await;
}

//! The recovery key on whole servers: what it opens, what its replacement closes, damaged backups, and the status.

mod custody;
mod kept_keys;

use super::merge::{Unstored, with_unstored_writes};
use super::*;
use crate::harness::{Place, Setup, caller_as, kms, lead, start};
use apiserver::secrets::{KeyFile, Keyring, SECRETS, Wrappers};
use archive::recovery_key::{Bundle, BundleEntry, BundleSet, Record, RecoveryKey};
use archive::secret_keys::{self, SecretKeys};
use archive::{Chains, Report, keyring, select_cluster, unlock, verify};
use eventstore::{Key, Object, View};
use futures::TryStreamExt;
use http_body_util::{BodyExt, Full};
use object_store::ObjectStoreExt;
use object_store::path::Path;
use seams::{MemoryHub, SystemEntropy};
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

const SET_KEY: &str = "/reckon/v1/recovery-key";
const SHRED: &str = "/reckon/v1/shred?namespace=default&name=a";

/// A cluster with the Secret `a`, in which only the last server has the CA's key. Backups come from the first.
struct Scene {
    servers: Vec<Server>,
    hub: MemoryHub,
    folder: tempfile::TempDir,
    ca_pem: String,
}

impl Scene {
    async fn single() -> Self {
        Self::start(&["s1"], Setup::default()).await
    }

    async fn start(names: &[&str], setup: Setup) -> Self {
        Self::start_adjusted(names, setup, |_| {}).await
    }

    async fn start_adjusted(names: &[&str], setup: Setup, adjust: impl Fn(&mut Place)) -> Self {
        let (folder, hub) = (tempfile::tempdir().unwrap(), MemoryHub::default());
        let ca = rcgen::generate_simple_self_signed(Vec::new()).unwrap();
        let (ca_key, line) = (
            folder.path().join("ca.key"),
            KeyFile::new_line(&SystemEntropy),
        );
        fs::write(&ca_key, ca.signing_key.serialize_pem()).unwrap();
        let starting = names.iter().map(|name| {
            let file = folder.path().join(name);
            fs::write(&file, &line).unwrap();
            let mut setup = setup.clone();
            setup.encryption.key_file = Some(KeyFile::Path(file));
            let mut place = Place {
                setup,
                authority: (
                    ca.cert.pem(),
                    (Some(name) == names.last()).then(|| ca_key.clone()),
                ),
                ..Place::first(name, names, &hub)
            };
            adjust(&mut place);
            start(place)
        });
        let servers = futures::future::join_all(starting).await;
        let scene = Self {
            servers,
            hub,
            folder,
            ca_pem: ca.cert.pem(),
        };
        scene.servers[0].founded().await;
        scene.until(0, "/readyz", |text| text == "ok").await;
        let secret = json!({"metadata": {"name": "a"}, "data": {"k": "MQ=="}});
        scene
            .post("/api/v1/namespaces/default/secrets", secret)
            .await;
        scene
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn id(&self) -> Uuid {
        self.servers[0].replica().view().cluster
    }

    fn secret(&self) -> Arc<Object> {
        let view = self.servers[0].replica().view();
        view.get(&Key::new(SECRETS, "default", "a"))
            .unwrap()
            .clone()
    }

    async fn post(&self, path: &str, body: Value) -> Value {
        let (code, answer) = self.servers[0].json("POST", path, body).await;
        assert!(code < 300, "{answer}");
        answer
    }

    /// Also returns the warnings.
    async fn new_key(&self) -> (RecoveryKey, Value) {
        let key = RecoveryKey::generate();
        let body = json!({"publicKey": key.public_key(), "replace": true});
        (key, self.post(SET_KEY, body).await["warnings"].take())
    }

    /// The old keys stay in the files.
    async fn rotate(&self) {
        let line = KeyFile::new_line(&SystemEntropy);
        for server in &self.servers {
            let path = self.path(server.replica().name());
            let old = fs::read_to_string(&path).unwrap_or_default();
            fs::write(path, line.clone() + &old).unwrap();
        }
        self.post("/reckon/v1/encryption/rotate", json!({})).await;
    }

    async fn until(&self, server: usize, path: &str, holds: impl Fn(&str) -> bool) {
        let mut text = String::new();
        for _ in 0..600 {
            let (_, answer) = self.servers[server].get(path).await;
            text = answer
                .as_str()
                .map_or_else(|| answer.to_string(), str::to_owned);
            if holds(text.trim()) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("timed out at {text}");
    }

    async fn until_status_has(&self, server: usize, part: &str) {
        self.until(server, "/reckon/v1/status", |text| text.contains(part))
            .await;
    }

    async fn download(&self, what: &str, after: u64) -> Option<Bytes> {
        let path = format!("/reckon/v1/backup/{what}?after={after}");
        let body = self.servers[0].open(&path).await.collect().await;
        Some(body.unwrap().to_bytes()).filter(|file| !file.starts_with(b"{"))
    }

    async fn back_up(&self, archive: &Archive) {
        write(archive, self, None, |_| {}).await.unwrap();
    }

    async fn verify(&self, archive: &Archive) -> Report {
        let chains = Chains::of(archive, self.id()).await.unwrap();
        verify(archive, &chains, self.folder.path(), |_| {})
            .await
            .unwrap()
    }

    async fn files(&self, archive: &Archive, kind: &str) -> Vec<Path> {
        let files = archive
            .store
            .list(Some(&format!("{}/{kind}", self.id()).into()));
        files
            .map_ok(|file| file.location)
            .try_collect()
            .await
            .unwrap()
    }
}

#[async_trait]
impl Source for Scene {
    async fn end(&self) -> Result<archive::End, ArchiveError> {
        Ok(self.servers[0].replica().view().into())
    }

    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        Ok(self.id())
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let page = self.servers[0]
            .replica()
            .store()
            .base_page(from)
            .map_err(failed)?;
        Ok(page.map(|(_, page)| page.into()))
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        Ok(self
            .download("events", after)
            .await
            .map_or(Next::Nothing, Next::Segment))
    }

    async fn keyring_after(&self, after: u64) -> Result<Option<Bytes>, ArchiveError> {
        Ok(self.download("keys", after).await)
    }

    async fn bundles_after(&self, after: u64) -> Result<Option<BundleSet>, ArchiveError> {
        let file = self.download("recovery", after).await;
        Ok(file.map(|file| eventstore::decode(&file).unwrap()))
    }
}

/// Whether these keys decrypt a version, for a reader that ignores the record of shreds.
async fn opens(key_file: &Option<KeyFile>, copies: &[Bytes], secret: &Arc<Object>) -> bool {
    let wrappers = Wrappers {
        key_file: Some(Arc::new(key_file.clone().unwrap())),
        kms: None,
    };
    let keys = SecretKeys {
        keyring: secret_keys::unlock(copies, &wrappers).await.ok().flatten(),
        ..SecretKeys::default()
    };
    keys.secrets(&View::default()).open(secret).is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_old_keys_no_copied_keyring_opens_a_shredded_secret() {
    let (scene, archive) = (Scene::single().await, Archive::in_memory());
    let ((old, _), shredded) = (scene.new_key().await, scene.secret());
    scene.back_up(&archive).await;
    let copied = unlock(&archive, scene.id(), &old).await.unwrap();
    assert!(opens(&copied.secrets_key, &copied.keyring, &shredded).await);

    scene.post(SHRED, json!({})).await;
    let (early, warnings) = scene.new_key().await;
    assert!(
        warnings.to_string().contains("secrets rotate"),
        "{warnings}"
    );
    scene.rotate().await;
    scene.back_up(&archive).await;
    let rotated = unlock(&archive, scene.id(), &early).await.unwrap();
    assert!(opens(&rotated.secrets_key, &rotated.keyring, &scene.secret()).await);

    let (new, warnings) = scene.new_key().await;
    assert_eq!(warnings, json!([]));
    scene.back_up(&archive).await;
    let now = unlock(&archive, scene.id(), &new).await.unwrap();
    assert_eq!(scene.files(&archive, "recovery").await.len(), 1);
    let all_it_has = now.servers[0].secrets_key.clone().map(KeyFile::Text);
    assert!(opens(&all_it_has, &now.keyring, &scene.secret()).await);
    for keyring in [&copied.keyring, &rotated.keyring, &now.keyring] {
        assert!(!opens(&all_it_has, keyring, &shredded).await);
    }
    let error = unlock(&archive, scene.id(), &old).await.err().unwrap();
    assert!(error.to_string().contains("wrong recovery key"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrator_sets_a_valid_key() {
    let (server, key) = (server().await, RecoveryKey::generate());
    let (admin, other) = ("system:masters", RecoveryKey::generate().public_key());
    let rule = json!({"apiGroups": ["reckon.dev"], "resources": ["*"], "verbs": ["*"]});
    let role = json!({"metadata": {"name": "ops"}, "rules": [rule]});
    let binding = json!({
        "metadata": {"name": "ops"}, "roleRef": {"kind": "ClusterRole", "name": "ops"}, "subjects": [{"kind": "Group", "name": "ops"}],
    });
    for (resource, object) in [("clusterroles", role), ("clusterrolebindings", binding)] {
        let path = format!("/apis/rbac.authorization.k8s.io/v1/{resource}");
        assert_eq!(server.json("POST", &path, object).await.0, 201);
    }
    for (group, public_key, expected) in [
        ("ops", key.public_key(), 403),
        (admin, key.to_file(), 400),
        (admin, other[..100].to_owned(), 400),
        (admin, key.public_key(), 200),
        (admin, key.public_key(), 200),
        (admin, other, 409),
    ] {
        let body = json!({"publicKey": public_key}).to_string();
        let request = http::Request::post(SET_KEY)
            .body(Full::new(body.into()))
            .unwrap();
        let (code, _, answer) = server.ask(request, caller_as(Some(("ann", group)))).await;
        assert!(
            code == expected && !answer.to_string().contains("SECRET"),
            "{answer}"
        );
    }
    assert_eq!(
        Record::of(&server.replica().view()).unwrap().public_key,
        key.public_key()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_names_lost_key_files_and_the_next_backup_repairs_them() {
    let (scene, archive) = (Scene::single().await, Archive::in_memory());
    scene.back_up(&archive).await;
    assert!(scene.verify(&archive).await.warnings[0].contains("has no CA"));
    scene.new_key().await;
    scene.back_up(&archive).await;
    for kind in ["keyring", "recovery"] {
        for state in ["missing", "damaged"] {
            let file = scene.files(&archive, kind).await.remove(0);
            archive.store.delete(&file).await.unwrap();
            if state == "damaged" {
                archive.store.put(&file, "other".into()).await.unwrap();
            }
            let wrong = scene.verify(&archive).await.wrong.join("; ");
            assert!(wrong.contains(kind) && wrong.contains(state), "{wrong}");
            scene.back_up(&archive).await;
        }
    }
    let report = scene.verify(&archive).await;
    assert!(
        report.wrong.is_empty() && report.warnings.is_empty(),
        "{report:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bundle_that_the_history_does_not_name_is_not_used() {
    let (scene, archive) = (Scene::single().await, Archive::in_memory());
    let (key, _) = scene.new_key().await;
    let foreign = Bundle {
        ca_key: Some("another key".to_owned()),
        secrets_key: Some(KeyFile::new_line(&SystemEntropy)),
        ..Bundle::default()
    };
    let foreign = foreign.seal(&key.public_key()).unwrap();
    let written = write(&archive, &scene, None, |_| {}).await.unwrap();
    // The record is then read from a base.
    let when = archive::new_base::When::Now;
    let base = archive::new_base::write(&archive, &scene, &written, None, when).await;
    assert!(base.unwrap().is_some());
    let real = scene.files(&archive, "recovery").await.remove(0);
    let name = format!(
        "{}/recovery/{}-{}",
        scene.id(),
        u64::MAX,
        BundleEntry::digest_of(&foreign)
    );
    archive
        .store
        .put(&name.into(), foreign.clone().into())
        .await
        .unwrap();
    let opened = unlock(&archive, scene.id(), &key).await.unwrap();
    assert_eq!(opened.servers.len(), 1);
    assert!(opens(&opened.secrets_key, &opened.keyring, &scene.secret()).await);
    assert_eq!(
        opened.ca.unwrap().key,
        fs::read_to_string(scene.path("ca.key")).unwrap()
    );

    archive.store.put(&real, foreign.into()).await.unwrap();
    let error = unlock(&archive, scene.id(), &key).await.err().unwrap();
    assert!(error.to_string().contains("bundle is damaged"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_stores_nothing_never_costs_the_older_copy() {
    let (scene, unstored) = (Scene::single().await, Arc::<Unstored>::default());
    let archive = with_unstored_writes(unstored.clone());
    scene.new_key().await;
    scene.back_up(&archive).await;
    for kind in ["keyring", "recovery"] {
        for (fault, succeeds) in [(&unstored.lost, false), (&unstored.conflicts, true)] {
            match kind {
                "keyring" => drop(scene.post(SHRED, json!({})).await),
                _ => drop(scene.new_key().await),
            }
            let before = scene.files(&archive, kind).await;
            fault.store(1, Ordering::Relaxed);
            let written = write(&archive, &scene, None, |_| {}).await;
            let after = scene.files(&archive, kind).await;
            assert_eq!(
                (written.is_ok(), after != before, after.len()),
                (succeeds, succeeds, 1),
                "{kind}: {written:?}"
            );
        }
    }
    assert!(scene.verify(&archive).await.wrong.is_empty());
    unstored.conflicts.store(usize::MAX, Ordering::Relaxed);
    let error = archive.put_new(&"any".into(), "".into()).await.unwrap_err();
    assert!(
        error.to_string().contains("does not have the file"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn every_server_reports_recoverability_and_lost_key_files() {
    let folder = tempfile::tempdir().unwrap();
    let archive = begun(&folder);
    let scene = Scene::start(
        &["s1", "s2", "s3"],
        Setup {
            archive: Some(archive.url().to_owned()),
            ..Setup::default()
        },
    )
    .await;
    lead(&scene.servers, 0).await;
    let keyring_file = scene.servers[1].data_dir().join(Keyring::FILE);
    scene.until(1, "/readyz", |text| text == "ok").await;
    fs::remove_file(&keyring_file).unwrap();
    scene.until_status_has(1, "has no recovery key").await;
    let (key, _) = scene.new_key().await;
    scene
        .until(1, "/metrics", |page| {
            page.contains("\nreckon_recoverable 1\n")
        })
        .await;
    assert_eq!(keyring::load(&archive, scene.id()).await.unwrap().len(), 1);

    scene.until(1, "/readyz", |_| keyring_file.exists()).await;
    for file in ["s1", "s2", "s3", "ca.key"] {
        fs::remove_file(scene.path(file)).unwrap();
    }
    scene
        .until_status_has(1, r#""s3","message":"the key file of the Secrets is lost"#)
        .await;
    scene
        .until(2, "/metrics", |page| {
            page.contains("\nreckon_lost_key_files 2\n")
        })
        .await;

    // A new backup has the lost keys, and the bundle of a server that is away.
    let other = Archive::in_memory();
    scene.hub.cut("s3", true);
    scene.back_up(&other).await;
    scene.hub.cut("s3", false);
    let opened = unlock(&other, scene.id(), &key).await.unwrap();
    assert!(opened.servers.len() == 3 && opened.ca.is_some());
    assert!(opens(&opened.secrets_key, &opened.keyring, &scene.secret()).await);

    scene.rotate().await;
    scene
        .until(1, "/reckon/v1/status", |text| {
            !text.contains("Secrets is lost")
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_is_the_descendant_and_unrelated_clusters_are_listed() {
    let (folder, archive) = (tempfile::tempdir().unwrap(), Archive::in_memory());
    let back_up = async |store: &Store| {
        let source = StoreSource {
            store: store.clone(),
            segment_bytes: SEGMENT_BYTES,
        };
        write(&archive, &source, None, |_| {}).await.unwrap()
    };
    let (first, unrelated) = tokio::join!(server(), server());
    back_up(first.replica().store()).await;
    for name in ["child", "grandchild"] {
        let (made, store) = restored(&archive, &folder.path().join(name), None, 10)
            .await
            .unwrap();
        back_up(&store).await;
        assert_eq!(select_cluster(&archive, None).await.unwrap(), made.cluster);
    }
    let id = back_up(unrelated.replica().store()).await.cluster;
    let error = select_cluster(&archive, None)
        .await
        .unwrap_err()
        .to_string();
    assert!(
        error.contains(&format!("{id} (up to 20")) && error.contains("--cluster"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_kms_the_key_opens_the_ca_and_the_secrets_need_the_kms() {
    let (folder, archive, mut setup) = (
        tempfile::tempdir().unwrap(),
        Archive::in_memory(),
        Setup::default(),
    );
    setup.encryption.kms_endpoint = Some(kms::serve(&folder.path().join("kms")).0);
    let kms = security::encryption::wrappers(&setup.encryption).unwrap();
    let scene = Scene::start(&["s1"], setup).await;
    let (key, _) = scene.new_key().await;
    scene.back_up(&archive).await;
    let opened = unlock(&archive, scene.id(), &key).await.unwrap();
    assert!(opened.ca.is_some() && opened.servers[0].secrets_key.is_none());
    let without = secret_keys::unlock(&opened.keyring, &Wrappers::default()).await;
    assert!(without.err().unwrap().contains("--kms-endpoint"));
    assert!(
        secret_keys::unlock(&opened.keyring, &kms)
            .await
            .unwrap()
            .is_some()
    );
}

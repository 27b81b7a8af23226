//! A recovery key that a server has made counts only once it has been collected.

use super::*;
use archive::recovery_key::Custody;
use eventstore::VERSION_KEY_CUSTODY;
use tokio::time::sleep;

const ON_SERVER: &str = "the recovery key is still in";
const MISSING: &str = "the recovery key may have been lost with the files of s3";
const VERIFIED: &str = "/reckon/v1/recovery-key?verified=true";
/// Longer than any server takes to act on a change.
const SETTLED: Duration = Duration::from_secs(15);

/// Three servers that archive, led by `s1`. `s3` has the files that `--init` makes.
struct Cluster {
    scene: Scene,
    key: RecoveryKey,
    archive: Archive,
    pki: tempfile::TempDir,
    _backups: tempfile::TempDir,
}

impl Cluster {
    async fn start(max_level: u32) -> Self {
        let (backups, pki) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (archive, key) = (begun(&backups), RecoveryKey::generate());
        fs::write(pki.path().join(RecoveryKey::FILE), key.to_file()).unwrap();
        fs::write(pki.path().join(RecoveryKey::PUBLIC_FILE), key.public_key()).unwrap();

        let setup = Setup {
            archive: Some(archive.url().to_owned()),
            max_level,
            ..Setup::default()
        };
        // No server has the CA's key, so a removal costs no other key.
        let scene = Scene::start_adjusted(&["s1", "s2", "s3"], setup, |place| {
            if place.name == "s3" {
                place.setup.ca_file = pki.path().join("ca.crt");
                place.authority.1 = None;
            }
        })
        .await;
        lead(&scene.servers, 0).await;

        let cluster = Self {
            scene,
            key,
            archive,
            pki,
            _backups: backups,
        };
        cluster.is_not_recoverable(ON_SERVER).await;
        cluster
    }

    fn custody(&self) -> Option<Custody> {
        let view = self.scene.servers[0].replica().view();
        Record::of(&view).unwrap().custody
    }

    fn delete(&self, name: &str) {
        fs::remove_file(self.pki.path().join(name)).unwrap();
    }

    async fn remove_holder(&self) {
        self.scene.hub.cut("s3", true);
        let path = "/reckon/v1/members/s3/remove?force=true";
        self.scene.post(path, json!({})).await;
    }

    async fn verify(&self, key: &RecoveryKey) -> u16 {
        let body = json!({"publicKey": key.public_key()});
        self.scene.servers[0].json("POST", VERIFIED, body).await.0
    }

    /// The leader and a follower agree, in the status and the metrics, and keep that verdict.
    async fn verdicts(&self, part: &str, gauge: u8) -> Vec<Value> {
        sleep(SETTLED).await;
        for server in 0..2 {
            self.scene.until_status_has(server, part).await;
        }
        sleep(SETTLED).await;

        let mut verdicts = Vec::new();
        for server in &self.scene.servers[..2] {
            let (_, page) = server.get("/metrics").await;
            let line = format!("\nreckon_recoverable {gauge}\n");
            assert!(page.as_str().unwrap().contains(&line), "{part}");
            verdicts.push(server.get("/reckon/v1/status").await.1["recovery"].take());
        }
        verdicts
    }

    async fn is_not_recoverable(&self, why: &str) {
        for verdict in self.verdicts(&format!(r#""reason":"{why}"#), 0).await {
            assert_eq!(verdict["recoverable"], false, "{verdict}");
            assert_eq!(verdict["upTo"], Value::Null, "{verdict}");
            assert_eq!(verdict["uncollectedKey"], verdict["reason"], "{verdict}");
            assert!(!verdict["warnings"].to_string().contains(why), "{verdict}");
        }
    }

    async fn is_recoverable(&self) {
        for verdict in self.verdicts(r#""recoverable":true"#, 1).await {
            assert_eq!(verdict.get("uncollectedKey"), None, "{verdict}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_key_counts_also_after_its_server_has_left() {
    let cluster = Cluster::start(VERSION_KEY_CUSTODY).await;
    assert_eq!(cluster.verify(&cluster.key).await, 200);
    cluster.is_not_recoverable(ON_SERVER).await;

    cluster.delete(RecoveryKey::FILE);
    cluster.is_recoverable().await;

    cluster.remove_holder().await;
    cluster.is_recoverable().await;
    assert_eq!(cluster.custody(), None);
}

#[tokio::test(start_paused = true)]
async fn a_key_whose_server_has_left_counts_once_it_is_verified() {
    let cluster = Cluster::start(VERSION_KEY_CUSTODY).await;
    cluster.remove_holder().await;
    cluster.delete(RecoveryKey::FILE);
    cluster.is_not_recoverable(MISSING).await;

    // Neither another key nor a repeated request to set this one is a proof.
    assert_eq!(cluster.verify(&RecoveryKey::generate()).await, 409);
    let public_half = json!({"publicKey": cluster.key.public_key()});
    cluster.scene.post(SET_KEY, public_half).await;
    cluster.is_not_recoverable(MISSING).await;

    assert_eq!(cluster.verify(&cluster.key).await, 200);
    cluster.is_recoverable().await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_directory_is_no_collection_and_a_replacement_counts_unless_it_is_on_a_server() {
    let cluster = Cluster::start(VERSION_KEY_CUSTODY).await;
    cluster.delete(RecoveryKey::PUBLIC_FILE);
    cluster.delete(RecoveryKey::FILE);
    cluster.is_not_recoverable(MISSING).await;

    let (new, _) = cluster.scene.new_key().await;
    cluster.is_recoverable().await;

    let file = cluster.pki.path().join(RecoveryKey::FILE);
    fs::write(&file, cluster.key.to_file()).unwrap();
    cluster.is_recoverable().await;
    fs::write(&file, new.to_file()).unwrap();
    cluster.is_not_recoverable(ON_SERVER).await;
}

#[tokio::test(start_paused = true)]
async fn below_level_11_the_servers_tell_each_other_and_store_nothing() {
    let cluster = Cluster::start(VERSION_KEY_CUSTODY - 1).await;
    assert_eq!(cluster.custody(), None);

    cluster.scene.hub.cut("s3", true);
    cluster.is_not_recoverable(ON_SERVER).await;

    cluster.scene.hub.cut("s3", false);
    cluster.delete(RecoveryKey::FILE);
    cluster.is_recoverable().await;
}

#[tokio::test(start_paused = true)]
async fn a_recovered_cluster_counts_the_key_only_if_that_has_opened_the_backup() {
    let cluster = Cluster::start(VERSION_KEY_CUSTODY).await;
    let missing = Custody::Missing {
        server: "s3".to_owned(),
    };
    for (recovery_key, expected) in [
        (Some(cluster.key.id()), Custody::Opened),
        (Some(RecoveryKey::generate().id()), missing.clone()),
        (None, missing),
    ] {
        let options = RestoreOptions {
            recovery_key,
            secrets: SecretKeys {
                may_leave_out: true,
                ..SecretKeys::default()
            },
            ..RestoreOptions::default()
        };
        let folder = tempfile::tempdir().unwrap();
        let restoring = restore(&cluster.archive, folder.path(), &options, |_, _| {});
        restoring.await.unwrap();

        let directory = Arc::new(FileDirectory::open(folder.path()).unwrap());
        let store = Store::open(directory, "state", StoreConfig::default()).unwrap();
        assert_eq!(Record::of(&store.view()).unwrap().custody, Some(expected));
    }
}

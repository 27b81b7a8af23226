//! The cluster's keys outlive the servers that had them: what backups keep, what is refused, and what a loss does to the verdicts.

use super::*;
use apiserver::server_write;
use archive::recovery_key::CaKey;
use eventstore::Intent;
use replica::Draft;
use replica::membership::stored;
use security::authority::SERVERS_GROUP;
use server::config::Joined;
use std::assert_matches;
use tokio::time::{Instant, sleep};

const SERVERS: [&str; 3] = ["s1", "s2", "s3"];
const RECOVERABLE: &str = r#""recoverable":true"#;
/// Every server updates the record once a second.
const SETTLED: Duration = Duration::from_secs(4);

/// Three servers that archive, led by `s1`. Only `s3` has the CA's key.
struct Cluster {
    scene: Scene,
    key: RecoveryKey,
    archive: Archive,
    setup: Setup,
    _folder: tempfile::TempDir,
}

impl Cluster {
    async fn start(adjust: impl Fn(&mut Place)) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let archive = begun(&folder);
        let setup = Setup {
            archive: Some(archive.url().to_owned()),
            ..Setup::default()
        };
        let scene = Scene::start_adjusted(&SERVERS, setup.clone(), adjust).await;
        lead(&scene.servers, 0).await;
        let (key, _) = scene.new_key().await;
        let cluster = Self {
            scene,
            key,
            archive,
            setup,
            _folder: folder,
        };
        cluster.settle().await;
        cluster.status_has(RECOVERABLE).await;
        cluster
    }

    /// Waits until the record is current, and the archiver has written it and deleted what it no longer names.
    async fn settle(&self) {
        sleep(SETTLED).await;
        let view = self.scene.servers[0].replica().view();
        let is_archived = |text: &str| {
            let status: Value = serde_json::from_str(text).unwrap();
            status["archive"]["revision"].as_u64() >= Some(view.revision)
        };
        self.scene.until(0, "/reckon/v1/status", is_archived).await;
        sleep(SETTLED * 2).await;
    }

    async fn status_has(&self, part: &str) {
        self.scene.until_status_has(0, part).await;
    }

    fn record(&self) -> Record {
        Record::of(&self.scene.servers[0].replica().view()).unwrap()
    }

    /// Returns the warnings.
    async fn remove(&self, name: &str, query: &str) -> String {
        let path = format!("/reckon/v1/members/{name}/remove{query}");
        let answer = self.scene.post(&path, json!({})).await;
        self.scene.hub.cut(name, true);
        self.settle().await;
        answer["warnings"].to_string()
    }

    async fn is_refused(&self, path: &str, body: Value, cause: &str) {
        let (code, answer) = self.scene.servers[0].json("POST", path, body).await;
        let message = answer["message"].as_str().unwrap_or_default();
        assert!(code == 409 && message.contains(cause), "{answer}");
    }

    async fn removal_is_refused(&self, name: &str, key: &str) {
        let path = format!("/reckon/v1/members/{name}/remove");
        let cause = format!("{name} is the last reachable server that has {key}.");
        self.is_refused(&path, json!({}), &cause).await;
    }

    async fn new_recovery_key_is_refused(&self, key: &str) {
        let body = json!({"publicKey": RecoveryKey::generate().public_key(), "replace": true});
        let cause = format!("no reachable server has {key},");
        self.is_refused(SET_KEY, body, &cause).await;
    }

    /// Adds a learner with the key of the Secrets.
    async fn add(&mut self, name: &str, ca_key: Option<PathBuf>) {
        let invitation = json!({"name": name, "address": format!("{name}:6443")});
        self.scene.post("/reckon/v1/members", invitation).await;
        let caller = Some((name, SERVERS_GROUP));
        let joining = self.scene.servers[0].post_as(caller, "/reckon/v1/join", json!({}));
        let (code, answer) = joining.await;
        assert_eq!(code, 200, "{answer}");
        let mut setup = self.setup.clone();
        setup.encryption.key_file = Some(KeyFile::Path(self.scene.path("s1")));
        let place = Place {
            joined: Some(Joined {
                id: answer["id"].as_u64().unwrap(),
                cluster: answer["cluster"].as_str().unwrap().to_owned(),
            }),
            authority: (self.scene.ca_pem.clone(), ca_key),
            setup,
            ..Place::first(name, &[], &self.scene.hub)
        };
        self.scene.servers.push(start(place).await);
        self.scene.hub.cut(name, false);
        self.settle().await;
        assert!(self.record().bundles.contains_key(name));
    }

    /// Changes the record as a server of 0.4 would.
    async fn rewrite_record(&self, change: impl Fn(&mut Record)) {
        let replica = self.scene.servers[0].replica();
        let plan = |view: &View| {
            let mut record = Record::of(view).unwrap();
            change(&mut record);
            let what = "record a recovery bundle".into();
            Ok::<_, String>(Some(Draft::objects(
                Intent::Reconcile { what },
                vec![stored::unchanged(view, Record::key())],
                vec![stored::put(Record::key(), "RecoveryKey", &record)],
            )))
        };
        let mut request = server_write::request(replica);
        let deadline = Instant::now() + SETTLED;
        let written = stored::write(replica, &mut request, deadline, plan).await;
        written.unwrap();
    }

    /// The recovery key opens the CA and the Secret, and only the members' settings.
    async fn assert_whole(&self, archive: &Archive, members: &[&str]) {
        let opened = unlock(archive, self.scene.id(), &self.key).await.unwrap();
        let names = opened.servers.iter().map(|it| it.settings.name.as_str());
        assert_eq!(Vec::from_iter(names), members);
        assert!(opens(&opened.secrets_key, &opened.keyring, &self.scene.secret()).await);
        let ca_key = fs::read_to_string(self.scene.path("ca.key")).unwrap();
        assert!(opened.ca.is_some_and(|ca| ca.key == ca_key));
    }

    async fn assert_recoverable(&self, members: &[&str]) {
        self.assert_whole(&self.archive, members).await;
        self.status_has(RECOVERABLE).await;
        let report = self.scene.verify(&self.archive).await;
        assert_eq!([report.wrong, report.warnings].concat(), [""; 0]);
    }

    async fn assert_lost(&self, key: &str) {
        self.status_has(&format!("the archive lacks {key}")).await;
        self.status_has(r#""recoverable":false"#).await;
        let wrong = self.scene.verify(&self.archive).await.wrong;
        let cause = format!("the backup lacks {key}");
        assert!(wrong.len() == 1 && wrong[0].contains(&cause), "{wrong:?}");
    }

    /// The archived bundles that a recovery key opens.
    async fn opened_by(&self, key: &RecoveryKey) -> usize {
        let mut count = 0;
        for name in self.scene.files(&self.archive, "recovery").await {
            let file = self.archive.stored(name).await.unwrap();
            let file = self.archive.read(&file).await.unwrap();
            count += usize::from(Bundle::open(&file, key).is_some());
        }
        count
    }
}

#[tokio::test(start_paused = true)]
async fn backups_keep_the_key_of_a_removed_server() {
    let cluster = Cluster::start(|_| {}).await;
    cluster.removal_is_refused("s3", "the CA's key").await;
    let warnings = cluster.remove("s3", "?force=true").await;
    assert!(warnings.contains("Keep pki/ of s3"), "{warnings}");
    cluster.assert_recoverable(&["s1", "s2"]).await;
    cluster
        .status_has("only the backups have the CA's key")
        .await;

    let new_location = Archive::in_memory();
    cluster.scene.back_up(&new_location).await;
    cluster.assert_whole(&new_location, &["s1", "s2"]).await;

    let stored = serde_json::to_string(&cluster.record()).unwrap();
    for field in ["caKey", "caId"] {
        assert!(stored.contains(field), "{field}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_holder_is_removed_and_its_key_outlasts_its_name() {
    let mut cluster = Cluster::start(|_| {}).await;
    cluster.scene.hub.cut("s3", true);
    cluster.new_recovery_key_is_refused("the CA's key").await;
    let warnings = cluster.remove("s3", "").await;
    assert!(warnings.contains("Keep pki/ of s3"), "{warnings}");
    cluster.scene.servers.pop().unwrap().parts.abort();
    cluster.add("s3", None).await;
    cluster.assert_recoverable(&SERVERS).await;
    cluster.new_recovery_key_is_refused("the CA's key").await;

    // Once a server has the key again, the kept bundle goes, and the recovery key can be replaced.
    cluster.add("s4", Some(cluster.scene.path("ca.key"))).await;
    assert_eq!(cluster.opened_by(&cluster.key).await, 4);
    let (new, _) = cluster.scene.new_key().await;
    let old = std::mem::replace(&mut cluster.key, new);
    cluster.settle().await;
    assert_eq!(cluster.opened_by(&old).await, 0);
    cluster.assert_recoverable(&["s1", "s2", "s3", "s4"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_holder_is_removed_freely_while_another_is_reachable() {
    let mut cluster = Cluster::start(|_| {}).await;
    cluster.add("s4", Some(cluster.scene.path("ca.key"))).await;
    cluster.scene.hub.cut("s4", true);
    cluster.removal_is_refused("s3", "the CA's key").await;
    cluster.scene.hub.cut("s4", false);
    cluster.settle().await;
    assert_eq!(cluster.remove("s3", "").await, "null");
    assert_eq!(cluster.opened_by(&cluster.key).await, 3);
    cluster.assert_recoverable(&["s1", "s2", "s4"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_last_holder_is_known_without_a_recovery_key() {
    let scene = Scene::start(&SERVERS, Setup::default()).await;
    for (name, expected) in [("s3", 409), ("s2", 200)] {
        let path = format!("/reckon/v1/members/{name}/remove");
        let (code, answer) = scene.servers[0].json("POST", &path, json!({})).await;
        assert_eq!(code, expected, "{answer}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_key_of_the_secrets_is_kept_until_it_is_rotated() {
    let cluster = Cluster::start(|_| {}).await;
    let key = "the key of the Secrets";
    for name in ["s1", "s3"] {
        fs::remove_file(cluster.scene.path(name)).unwrap();
    }
    cluster.removal_is_refused("s2", key).await;
    fs::remove_file(cluster.scene.path("s2")).unwrap();
    cluster.settle().await;
    assert_eq!(cluster.opened_by(&cluster.key).await, 4);
    cluster.assert_recoverable(&SERVERS).await;
    cluster.new_recovery_key_is_refused(key).await;

    cluster.scene.rotate().await;
    cluster.settle().await;
    assert_eq!(cluster.opened_by(&cluster.key).await, 3);
    cluster.assert_recoverable(&SERVERS).await;
}

#[tokio::test(start_paused = true)]
async fn a_shred_takes_effect_and_costs_no_kept_key() {
    let cluster = Cluster::start(|_| {}).await;
    cluster.remove("s3", "?force=true").await;
    for name in ["s1", "s2"] {
        fs::remove_file(cluster.scene.path(name)).unwrap();
    }
    let shredded = cluster.scene.secret();
    cluster.scene.post(SHRED, json!({})).await;
    cluster.settle().await;
    let opened = unlock(&cluster.archive, cluster.scene.id(), &cluster.key).await;
    let opened = opened.unwrap();
    assert_eq!(opened.keyring.len(), 1);
    assert!(!opens(&opened.secrets_key, &opened.keyring, &shredded).await);
    cluster.assert_recoverable(&["s1", "s2"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_forced_recovery_key_loses_the_key_and_both_verdicts_say_so() {
    for key in ["the CA's key", "the key of the Secrets"] {
        let cluster = Cluster::start(|_| {}).await;
        if key == "the CA's key" {
            cluster.remove("s3", "?force=true").await;
        } else {
            for name in SERVERS {
                fs::remove_file(cluster.scene.path(name)).unwrap();
            }
        }
        let body = json!({"publicKey": RecoveryKey::generate().public_key(), "replace": true});
        let path = format!("{SET_KEY}?force=true");
        let warnings = cluster.scene.post(&path, body).await["warnings"].to_string();
        assert!(
            warnings.contains(&format!("backups lose {key}")),
            "{warnings}"
        );
        cluster.settle().await;
        assert_eq!(cluster.opened_by(&cluster.key).await, 0);
        cluster.assert_lost(key).await;
        for server in cluster.scene.servers {
            server.parts.abort();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_ca_that_no_server_was_given_is_no_loss() {
    let cluster = Cluster::start(|place| place.authority.1 = None).await;
    assert_eq!(cluster.record().ca_key, Some(CaKey::External));
    cluster.status_has("no server was given the CA's key").await;
    let report = cluster.scene.verify(&cluster.archive).await;
    assert_eq!(report.wrong, [""; 0]);
    assert!(
        report.warnings[0].contains("no CA on purpose"),
        "{report:?}"
    );
    assert_eq!(cluster.remove("s3", "").await, "null");
}

#[tokio::test(start_paused = true)]
async fn a_key_that_an_earlier_release_lost_still_counts() {
    let cluster = Cluster::start(|place| {
        place.authority.1 = None;
    })
    .await;
    let former = BundleEntry {
        ca: Some("digest".to_owned()),
        ..BundleEntry::default()
    };
    cluster
        .rewrite_record(|record| drop(record.bundles.insert("s0".to_owned(), former.clone())))
        .await;
    cluster
        .rewrite_record(|record| {
            record.bundles.retain(|_, entry| entry.ca.is_none());
            record.ca_key = None;
        })
        .await;
    cluster.settle().await;
    assert_matches!(cluster.record().ca_key, Some(CaKey::Needed { .. }));
    cluster.assert_lost("the CA's key").await;
}

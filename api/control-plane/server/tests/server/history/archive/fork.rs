//! The state that a fork starts from, and the setting that keeps a fork from calling out.

use super::chains::Scene;
use super::*;
use crate::harness::webhook::{Mock, VALIDATING, deny, on};
use ::recovery::new_cluster::fork;
use apiserver::registry::outbound;
use archive::Moment;
use archive::new_base::{self, When};
use eventstore::{Cause, Intent, Key, Object};
use replica::Draft;
use std::path::Path;
use std::time::Duration;

fn open(folder: &Path) -> Store {
    let directory: Arc<dyn Directory> = Arc::new(FileDirectory::open(folder).unwrap());
    let database = replica::current_database(&*directory).unwrap();
    Store::open(directory, &database, StoreConfig::default()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fork_has_the_objects_of_its_moment_and_nothing_that_admits_an_agent() {
    let mut scene = Scene::begin().await;
    let token = replica::membership::stored::put(Key::new("~tokens", "", "t"), "Token", &json!({}));
    propose(&scene.server, token).await;
    let early = scene.write("early").await;
    scene.write("between").await;
    let end = write(&scene.archive, &scene.source(), None, |_| {}).await;
    let (source, end) = (scene.source(), end.unwrap());
    let base = new_base::write(&scene.archive, &source, &end, None, When::Now).await;
    let base = base.unwrap().unwrap().revision;
    let late = scene.write("late").await;
    let deleted = scene
        .server
        .json("DELETE", &format!("{MAPS}/m"), json!({}))
        .await;
    assert_eq!(deleted.0, 200);
    scene.archive().await;

    let key = Key::new("configmaps", "default", "m");
    // The moment in the backup, or None for the live cluster; what was so; the fork's horizon.
    let rows = [
        (Some(Moment::Revision(early.revision)), &early, 0),
        (Some(Moment::Time(early.time)), &early, 0),
        (Some(Moment::Revision(late.revision)), &late, base + 1),
        (Some(Moment::Time(late.time)), &late, base + 1),
        (None, &early, early.revision + 1),
        (None, &late, early.revision + 1),
        (None, &early, 0),
    ];
    for (row, (moment, was, horizon)) in rows.into_iter().enumerate() {
        let folder = scene.folder.path().join(row.to_string());
        let forked = match moment {
            Some(at) => {
                fork::of_backup(
                    &scene.archive,
                    None,
                    at,
                    &folder,
                    "me",
                    &Default::default(),
                    |_| {},
                )
                .await
            }
            None => {
                fork::of_cluster(
                    &source,
                    [horizon.max(1) - 1, was.revision],
                    &[],
                    &folder,
                    "me",
                    &Default::default(),
                )
                .await
            }
        };
        let (forked, store) = (forked.unwrap(), open(&folder));
        let view = store.view();
        assert_eq!(
            (forked.at, store.horizon()),
            (was.revision, horizon),
            "{row}"
        );
        let then: Option<Arc<Object>> = source.store.object_at(&key, was.revision).unwrap();
        assert_eq!(view.get(&key), Some(&then.unwrap()), "{row}");
        assert_ne!(view.cluster, end.cluster);
        assert_eq!((view.count("~tokens"), view.count("~lineage")), (0, 0));
        assert!(fork::is_fork(&view) && outbound::is_disabled(&view));
    }
}

async fn propose(server: &Server, change: eventstore::Change) {
    let replica = server.replica();
    let actor = Actor::Server {
        name: "test".into(),
    };
    let draft = Draft::objects(Intent::Create, Vec::new(), vec![change]);
    let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
    let mut request = replica.request(actor, Cause::default());
    replica
        .propose(&mut request, draft, deadline)
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_webhook_is_called_once_outbound_calls_are_disabled() {
    let server = server().await;
    Mock::install(&server, VALIDATING, "mock", on("*", "*/*"), deny).await;
    let map = json!({"metadata": {"name": "a"}});
    assert_eq!(server.json("POST", MAPS, map.clone()).await.0, 403);
    propose(&server, outbound::disable()).await;
    assert_eq!(server.json("POST", MAPS, map).await.0, 201);
}

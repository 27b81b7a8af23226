//! What the links add to a page of history.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use types::json::items;

use super::get;
use super::tools::{self, Application, Writer, git, namespace, object};
use crate::harness::server;

const APPLICATIONS: usize = 10;
const OBJECTS: usize = 20;
const SYNCS: usize = 10;
/// Each sync after the first changes this many objects.
const CHANGED: usize = 5;
const PAGE: usize = 100;
const READS: usize = 51;

/// Two namespaces get the same Deployments and updates: one from Argo CD, and one from a person.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn full_a_page_of_managed_objects_is_linked_and_timed() {
    let server = server().await;
    tools::install(&server).await;
    let alice = Writer::person(&server, "alice");
    for name in ["managed", "plain"] {
        alice.apply(&namespace(name)).await;
    }

    let mut applications = Vec::new();
    for number in 0..APPLICATIONS {
        let application = Application::new(&server, &format!("shop-{number}"), &[git("shop")]);
        alice.apply(&application.manifest).await;
        applications.push(application);
    }
    for sync in 0..SYNCS {
        for (number, application) in applications.iter_mut().enumerate() {
            let commit = format!("{sync:02x}").repeat(20);
            application
                .sync(&[&commit], &deployments("managed", number, sync))
                .await;
            for deployment in deployments("plain", number, sync) {
                alice.apply(&application.tracked(&deployment)).await;
            }
        }
    }

    let mut sides = [("managed", PAGE, Vec::new()), ("plain", 0, Vec::new())];
    for _ in 0..READS {
        for (namespace, links, times) in &mut sides {
            let route = format!(
                "changes?resource=deployments&namespace={namespace}&verb=patch&limit={PAGE}"
            );
            let start = Instant::now();
            let page = get(&server, &route).await;
            times.push(start.elapsed());

            let changes = items(&page["items"]);
            let linked = changes
                .iter()
                .filter(|it| it["managed"]["reason"] == "commit");
            assert_eq!((changes.len(), linked.count()), (PAGE, *links));
        }
    }

    let [managed, plain] = sides.map(|(_, _, times)| median(times));
    let ratio = managed.as_secs_f64() / plain.as_secs_f64();
    println!(
        "a page of {PAGE} changes: {managed:.1?} managed, {plain:.1?} not managed, {ratio:.2} times"
    );
}

fn deployments(namespace: &str, application: usize, sync: usize) -> Vec<Value> {
    let deployment = |number: usize| {
        let name = format!("web-{application}-{number}");
        let version = if number < CHANGED { sync } else { 0 };
        let labels = json!({"app": name});
        let pod = json!({"containers": [{"name": "web", "image": format!("web:{version}")}]});

        let mut deployment = object("apps/v1", "Deployment", namespace, &name);
        deployment["spec"] = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}});
        deployment
    };
    (0..OBJECTS).map(deployment).collect()
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

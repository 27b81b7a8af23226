//! After a recovery, a pod with a claim waits for what other nodes run.

use agent_protocol::proto::{UnassignedPod, UnassignedPods};
use eventstore::{Command, Intent};
use recovery::new_cluster::handover::{ExclusivePod, NodeHandover};

use super::*;

/// Returns the agent of the pod `db`, whose successor the backup shows on `other_node`.
async fn recovered(server: &Server, other_node: &str) -> Agent {
    let replica = server.hub().replica();
    let successor = ExclusivePod {
        namespace: "default".into(),
        name: "newer".into(),
        claims: vec!["data".into()],
        grace_s: 30,
    };
    let record = NodeHandover {
        pods: vec![successor],
        ..NodeHandover::default()
    };
    let draft = replica::Draft {
        intent: Intent::Create,
        expectations: Vec::new(),
        command: Command::Objects(vec![record.change(other_node)]),
    };
    let mut request = apiserver::server_write::request(replica);
    replica
        .propose(&mut request, draft, tokio::time::Instant::now() + PATIENCE)
        .await
        .unwrap();
    let mut database = pod("db", "own");
    database["spec"]["volumes"] =
        json!([{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]);
    assert_eq!(server.json("POST", PODS, database).await.0, 201);
    create_pod(server, "stateless", "own").await;
    let mut agent = Agent::open(server, "own", false, json!({})).await.unwrap();
    let first = agent
        .receive(|it| matches!(it, Down::PodHold(_) | Down::PodAssigned(_)).then_some(it))
        .await;
    assert!(
        matches!(&first, Down::PodHold(hold) if hold.reason.contains("the backup shows the pod newer")),
        "{first:?}"
    );
    agent
}

async fn next_hold(agent: &mut Agent) -> String {
    agent
        .receive(|it| {
            if let Down::PodHold(hold) = it {
                Some(hold.reason)
            } else {
                None
            }
        })
        .await
}

async fn warnings_after_recovery(server: &Server) -> Vec<String> {
    let (_, status) = server.get("/reckon/v1/status").await;
    let warnings = status["warnings"].as_array().unwrap().iter();
    warnings
        .filter_map(|it| it.as_str()?.strip_prefix("after the recovery, "))
        .map(str::to_owned)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_report_of_the_current_session_ends_the_wait() {
    let server = server().await;
    let mut own = recovered(&server, "other").await;
    wait_for(&server, "/reckon/v1/status", |status| {
        let warning = "these nodes have not said what they run: other. Until";
        status["warnings"].to_string().contains(warning)
    })
    .await;
    assert_eq!(
        warnings_after_recovery(&server).await[0],
        "these removed pods may still run on node other, which has not said what it runs: default/newer"
    );

    let other = Agent::open(&server, "other", false, json!({}))
        .await
        .unwrap();
    let view = server.hub().replica().view();
    let empty = UnassignedPods {
        cluster_id: view.cluster.to_string(),
        epoch: view.session("other").unwrap().epoch,
        pods: Vec::new(),
    };
    let pods = vec![UnassignedPod {
        namespace: "default".into(),
        name: "db".into(),
        claims: Vec::new(),
    }];
    other.send(Up::UnassignedPods(UnassignedPods {
        pods,
        ..empty.clone()
    }));
    other.send(Up::UnassignedPods(UnassignedPods {
        epoch: 1,
        ..empty.clone()
    }));
    assert!(
        next_hold(&mut own)
            .await
            .contains("the pod db is still stopping on node other")
    );
    assert_eq!(
        warnings_after_recovery(&server).await,
        ["these removed pods still run on node other: default/db"]
    );

    other.send(Up::UnassignedPods(empty));
    assert_eq!(next_hold(&mut own).await, "");
    assert_eq!(warnings_after_recovery(&server).await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_agent_limits_the_wait_and_an_operator_ends_it_for_good() {
    let server = server().await;
    let mut own = recovered(&server, "released").await;
    let _released = Agent::open(&server, "released", false, json!({}))
        .await
        .unwrap();
    let reason = next_hold(&mut own).await;
    assert!(
        reason.contains("cannot report") && reason.contains("waits until"),
        "{reason}"
    );
    let (annotation, uid) = reason.rsplit(' ').next().unwrap().split_once('=').unwrap();
    let path = format!("{PODS}/db");
    let (_, mut pod) = server.get(&path).await;
    pod["metadata"]["annotations"][annotation] = json!(uid);
    assert_eq!(server.json("PUT", &path, pod).await.0, 200);
    assert_eq!(next_hold(&mut own).await, "");
    wait_for(&server, &path, |_| {
        NodeHandover::read(&server.hub().replica().view(), "released")
            .unwrap()
            .pods
            .is_empty()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stock_kubelet_limits_the_wait_only_when_it_renews_its_lease() {
    const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
    let server = server().await;
    let lease = json!({"metadata": {"name": "stock"}, "spec": {"holderIdentity": "stock"}});
    let (code, mut lease) = server.json("POST", LEASES, lease).await;
    assert_eq!(code, 201, "{lease}");
    let mut own = recovered(&server, "stock").await;

    // A Lease from before the recovery does not show that the node is connected.
    let early = timeout(Duration::from_secs(5), next_hold(&mut own)).await;
    assert!(early.is_err(), "{early:?}");

    lease["spec"]["renewTime"] = json!("2027-01-01T00:00:00.000000Z");
    let path = format!("{LEASES}/stock");
    assert_eq!(server.json("PUT", &path, lease).await.0, 200);
    let reason = next_hold(&mut own).await;
    assert!(
        reason.contains("node stock cannot report") && reason.contains("waits until"),
        "{reason}"
    );
}

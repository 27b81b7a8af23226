//! `--container-runtime-endpoint`. The runtime is the containerd that a stopped agent has left, whose pod stands for somebody else's.

use std::sync::Arc;

use agent::network::config::PodNetworkMode;
use agent::runtime::ContainerRuntime;
use agent::runtime::cri::CriRuntime;
use agent::runtime::observed::State;
use agent::{AgentConfig, StopMode, Timestamp};
use serde_json::json;
use tokio::sync::oneshot;

use crate::node::with_node;
use crate::server::Server;
use crate::{Running, container, is_running};

fn start(config: &AgentConfig, server: &Server) -> Running {
    let (stop, stopped) = oneshot::channel();
    let shutdown = async move { stopped.await.unwrap_or(StopMode::LeavePods) };
    let task = tokio::spawn(agent::run(
        config.clone(),
        Arc::new(server.clone()),
        shutdown,
    ));
    Running { stop, task }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "system"]
async fn another_runtime_is_checked_and_its_other_containers_are_left_alone() {
    with_node(async |node| {
        let script = "trap exit TERM; sleep 1000 & wait";
        let spec = json!({"hostNetwork": true, "containers": [container("c", script)]});
        let foreign = node.server.create("foreign", spec.clone());
        node.server.until(&foreign, "running", is_running).await;
        node.stop(StopMode::LeavePods).await;

        let socket = node.data("containerd/containerd.sock");
        #[allow(clippy::disallowed_methods)] // The test is the shell that supplies the clock.
        let wall_clock = Arc::new(|| Timestamp::from(std::time::SystemTime::now()));
        let (cluster, servers) = (
            format!("test-{}", std::process::id()),
            vec!["in-process".into()],
        );
        let mut config = AgentConfig::new(
            "node-2",
            &cluster,
            node.root.join("guest"),
            servers,
            wall_clock,
        );
        config.resources.eviction = Default::default();
        config.node.runtime_endpoint = Some(socket.clone());
        let server = Server::default();
        let refused = start(&config, &server);
        let error = refused.task.await.unwrap().unwrap_err().to_string();
        assert!(error.contains("set its conf_dir to"), "{error}");

        config.network.mode = PodNetworkMode::Cni {
            config_dir: node.data("cni/conf"),
            bin_dir: "/unused".into(),
        };
        let own = server.create("own", spec);
        let guest = start(&config, &server);
        let status = server.until(&own, "running", is_running).await;
        guest.kill().await;
        let guest = start(&config, &server);
        crate::node::eventually("the agent is back", async || server.sessions() == 2).await;
        // By then it has listed the runtime twice, and would have removed an orphan.
        tokio::time::sleep(std::time::Duration::from_millis(2500)).await;
        let id = |status: &serde_json::Value| status["containerStatuses"][0]["containerID"].clone();
        assert_eq!(id(&server.status(&own)), id(&status));
        guest.stop(StopMode::RemoveAll).await;

        let runtime = CriRuntime::new(&socket);
        assert_eq!(
            Vec::from_iter(runtime.list().await.unwrap().into_keys()),
            [foreign.as_str()]
        );
        let left = runtime.observe(&foreign).await.unwrap().containers;
        assert_eq!(
            Vec::from_iter(left.iter().map(|one| one.state)),
            [State::Running]
        );
    })
    .await;
}

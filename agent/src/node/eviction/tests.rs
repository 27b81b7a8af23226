//! Tests the manager with real workers, the fake runtime, and signals that the test sets.

use serde_json::json;
use types::pod::Pod;

use super::*;
use crate::node::garbage::Collector;
use crate::pods::worker::{self, Handle};
use crate::proto::agent_message::Kind;
use crate::proto::{VolumeAction, VolumeOrder};
use crate::resources::config::ResourcesConfig;
use crate::resources::host::Level;
use crate::resources::thresholds::parse_thresholds;
use crate::runtime::fake::FakeRuntime;
use crate::storage::volumes::{Orders, PodDirs};

struct Bench {
    runtime: Arc<FakeRuntime>,
    context: Arc<NodeContext>,
    dir: tempfile::TempDir,
}

impl Bench {
    fn new() -> Self {
        let (dir, runtime) = (
            tempfile::tempdir().unwrap(),
            Arc::new(FakeRuntime::default()),
        );
        let context = Arc::new(NodeContext::for_tests(runtime.clone(), dir.path()));
        Bench {
            runtime,
            context,
            dir,
        }
    }

    fn manager(&self, config: &EvictionConfig) -> Manager {
        let (context, dir) = (self.context.clone(), self.dir.path().to_owned());
        let image_gc = ResourcesConfig::default().image_gc;
        let (collector, reclaimer) = Collector::new(context.clone(), image_gc, dir.clone());
        tokio::spawn(collector.run());
        Manager::new(
            context,
            "n",
            config,
            Disks::new(dir.clone(), dir),
            reclaimer,
        )
    }

    /// The pod, its container and its image all have this name. It has written `kib` to its volume.
    async fn run_pod(&self, name: &str, priority: i64, kib: usize) -> Handle {
        let pod = json!({
            "metadata": {"name": name, "namespace": "d", "uid": name},
            "spec": {
                "priority": priority, "restartPolicy": "Never", "volumes": [{"name": "v", "emptyDir": {}}],
                "containers": [{"name": name, "image": name, "imagePullPolicy": "Never"}],
            },
        });
        self.runtime.store_image(name, 1);
        let (handle, _) = worker::spawn(self.context.clone(), Pod::parse(&pod).unwrap(), 1);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(self.status(name)["phase"], "Running");
        let volume = PodDirs::new(&self.context.pods_dir, name).volume("v");
        std::fs::write(volume.join("file"), vec![1; kib << 10]).unwrap();
        handle
    }

    fn status(&self, uid: &str) -> serde_json::Value {
        self.context.views.lock().unwrap()[uid].status.clone()
    }

    /// The warnings since the last call, as `pod reason`.
    fn warnings(&self) -> Vec<String> {
        let messages = std::iter::from_fn(|| self.context.outbox.take());
        let warnings = messages.filter_map(|message| match message.kind? {
            Kind::PodEvent(event) if event.r#type == "Warning" => {
                Some(format!("{} {}", event.name, event.reason))
            }
            _ => None,
        });
        warnings.collect()
    }

    fn removed_images(&self) -> Vec<String> {
        let calls = self.runtime.calls();
        let removed = calls
            .iter()
            .filter_map(|call| call.strip_prefix("remove image "));
        removed.map(str::to_owned).collect()
    }
}

async fn hold(manager: &mut Manager, signal: Signal, available: u64, seconds: u32) {
    let capacity = 1000;
    for _ in 0..seconds {
        manager
            .check(&Levels::from([(
                signal,
                Level {
                    available,
                    capacity,
                },
            )]))
            .await;
        sleep(CHECK_INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn disk_pressure_reclaims_first_and_then_evicts_one_pod_at_a_time() {
    let bench = Bench::new();
    bench.runtime.store_image("unused", 1);
    bench.run_pod("critical", 2_000_000_000, 256).await;
    bench.run_pod("small", 0, 16).await;
    bench.run_pod("large", 0, 128).await;
    let ended = bench.run_pod("ended", 0, 0).await;
    bench.runtime.exit("ended", 0, bench.context.now());
    ended.wake();
    let mut manager = bench.manager(&EvictionConfig {
        hard: parse_thresholds("nodefs.available<10%").unwrap(),
        ..EvictionConfig::default()
    });
    hold(&mut manager, Signal::NodeFs, 100, 2).await;

    hold(&mut manager, Signal::NodeFs, 99, 2).await;
    let pressures = bench.context.facts.resources.pressures.subscribe();
    assert_eq!(*pressures.borrow(), Pressures::from([Pressure::Disk]));
    hold(&mut manager, Signal::NodeFs, 100, 5).await;
    assert_eq!(bench.removed_images(), ["unused", "ended"]);
    assert_eq!(bench.status("ended")["phase"], "Succeeded");
    assert_eq!(bench.warnings(), [" EvictionThresholdMet"]);
    assert!(pressures.borrow().is_empty());

    hold(&mut manager, Signal::NodeFs, 99, 5).await;
    assert_eq!(bench.warnings(), [" EvictionThresholdMet", "large Evicted"]);
    let status = bench.status("large");
    assert_eq!(
        (&status["phase"], &status["reason"]),
        (&json!("Failed"), &json!("Evicted"))
    );
    assert!(
        types::conditions::find(&status, "DisruptionTarget").is_some(),
        "{status}"
    );
    assert!(!bench.context.pods_dir.join("large").exists());

    hold(&mut manager, Signal::NodeFs, 99, 60).await;
    assert_eq!(bench.status("small")["reason"], "Evicted");
    assert_eq!(bench.status("critical")["phase"], "Running");
}

#[tokio::test(start_paused = true)]
async fn a_soft_threshold_waits_and_then_allows_a_longer_grace_period() {
    let bench = Bench::new();
    bench.run_pod("p", 0, 0).await;
    let mut manager = bench.manager(&EvictionConfig {
        soft: parse_thresholds("pid.available<100").unwrap(),
        soft_grace: [(Signal::Pids, Duration::from_secs(10))].into(),
        max_pod_grace_s: 7,
        ..EvictionConfig::default()
    });
    hold(&mut manager, Signal::Pids, 99, 10).await;
    assert_eq!(bench.status("p")["phase"], "Running");
    hold(&mut manager, Signal::Pids, 99, 2).await;
    let calls = bench.runtime.calls();
    assert!(calls.contains(&"stop p-0 7".to_owned()), "{calls:?}");
    assert!(bench.removed_images().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_oldest_kept_volumes_go_before_a_pod_unless_no_server_answers() {
    let bench = Bench::new();
    bench.run_pod("p", 0, 16).await;
    let (volumes, outbox) = (&bench.context.local_volumes, &bench.context.outbox);
    let mut orders = Orders::default();
    let kept = [(1, 0), (2, 4096), (3, 4096)].map(|(released, bytes)| {
        let id = format!("00000000-0000-0000-0000-00000000000{}", 9 - released);
        std::fs::create_dir_all(volumes.root.join(&id)).unwrap();
        std::fs::write(volumes.root.join(&id).join("file"), vec![1; bytes]).unwrap();
        let order = VolumeOrder {
            id,
            kept_since_ms: Some(released),
            ..VolumeOrder::default()
        };
        orders.start(volumes, order.clone(), outbox);
        order
    });
    let asked = || {
        let messages = std::iter::from_fn(|| outbox.take());
        BTreeSet::from_iter(messages.filter_map(|message| match message.kind? {
            Kind::VolumeReport(report) if report.needs_space => report.order?.kept_since_ms,
            _ => None,
        }))
    };
    let mut manager = bench.manager(&EvictionConfig {
        hard: parse_thresholds("nodefs.available<10%").unwrap(),
        ..EvictionConfig::default()
    });
    hold(&mut manager, Signal::NodeFs, 99, 8).await;
    assert_eq!(asked(), [1, 2].into());
    for mut order in kept.into_iter().take(2) {
        (order.action, order.kept_since_ms) = (VolumeAction::Delete.into(), None);
        orders.start(volumes, order, outbox);
    }
    hold(&mut manager, Signal::NodeFs, 99, 8).await;
    assert_eq!(asked(), [3].into());
    assert_eq!(bench.status("p")["phase"], "Running");

    hold(&mut manager, Signal::NodeFs, 99, 10).await;
    assert_eq!(bench.status("p")["reason"], "Evicted");
    assert_eq!(std::fs::read_dir(&volumes.root).unwrap().count(), 1);
}

#[tokio::test(start_paused = true)]
async fn what_fills_the_disk_is_named_while_the_condition_holds() {
    const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";
    let bench = Bench::new();
    bench.run_pod("p", 0, 2 << 10).await;
    let volume = bench.context.local_volumes.root.join(ID);
    std::fs::create_dir_all(&volume).unwrap();
    std::fs::write(volume.join("file"), vec![1; 3 << 20]).unwrap();
    let mut manager = bench.manager(&EvictionConfig {
        soft: parse_thresholds("nodefs.available<10%").unwrap(),
        soft_grace: [(Signal::NodeFs, Duration::from_secs(100))].into(),
        transition_period: Duration::from_secs(90),
        ..EvictionConfig::default()
    });
    tokio::spawn(manager.report_consumers());
    let resources = &bench.context.facts.resources;
    let text = || resources.disk_consumers.borrow().clone();

    hold(&mut manager, Signal::NodeFs, 500, 3).await;
    assert_eq!(text(), "");

    hold(&mut manager, Signal::NodeFs, 99, 3).await;
    let largest = format!("volume pvc-{ID} 3.0 MiB, pod d/p 2.0 MiB");
    assert!(text().contains(&largest), "{}", text());

    // The condition outlasts the shortage, and still names its cause.
    std::fs::remove_dir_all(&volume).unwrap();
    hold(&mut manager, Signal::NodeFs, 500, 80).await;
    assert!(text().contains(&largest), "{}", text());

    hold(&mut manager, Signal::NodeFs, 500, 20).await;
    assert_eq!(text(), "");
}

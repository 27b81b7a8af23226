//! Tests both cgroup versions and both drivers against a directory of plain files and a mock of systemd.

use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::dbus::mock::{self, MockBus};

const V1_FILES: [&str; 5] = [
    "cpu/cpu.shares",
    "cpu/cpu.cfs_quota_us",
    "memory/memory.limit_in_bytes",
    "pids/pids.max",
    "hugetlb/hugetlb.2MB.limit_in_bytes",
];
const V2_FILES: [&str; 5] = [
    "cpu.weight",
    "cpu.max",
    "memory.max",
    "pids.max",
    "hugetlb.2MB.max",
];

struct Mount(TempDir);

impl Mount {
    fn new(v2: bool) -> Self {
        let mount = Mount(tempfile::tempdir().unwrap());
        if v2 {
            mount.put("", "cgroup.controllers", "cpuset cpu memory hugetlb pids\n");
        }
        for controller in ["cpu", "memory", "pids", "hugetlb"].iter().filter(|_| !v2) {
            mount.put("", &format!("{controller}/cgroup.procs"), "");
        }
        mount
    }

    /// `file` is `CONTROLLER/NAME` under v1.
    fn file(&self, cgroup: &str, file: &str) -> std::path::PathBuf {
        let (controller, name) = file.split_once('/').unwrap_or(("", file));
        self.0.path().join(controller).join(cgroup).join(name)
    }

    fn put(&self, cgroup: &str, file: &str, content: &str) {
        let file = self.file(cgroup, file);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, content).unwrap();
    }

    fn get(&self, cgroup: &str, file: &str) -> String {
        fs::read_to_string(self.file(cgroup, file)).unwrap()
    }

    fn open(&self, driver: CgroupDriver) -> Cgroups {
        Cgroups::open(
            Hierarchy::detect(self.0.path(), vec![2 << 20]),
            "/r-1",
            driver,
        )
    }
}

fn pod(uid: &str, resources: Value) -> Pod {
    let pod = json!({"metadata": {"uid": uid}, "spec": {"containers": [{"resources": resources}]}});
    Pod::parse(&pod).unwrap()
}

fn limits(cpu_quota_us: i64, memory_bytes: i64) -> Limits {
    Limits {
        cpu_shares: 1024,
        cpu_quota_us: Some(cpu_quota_us),
        memory_bytes: Some(memory_bytes),
        pids: Some(50),
        huge_pages: Default::default(),
    }
}

#[test]
fn a_pod_lies_below_its_class_unless_an_earlier_release_started_it() {
    let mount = Mount::new(false);
    mount.put("r-1/podold", "memory/tasks", "");
    let burstable = json!({"requests": {"cpu": "1"}});
    let guaranteed = json!({"limits": {"cpu": "1", "memory": "1"}});
    let (plain, slices) = (
        mount.open(CgroupDriver::Cgroupfs),
        mount.open(CgroupDriver::Systemd),
    );
    for (cgroups, pod, expected) in [
        (&plain, pod("a-b", json!({})), "/r-1/besteffort/poda-b"),
        (
            &plain,
            pod("a-b", burstable.clone()),
            "/r-1/burstable/poda-b",
        ),
        (&plain, pod("a-b", guaranteed.clone()), "/r-1/poda-b"),
        (&plain, pod("old", json!({})), "/r-1/podold"),
        (
            &slices,
            pod("a-b", guaranteed),
            "/r_1.slice/r_1-poda_b.slice",
        ),
        (
            &slices,
            pod("a-b", burstable),
            "/r_1.slice/r_1-burstable.slice/r_1-burstable-poda_b.slice",
        ),
    ] {
        assert_eq!(cgroups.pod_path(&pod), expected);
    }
}

#[test]
fn limits_are_written_to_the_files_of_either_version() {
    let cgroup = "r-1/besteffort/podu";
    for (v2, files, limited, unlimited) in [
        (
            false,
            V1_FILES,
            ["1024", "5000", "4096", "50", "7"],
            ["2", "-1", "-1", "max", "7"],
        ),
        (
            true,
            V2_FILES,
            ["39", "5000 100000", "4096", "50", "7"],
            ["1", "max 100000", "max", "max", "7"],
        ),
    ] {
        let mount = Mount::new(v2);
        files.iter().for_each(|file| mount.put(cgroup, file, ""));
        mount.put("r-1", "cgroup.subtree_control", "");
        let (cgroups, pod) = (mount.open(CgroupDriver::Cgroupfs), pod("u", json!({})));
        let mut all = limits(5000, 4096);
        all.huge_pages.insert(2 << 20, 7);
        let none = Limits {
            cpu_shares: 2,
            ..Limits::default()
        };
        for (limits, expected) in [(all, limited), (none, unlimited)] {
            cgroups.create_pod(&pod, &limits).unwrap();
            assert_eq!(files.map(|file| mount.get(cgroup, file)), expected);
        }
        assert_eq!(
            mount.get("r-1", "cgroup.subtree_control").starts_with('+'),
            v2
        );
    }
}

#[test]
fn a_missing_controller_fails_only_the_pods_that_it_would_limit() {
    let mount = Mount::new(true);
    let (cgroups, pod) = (mount.open(CgroupDriver::Cgroupfs), pod("u", json!({})));
    assert_eq!(cgroups.create_pod(&pod, &Limits::default()), Ok(()));
    let error = cgroups.create_pod(&pod, &limits(1000, 1)).unwrap_err();
    assert!(
        error.ends_with("the cgroup controller cpu is not enabled"),
        "{error}"
    );
}

#[test]
fn a_resize_raises_limits_before_the_containers_and_lowers_them_after() {
    let (mount, cgroup) = (Mount::new(true), "r-1/besteffort/podu");
    for (file, content) in [
        ("cpu.max", "2000 100000\n"),
        ("memory.max", "9000\n"),
        ("memory.current", "5000\n"),
        ("memory.stat", "active_file 9\ninactive_file 1000\n"),
    ] {
        mount.put(cgroup, file, content);
    }
    let (cgroups, pod) = (mount.open(CgroupDriver::Cgroupfs), pod("u", json!({})));
    for (step, memory) in [
        (ResizeStep::BeforeContainers, "9000"),
        (ResizeStep::AfterContainers, "4500"),
    ] {
        cgroups.resize_pod(&pod, limits(3000, 4500), step).unwrap();
        assert_eq!(mount.get(cgroup, "cpu.max"), "3000 100000");
        assert_eq!(mount.get(cgroup, "memory.max"), memory);
    }
    let refused = cgroups.resize_pod(&pod, limits(3000, 3000), ResizeStep::BeforeContainers);
    assert!(
        refused
            .unwrap_err()
            .ends_with("(3000) below current usage (4000)")
    );
}

#[test]
fn only_empty_cgroups_are_swept() {
    let mount = Mount::new(false);
    for dir in [
        "cpu/r-1/podempty",
        "memory/r-1/podempty",
        "memory/r-1/burstable/podbusy/container",
    ] {
        fs::create_dir_all(mount.0.path().join(dir)).unwrap();
    }
    let cgroups = mount.open(CgroupDriver::Cgroupfs);
    assert_eq!(Vec::from_iter(cgroups.pods()), ["busy", "empty"]);
    cgroups
        .pods()
        .iter()
        .for_each(|uid| cgroups.remove_pod_if_empty(uid));
    assert_eq!(Vec::from_iter(cgroups.pods()), ["busy"]);
    cgroups.remove_pod("busy");
    assert!(cgroups.pods().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_systemd_driver_starts_updates_and_stops_a_slice() {
    let (mount, calls) = (Mount::new(true), Arc::new(Mutex::new(Vec::new())));
    let accepted = calls.clone();
    let systemd = MockBus::start(move |method, call| {
        let method = method
            .strip_prefix("org.freedesktop.systemd1.Manager.")
            .unwrap();
        let (mut accepted, body) = (accepted.lock().unwrap(), call.body());
        if method == "StartTransientUnit" && !accepted.is_empty() {
            return mock::error(call, "org.freedesktop.systemd1.UnitExists");
        }
        let arguments: zbus::Structure = body.deserialize().unwrap();
        accepted.push(format!("{method}{arguments}").replace('"', ""));
        mock::reply(call, &())
    });
    let mut cgroups = mount.open(CgroupDriver::Systemd);
    cgroups.systemd = Some(Systemd {
        bus: systemd.bus.clone(),
    });
    let pod = pod("a-b", json!({}));
    let mut limits = Limits {
        cpu_shares: 1024,
        ..Limits::default()
    };
    cgroups.create_pod(&pod, &limits).unwrap();
    assert_eq!(Vec::from_iter(cgroups.pods()), ["a-b"]);
    limits.pids = Some(50);
    cgroups.create_pod(&pod, &limits).unwrap();
    cgroups.remove_pod("a-b");
    let (unit, max) = ("r_1-besteffort-poda_b.slice", u64::MAX);
    let properties = |tasks: u64| {
        format!(
            "(CPUWeight, <uint64 39>), (CPUQuotaPerSecUSec, <uint64 {max}>), (MemoryMax, <uint64 {max}>), \
             (TasksMax, <uint64 {tasks}>), (MemoryAccounting, <true>), (TasksAccounting, <true>)"
        )
    };
    assert_eq!(
        *calls.lock().unwrap(),
        [
            format!(
                "StartTransientUnit({unit}, replace, [{}, (DefaultDependencies, <false>)], @a(sa(sv)) [])",
                properties(max)
            ),
            format!("SetUnitProperties({unit}, true, [{}])", properties(50)),
            format!("StopUnit({unit}, replace)"),
        ]
    );
}

#[test]
fn a_quota_is_rounded_as_systemd_does() {
    let limits = Limits {
        cpu_quota_us: Some(80_500),
        ..Limits::default()
    };
    assert_eq!(systemd::rounded(&limits).cpu_quota_us, Some(81_000));
}

//! Renders `/stats/summary` in the kubelet's format, `stats/v1alpha1`. A figure that is not measured is left out.

use serde_json::{Value, json};

use super::disks::{Disks, FileSystem, PodDisks};
use super::host::{Interface, Memory};
use super::stats::{Container, NodeStats, PodStats, Used};
use crate::{Timestamp, rfc3339};

/// Without `disks`, only CPU and memory.
pub(super) fn render(node_name: &str, stats: &NodeStats, disks: Option<&Disks>) -> Value {
    let (host, time) = (&stats.host, rfc3339(stats.time));
    let used = Used {
        time: stats.time,
        cpu_ns: host.cpu_ns,
        nanocores: stats.nanocores,
        memory: host.memory,
    };
    let mut node = json!({
        "nodeName": node_name,
        "startTime": Timestamp::from_timestamp(host.boot_time, 0).map(rfc3339),
        "cpu": cpu(&used),
        "memory": memory(&used),
        "swap": {
            "time": time,
            "swapAvailableBytes": host.swap_free_bytes,
            "swapUsageBytes": host.swap_total_bytes.saturating_sub(host.swap_free_bytes),
        },
    });
    if let Some(disks) = disks {
        let images = file_system(disks.images, disks);
        node["network"] = network(&host.interfaces, &time);
        node["fs"] = file_system(disks.node, disks);
        node["runtime"] = json!({"imageFs": images, "containerFs": images});
        node["rlimit"] = json!({"time": time, "maxpid": host.max_pids, "curproc": host.processes});
    }
    let pods = Vec::from_iter(stats.pods.iter().map(|one| pod(one, disks)));
    let mut summary = json!({"node": node, "pods": pods});
    types::json::drop_nulls(&mut summary);
    summary
}

fn pod(stats: &PodStats, disks: Option<&Disks>) -> Value {
    let meta = &stats.view.pod.metadata;
    let measured = disks.and_then(|disks| Some((disks, disks.pods.get(&meta.uid)?)));
    let containers = stats.containers.iter().map(|one| container(one, measured));
    let mut pod = json!({
        "podRef": {"name": meta.name, "namespace": meta.namespace, "uid": meta.uid},
        "startTime": stats.view.status["startTime"],
        "containers": Vec::from_iter(containers),
        "cpu": cpu(&stats.used),
        "memory": memory(&stats.used),
    });
    let Some((disks, own)) = measured else {
        return pod;
    };
    let volumes = own.volumes.iter().map(|volume| {
        let mut rendered = file_system(Some(volume.usage), disks);
        rendered["name"] = json!(volume.name);
        if let Some(claim) = &volume.claim {
            rendered["pvcRef"] = json!({"name": claim, "namespace": meta.namespace});
        }
        rendered
    });
    if !own.volumes.is_empty() {
        pod["volume"] = volumes.collect();
    }
    let local = own.volumes.iter().filter(|volume| volume.is_ephemeral);
    let used_bytes = local
        .map(|volume| volume.usage.used_bytes)
        .chain(own.logs.values().map(|log| log.used_bytes))
        .chain(stats.containers.iter().map(|one| one.rootfs_bytes))
        .fold(0, u64::saturating_add);
    let ephemeral = disks.node.map(|node| node.share(used_bytes, None));
    pod["ephemeral-storage"] = file_system(ephemeral, disks);
    pod
}

fn container(stats: &Container, measured: Option<(&Disks, &PodDisks)>) -> Value {
    let mut container = json!({
        "name": stats.name,
        "startTime": rfc3339(stats.started_at),
        "cpu": cpu(&stats.used),
        "memory": memory(&stats.used),
    });
    if let Some((disks, own)) = measured {
        let share =
            |images: FileSystem| images.share(stats.rootfs_bytes, Some(stats.rootfs_inodes));
        container["rootfs"] = file_system(disks.images.map(share), disks);
        container["logs"] = file_system(own.logs.get(&stats.name).copied(), disks);
    }
    container
}

fn cpu(used: &Used) -> Value {
    json!({"time": rfc3339(used.time), "usageNanoCores": used.nanocores, "usageCoreNanoSeconds": used.cpu_ns})
}

fn memory(used: &Used) -> Value {
    let memory: &Memory = &used.memory;
    json!({
        "time": rfc3339(used.time),
        "availableBytes": memory.limit_bytes.map(|limit| limit.saturating_sub(memory.working_set_bytes)),
        "usageBytes": memory.usage_bytes,
        "workingSetBytes": memory.working_set_bytes,
        "rssBytes": memory.rss_bytes,
        "pageFaults": memory.page_faults,
        "majorPageFaults": memory.major_page_faults,
    })
}

/// The first interface is also given inline.
fn network(interfaces: &[Interface], time: &str) -> Value {
    let render = |one: &Interface| {
        json!({
            "name": one.name,
            "rxBytes": one.rx_bytes,
            "rxErrors": one.rx_errors,
            "txBytes": one.tx_bytes,
            "txErrors": one.tx_errors,
        })
    };
    let Some(mut network) = interfaces.first().map(render) else {
        return Value::Null;
    };
    network["time"] = json!(time);
    network["interfaces"] = interfaces.iter().map(render).collect();
    network
}

fn file_system(usage: Option<FileSystem>, disks: &Disks) -> Value {
    usage.map_or(Value::Null, |usage| {
        json!({
            "time": rfc3339(disks.time),
            "availableBytes": usage.available_bytes,
            "capacityBytes": usage.capacity_bytes,
            "usedBytes": usage.used_bytes,
            "inodesFree": usage.inodes_free,
            "inodes": usage.inodes,
            "inodesUsed": usage.inodes_used,
        })
    })
}

//! Stands in for the agents of ready nodes: a pod that is bound becomes ready, a deleted one goes, and a built-in volume gets its directory.

use eventstore::{Key, Time};
use reconcilers::{CachedObject, PodPhase, World};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use types::deletion::DeleteOptions;
use types::local_volume::{LocalVolume, State};
use types::simulated_pod::{SimulatedRun, keeps_status};
use types::write::Operation;

pub(super) const VOLUMES: &str = "persistentvolumes";
/// The reports between two checks of the plan's bounds.
const MAX_REPORTS: usize = 500;
/// Pods get addresses from the ranges for benchmarks (RFC 2544) and documentation (RFC 3849).
const IPV4: Ipv4Addr = Ipv4Addr::new(198, 18, 0, 0);
const IPV6: &str = "2001:db8::";

#[derive(Clone, Default)]
pub(super) struct Nodes {
    /// Pods and volumes that have changed.
    noticed: BTreeSet<Key>,
    started: u32,
}

impl Nodes {
    pub fn notice(&mut self, key: &Key) {
        if matches!(&*key.resource, "pods" | VOLUMES) {
            self.noticed.insert(key.clone());
        }
    }

    pub fn notice_all(&mut self, world: &World) {
        let pods = world.list("pods", None).filter(|it| {
            it.object.is_terminating() || it.pod().is_some_and(|pod| pod.phase == PodPhase::Pending)
        });
        pods.for_each(|pod| self.notice(&pod.object.key));
    }

    /// Empty if there is nothing more to report.
    pub fn reports(&mut self, world: &World, now: Time) -> Vec<(Key, Operation)> {
        let mut reports = Vec::new();
        while reports.len() < MAX_REPORTS
            && let Some(key) = self.noticed.pop_first()
        {
            let report = world.get(&key).and_then(|cached| match cached.pod() {
                Some(_) => self.pod(world, cached, now),
                None => volume(world, cached),
            });
            reports.extend(report.map(|report| (key, report)));
        }
        reports
    }

    fn pod(&mut self, world: &World, cached: &CachedObject, now: Time) -> Option<Operation> {
        let name = cached
            .pod()?
            .node
            .as_deref()
            .filter(|name| is_ready(world, name))?;
        if let Some(deletion) = cached.object.stamps.deletion {
            return (deletion.grace_s > 0).then(|| Operation::Delete(DeleteOptions::immediately()));
        }
        let mut object = (cached.pod()?.phase == PodPhase::Pending)
            .then(|| cached.object.to_value())
            .filter(|pod| !keeps_status(pod))?;
        self.started += 1;
        let host_ip = world
            .node(name)?
            .1
            .internal_ips
            .first()
            .copied()
            .unwrap_or(IpAddr::V4(IPV4))
            .to_string();
        let (ip, now) = (
            Ipv4Addr::from(u32::from(IPV4) + self.started).to_string(),
            now.to_string(),
        );
        let mut status = SimulatedRun {
            object: &object,
            host_ip: &host_ip,
            ip: &ip,
            arrived: &now,
            started: Some(&now),
        }
        .status();
        // With both families it is an endpoint of any Service.
        status["podIPs"] = serde_json::json!([{"ip": ip}, {"ip": format!("{IPV6}1:{:x}:{:x}", self.started >> 16, self.started & 0xffff)}]);
        object["status"] = status;
        Some(Operation::Status(object))
    }
}

pub(super) fn is_ready(world: &World, name: &str) -> bool {
    world
        .node(name)
        .is_some_and(|(_, node)| node.ready.as_deref() == Some("True"))
}

fn volume(world: &World, cached: &CachedObject) -> Option<Operation> {
    let mut object = cached.object.to_value();
    match LocalVolume::read(&object)
        .filter(|volume| is_ready(world, &volume.node))?
        .state
    {
        State::Requested => State::Present.write_to(&mut object),
        State::Deleting => State::Deleted.write_to(&mut object),
        State::Present | State::Missing | State::Deleted => return None,
    }
    Some(Operation::Update(object))
}

//! Gives devices to a pod's containers before its sandbox exists, and adds them to each container that is created.

use std::time::Duration;

use agent_protocol::cri;
use agent_protocol::plugins::devices::device_plugin_client::DevicePluginClient;
use agent_protocol::plugins::devices::{
    AllocateRequest, ContainerPreferredAllocationRequest, DeviceIds, PreferredAllocationRequest,
};
use types::pod::Pod;

use super::Devices;
use super::state::{Assignment, Candidates, Plugin};
use crate::state_file;
use crate::unix_grpc::{channel, describe, is_final, within};

const ALLOCATE_TIMEOUT: Duration = Duration::from_secs(60);
/// As in the kubelet.
const PRE_START_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, PartialEq, Eq)]
pub enum AllocationError {
    /// The plugin is not connected, or the devices are unhealthy or still held by a pod that is ending.
    NotYet(String),
    /// The plugin has refused.
    Failed(String),
}

impl Devices {
    /// A container keeps the devices that it has. An extended resource needs none if no plugin has advertised it, or if a
    /// ResourceClaim serves it.
    pub async fn allocate(&self, pod: &Pod) -> Result<(), AllocationError> {
        let inits = pod.spec.init_containers.iter();
        let inits = inits.map(|container| (container, !container.is_sidecar()));
        let containers = inits.chain(pod.spec.containers.iter().map(|it| (it, false)));
        for (container, is_reusable) in containers.collect::<Vec<_>>() {
            for (resource, quantity) in &container.resources.limits {
                let count = usize::try_from(quantity.value()).unwrap_or(0);
                if count == 0
                    || pod.status.is_served_by_claim(resource)
                    || !self.manages(&pod.metadata.uid, resource)
                {
                    continue;
                }
                let wanted = Assignment {
                    container: container.name.clone(),
                    resource: resource.to_string(),
                    is_reusable,
                    ..Assignment::default()
                };
                self.assign(&pod.metadata.uid, wanted, count).await?;
            }
        }
        Ok(())
    }

    fn manages(&self, pod_uid: &str, resource: &str) -> bool {
        let state = self.state();
        let mut held = state.assignments(pod_uid).iter();
        state.resources.contains_key(resource) || held.any(|it| it.resource == resource)
    }

    fn plugin(&self, resource: &str) -> Result<Plugin, String> {
        let state = self.state();
        let plugin = state.resources.get(resource).and_then(|it| it.plugin());
        let absent = || format!("the device plugin of {resource} is not registered");
        plugin.cloned().ok_or_else(absent)
    }

    /// None if the container has its devices.
    fn candidates(
        &self,
        pod_uid: &str,
        wanted: &Assignment,
        count: usize,
    ) -> Result<Option<Candidates>, String> {
        let (state, resource) = (self.state(), &wanted.resource);
        let mut held = state.assignments(pod_uid).iter();
        if let Some(held) =
            held.find(|it| it.container == wanted.container && it.resource == *resource)
        {
            let healthy = state.resources.get(resource).map(|it| it.healthy());
            let healthy = healthy.unwrap_or_default();
            return if held.ids.iter().all(|id| healthy.contains(id)) {
                Ok(None)
            } else {
                Err(format!(
                    "previously allocated devices are no longer healthy; cannot allocate unhealthy devices {resource}"
                ))
            };
        }
        let candidates = state.candidates(pod_uid, resource);
        let available = candidates.reusable.len() + candidates.free.len();
        if available < count {
            return Err(format!(
                "requested number of devices unavailable for {resource}. Requested: {count}, Available: {available}"
            ));
        }
        Ok(Some(candidates))
    }

    async fn assign(
        &self,
        pod_uid: &str,
        mut wanted: Assignment,
        count: usize,
    ) -> Result<(), AllocationError> {
        let _turn = self.allocating.lock().await;
        let plugin = self.plugin(&wanted.resource);
        let plugin = plugin.map_err(AllocationError::NotYet)?;
        let candidates = self.candidates(pod_uid, &wanted, count);
        let Some(candidates) = candidates.map_err(AllocationError::NotYet)? else {
            return Ok(());
        };
        let failed = |status: tonic::Status| {
            if is_final(&status) {
                AllocationError::Failed(describe(&status))
            } else {
                AllocationError::NotYet(describe(&status))
            }
        };
        let mut client = DevicePluginClient::new(channel(&plugin.endpoint));
        let mut preferred = Vec::new();
        if plugin.options.get_preferred_allocation_available && candidates.reusable.len() < count {
            let available = candidates.reusable.iter().chain(&candidates.free);
            let request = PreferredAllocationRequest {
                container_requests: vec![ContainerPreferredAllocationRequest {
                    available_ids: available.cloned().collect(),
                    must_include_ids: candidates.reusable.clone(),
                    allocation_size: i32::try_from(count).unwrap_or(i32::MAX),
                }],
            };
            let answer = client.get_preferred_allocation(within(request, ALLOCATE_TIMEOUT));
            let answers = answer.await.map_err(failed)?.into_inner();
            preferred.extend(
                answers
                    .container_responses
                    .into_iter()
                    .flat_map(|it| it.ids),
            );
        }
        wanted.ids = candidates.choose(count, &preferred);
        let ids = wanted.ids.clone();
        let request = AllocateRequest {
            container_requests: vec![DeviceIds { ids }],
        };
        let answer = client.allocate(within(request, ALLOCATE_TIMEOUT)).await;
        let answers = answer.map_err(failed)?.into_inner().container_responses;
        let empty = || AllocationError::Failed("an allocation response without containers".into());
        wanted.edits = answers.into_iter().next().ok_or_else(empty)?.into();
        wanted.needs_pre_start = plugin.options.pre_start_required;
        let mut state = self.state();
        let before = state.pods.clone();
        state
            .pods
            .entry(pod_uid.to_owned())
            .or_default()
            .push(wanted);
        state_file::save(&self.file, &*state).map_err(|error| {
            state.pods = before;
            AllocationError::NotYet(error)
        })
    }

    /// Calls `PreStartContainer` where a plugin asks for it, and adds the container's devices to its configuration.
    pub async fn configure(
        &self,
        pod_uid: &str,
        container: &str,
        config: &mut cri::ContainerConfig,
    ) -> Result<(), String> {
        let mut assignments = self.state().assignments(pod_uid).to_vec();
        assignments.retain(|held| held.container == container);
        for held in assignments {
            if held.needs_pre_start {
                let endpoint = self.plugin(&held.resource)?.endpoint;
                let mut client = DevicePluginClient::new(channel(&endpoint));
                let request = within(DeviceIds { ids: held.ids }, PRE_START_TIMEOUT);
                if let Err(status) = client.pre_start_container(request).await {
                    let why = describe(&status);
                    return Err(format!(
                        "device plugin PreStartContainer rpc failed with err: {why}"
                    ));
                }
            }
            held.edits.apply(config);
        }
        Ok(())
    }
}

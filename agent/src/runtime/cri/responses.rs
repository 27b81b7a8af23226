//! Converts CRI's status, image and statistics responses to the agent's types.

use agent_protocol::cri;
use serde_json::Value;

use crate::runtime::{
    ContainerStats, HandlerFeatures, Image, LABEL_CONTAINER_NAME, LABEL_POD_NAME,
    LABEL_POD_NAMESPACE, LABEL_POD_UID, RuntimeStatus, WritableLayer,
};

/// The conditions that every runtime must report, with their subjects in messages.
const REQUIRED_CONDITIONS: [(&str, &str); 2] = [
    ("RuntimeReady", "container runtime"),
    ("NetworkReady", "container runtime network"),
];

/// None for a container that has exited, and so has no cgroup, or that belongs to no pod.
pub(super) fn container_stats(stats: cri::ContainerStats) -> Option<ContainerStats> {
    let (mut attributes, cpu) = (stats.attributes?, stats.cpu?);
    let (memory, layer) = (stats.memory?, stats.writable_layer.unwrap_or_default());
    let count = |value: Option<cri::UInt64Value>| value.map_or(0, |count| count.value);
    Some(ContainerStats {
        name: attributes.labels.remove(LABEL_CONTAINER_NAME)?,
        pod_namespace: attributes.labels.remove(LABEL_POD_NAMESPACE)?,
        pod_name: attributes.labels.remove(LABEL_POD_NAME)?,
        pod_uid: attributes.labels.remove(LABEL_POD_UID)?,
        id: attributes.id,
        time_ns: cpu.timestamp,
        cpu_ns: cpu.usage_core_nano_seconds?.value,
        working_set_bytes: memory.working_set_bytes?.value,
        memory_usage_bytes: count(memory.usage_bytes),
        rss_bytes: count(memory.rss_bytes),
        page_faults: count(memory.page_faults),
        major_page_faults: count(memory.major_page_faults),
        rootfs_bytes: count(layer.used_bytes),
        rootfs_inodes: count(layer.inodes_used),
    })
}

pub(super) fn status(response: cri::StatusResponse) -> RuntimeStatus {
    let conditions = response.status.unwrap_or_default().conditions;
    let not_ready = REQUIRED_CONDITIONS.iter().find_map(|(kind, subject)| {
        match conditions.iter().find(|found| found.r#type == *kind) {
            Some(found) if found.status => None,
            Some(found) => Some(format!(
                "{subject} not ready: {kind}=false reason:{} message:{}",
                found.reason, found.message
            )),
            None => Some(format!("{subject} not ready: {kind} is not reported")),
        }
    });
    let handlers = response.runtime_handlers.into_iter().map(|handler| {
        let features = handler.features.unwrap_or_default();
        let features = HandlerFeatures {
            recursive_read_only_mounts: features.recursive_read_only_mounts,
            user_namespaces: features.user_namespaces,
        };
        (handler.name, features)
    });
    RuntimeStatus {
        not_ready,
        handlers: handlers.collect(),
        supplemental_groups_policy: response
            .features
            .is_some_and(|features| features.supplemental_groups_policy),
    }
}

pub(super) fn user(user: cri::ContainerUser) -> Option<Value> {
    let user = user.linux?;
    let mut linux = serde_json::json!({"uid": user.uid, "gid": user.gid});
    if !user.supplemental_groups.is_empty() {
        linux["supplementalGroups"] = user.supplemental_groups.into();
    }
    Some(serde_json::json!({"linux": linux}))
}

pub(super) fn image(response: cri::ImageStatusResponse) -> Option<Image> {
    let image = response.image?;
    // CRI has no field for the group in `USER user:group`; containerd's verbose information has it.
    let gid = response.info.get("info").and_then(|text| {
        let info: Value = serde_json::from_str(text).ok()?;
        let (_, group) = info["imageSpec"]["config"]["User"]
            .as_str()?
            .split_once(':')?;
        group.parse().ok()
    });
    Some(Image {
        id: image.id,
        uid: image.uid.map(|uid| uid.value),
        username: image.username,
        gid,
    })
}

pub(super) fn writable_layer(stats: cri::ContainerStats) -> Option<WritableLayer> {
    let mut attributes = stats.attributes?;
    Some(WritableLayer {
        container_name: attributes.labels.remove(LABEL_CONTAINER_NAME)?,
        container_id: attributes.id,
        bytes: stats.writable_layer?.used_bytes?.value,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_conditions_are_needed_for_readiness() {
        type Conditions = &'static [(&'static str, bool)];
        let rows: [(Conditions, Option<&str>); 4] = [
            (
                &[
                    ("RuntimeReady", true),
                    ("NetworkReady", true),
                    ("Other", false),
                ],
                None,
            ),
            (
                &[("RuntimeReady", true), ("NetworkReady", false)],
                Some("container runtime network not ready: NetworkReady=false reason:R message:m"),
            ),
            (
                &[("RuntimeReady", false), ("NetworkReady", true)],
                Some("container runtime not ready: RuntimeReady=false reason:R message:m"),
            ),
            (
                &[],
                Some("container runtime not ready: RuntimeReady is not reported"),
            ),
        ];
        for (conditions, expected) in rows {
            let conditions = conditions
                .iter()
                .map(|(kind, holds)| cri::RuntimeCondition {
                    r#type: (*kind).into(),
                    status: *holds,
                    reason: "R".into(),
                    message: "m".into(),
                });
            let found = status(cri::StatusResponse {
                status: Some(cri::RuntimeStatus {
                    conditions: conditions.collect(),
                }),
                ..Default::default()
            });
            assert_eq!(found.not_ready.as_deref(), expected);
            assert!(found.handlers.is_empty() && !found.supplemental_groups_policy);
        }
    }

    #[test]
    fn each_handler_has_its_features() {
        let found = status(cri::StatusResponse {
            runtime_handlers: vec![cri::RuntimeHandler {
                name: String::new(),
                features: Some(cri::RuntimeHandlerFeatures {
                    recursive_read_only_mounts: true,
                    user_namespaces: false,
                }),
            }],
            features: Some(cri::RuntimeFeatures {
                supplemental_groups_policy: true,
            }),
            ..Default::default()
        });
        let default = found.handlers[""];
        assert!(default.recursive_read_only_mounts && !default.user_namespaces);
        assert!(found.supplemental_groups_policy);
    }
}

//! Keeps the fields that Kubernetes 1.38 has enabled from a pod that an earlier release set up without them.
//!
//! Applying them under the running pod could break it: a probe with TLS fails against a server without, and a token with a new owner
//! becomes unreadable.

use std::sync::Arc;

use types::pod::{Container, DownwardVolume, FeatureSet, Item, Pod, Volume};

use super::Worker;

impl Worker {
    /// Call it after taking a new version of the pod.
    pub(super) fn drop_ignored_fields(&mut self) {
        if !self.ignores_new_fields {
            return;
        }
        let ignored = FeatureSet::needed_to_apply(&self.requested.spec);
        if ignored.is_empty() {
            return;
        }

        remove_new_fields(Arc::make_mut(&mut self.requested));
        remove_new_fields(Arc::make_mut(&mut self.desired.pod));

        if !self.has_warned_of_ignored_fields && self.should_run() && !self.desired.is_resumed {
            self.has_warned_of_ignored_fields = true;
            let message = format!(
                "An earlier release set up the pod without its fields for {ignored}; create the pod again to apply them"
            );
            self.event("Warning", "FieldsIgnored", message, "");
        }
    }
}

fn remove_new_fields(pod: &mut Pod) {
    let spec = &mut pod.spec;
    let containers = spec.init_containers.iter_mut().chain(&mut spec.containers);
    containers.for_each(remove_from_container);
    spec.volumes.iter_mut().for_each(remove_from_volume);
}

fn remove_from_container(container: &mut Container) {
    container.lifecycle.stop_signal.clear();
    let probes = [
        &mut container.startup_probe,
        &mut container.liveness_probe,
        &mut container.readiness_probe,
    ];
    for probe in probes.into_iter().flatten() {
        if let Some(grpc) = &mut probe.grpc {
            grpc.mode.clear();
        }
        if let Some(get) = &mut probe.http_get {
            get.protocol.clear();
        }
    }
}

fn remove_from_volume(volume: &mut Volume) {
    if let Some(dir) = &mut volume.empty_dir {
        dir.mode = None;
    }

    let mut config_maps = Vec::from_iter(&mut volume.config_map);
    let mut secrets = Vec::from_iter(&mut volume.secret);
    let mut fields = Vec::from_iter(&mut volume.downward_api);
    if let Some(projected) = &mut volume.projected {
        projected.default_user = None;
        for source in &mut projected.sources {
            config_maps.extend(&mut source.config_map);
            secrets.extend(&mut source.secret);
            fields.extend(&mut source.downward_api);
            let credentials = [
                &mut source.service_account_token,
                &mut source.cluster_trust_bundle,
                &mut source.pod_certificate,
            ];
            for credential in credentials.into_iter().flatten() {
                types::json::ensure_map(credential).shift_remove("user");
            }
        }
    }

    for source in config_maps {
        remove_owners_of_keys(&mut source.default_user, &mut source.items);
    }
    for source in secrets {
        remove_owners_of_keys(&mut source.default_user, &mut source.items);
    }
    fields.into_iter().for_each(remove_owners_of_fields);
}

fn remove_owners_of_keys(default_user: &mut Option<i64>, items: &mut [Item]) {
    *default_user = None;
    items.iter_mut().for_each(|item| item.user = None);
}

fn remove_owners_of_fields(source: &mut DownwardVolume) {
    source.default_user = None;
    source.items.iter_mut().for_each(|item| item.user = None);
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn no_field_is_left_that_needs_a_feature() {
        let container = json!({
            "lifecycle": {"stopSignal": "SIGINT"},
            "startupProbe": {"grpc": {"mode": "TLS"}},
            "livenessProbe": {"httpGet": {"protocol": "HTTP2"}},
            "readinessProbe": {"httpGet": {"protocol": "HTTP2"}},
        });
        let files = json!({"defaultUser": 7, "items": [{"user": 8}]});
        let sources = json!([
            {"configMap": files}, {"secret": files}, {"downwardAPI": files},
            {"serviceAccountToken": {"user": 8}}, {"clusterTrustBundle": {"user": 8}}, {"podCertificate": {"user": 8}},
        ]);
        let mut volumes = sources.as_array().unwrap()[..3].to_vec();
        volumes.push(json!({"projected": {"defaultUser": 7, "sources": sources}}));
        volumes.push(json!({"emptyDir": {"mode": 0o700}}));
        let spec =
            json!({"initContainers": [container], "containers": [container], "volumes": volumes});
        let mut pod = Pod::parse(&json!({"spec": spec})).unwrap();
        assert_eq!(FeatureSet::needed_to_apply(&pod.spec).names().len(), 5);

        remove_new_fields(&mut pod);
        assert_eq!(FeatureSet::needed_to_apply(&pod.spec).to_string(), "");
    }
}

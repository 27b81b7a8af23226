//! The features that only some nodes have, and the pods that need them (KEP-5328).
//!
//! Agents declare from this table, and the scheduler, the admission of resizes and the servers' sessions check against it.

use std::fmt;
use std::ops::Range;

use serde_json::Value;

use super::{DownwardVolume, Item, PodSpec, Volume};
use crate::json::{items, text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    FileOwners,
    StopSignals,
    EmptyDirMode,
    GrpcProbeTls,
    H2cProbe,
    PodLevelResize,
    InitContainerResize,
    MemoryVolumeResize,
    MlDsaCertificates,
    RestartAllContainers,
}

struct Row {
    feature: Feature,
    /// Kubernetes' name.
    name: &'static str,
    /// Whether a node that has it lists it in `status.declaredFeatures`.
    declared: bool,
    /// The minor versions of Kubernetes whose nodes count as having it without a declaration.
    implied_by: Range<u32>,
    need: Need,
}

enum Need {
    /// The pod is scheduled only to a node with the feature. The function may read only `Fields::CONTROLLERS`.
    Scheduling(fn(&PodSpec) -> bool),
    /// Any node runs the pod, as in Kubernetes, but one without the feature ignores a field of it.
    Field(fn(&PodSpec) -> bool),
    /// A bound pod changes from the first spec to the second only on a node with the feature.
    Resize(fn(&PodSpec, &PodSpec) -> bool),
}

/// Sorted by name, as `status.declaredFeatures` must be.
const TABLE: &[Row] = &[
    Row::field(Feature::FileOwners, "AtomicWriteVolumeUserFields", |spec| {
        spec.volumes.iter().any(names_an_owner)
    }),
    Row::field(Feature::StopSignals, "ContainerStopSignals", |spec| {
        let mut containers = spec.all_containers();
        containers.any(|it| !it.lifecycle.stop_signal.is_empty())
    }),
    Row::field(Feature::EmptyDirMode, "EmptyDirVolumeMode", |spec| {
        let mut dirs = spec.volumes.iter().flat_map(|it| &it.empty_dir);
        dirs.any(|it| it.mode.is_some())
    }),
    Row::field(Feature::GrpcProbeTls, "GRPCContainerProbeTLS", |spec| {
        let probes = spec.all_containers().flat_map(|it| it.probes());
        probes.flat_map(|it| &it.grpc).any(|it| it.uses_tls())
    }),
    Row::field(Feature::H2cProbe, "H2CContainerProbe", |spec| {
        let probes = spec.all_containers().flat_map(|it| it.probes());
        probes.flat_map(|it| &it.http_get).any(|it| it.uses_h2c())
    }),
    Row::declared(
        Feature::PodLevelResize,
        "InPlacePodLevelResourcesVerticalScaling",
        Need::Resize(|old, new| old.resources != new.resources),
    ),
    Row::declared(
        Feature::InitContainerResize,
        "InPlacePodVerticalScalingInitContainers",
        Need::Resize(resizes_an_init_container),
    ),
    Row::declared(
        Feature::MemoryVolumeResize,
        "InPlacePodVerticalScalingMemoryBackedVolumes",
        Need::Resize(PodSpec::differs_in_volume_sizes),
    ),
    Row::declared(
        Feature::MlDsaCertificates,
        "PodCertificateMLDSA",
        Need::Scheduling(projects_an_ml_dsa_key),
    ),
    Row {
        // Kubelets declare nothing before 1.36, so their silence is no reason to keep a pod pending.
        implied_by: 0..36,
        ..Row::declared(
            Feature::RestartAllContainers,
            "RestartAllContainersOnContainerExits",
            Need::Scheduling(restarts_all_containers),
        )
    },
];

impl Row {
    const fn declared(feature: Feature, name: &'static str, need: Need) -> Self {
        Row {
            feature,
            name,
            declared: true,
            implied_by: 0..0,
            need,
        }
    }

    /// A field that nodes apply from Kubernetes 1.38 on, without declaring it.
    const fn field(feature: Feature, name: &'static str, is_set: fn(&PodSpec) -> bool) -> Self {
        Row {
            feature,
            name,
            declared: false,
            implied_by: 38..u32::MAX,
            need: Need::Field(is_set),
        }
    }
}

fn names_an_owner(volume: &Volume) -> bool {
    let of_keys = |default: Option<i64>, items: &[Item]| {
        default.is_some() || items.iter().any(|it| it.user.is_some())
    };
    let of_fields = |source: &DownwardVolume| {
        source.default_user.is_some() || source.items.iter().any(|it| it.user.is_some())
    };
    let parts = || volume.projections();

    let mut config_maps = (volume.config_map.iter()).chain(parts().flat_map(|it| &it.config_map));
    let mut secrets = (volume.secret.iter()).chain(parts().flat_map(|it| &it.secret));
    let mut fields = (volume.downward_api.iter()).chain(parts().flat_map(|it| &it.downward_api));
    config_maps.any(|it| of_keys(it.default_user, &it.items))
        || secrets.any(|it| of_keys(it.default_user, &it.items))
        || fields.any(of_fields)
        || volume.projected.iter().any(|it| it.default_user.is_some())
        || parts().any(|it| it.credential_user().is_some())
}

fn resizes_an_init_container(old: &PodSpec, new: &PodSpec) -> bool {
    let mut pairs = old.init_containers.iter().zip(&new.init_containers);
    pairs.any(|(old, new)| !old.is_sidecar() && old.resources != new.resources)
}

fn projects_an_ml_dsa_key(spec: &PodSpec) -> bool {
    let sources = spec.volumes.iter().flat_map(Volume::projections);
    let mut certificates = sources.flat_map(|it| &it.pod_certificate);
    certificates.any(|it| text(&it["keyType"]).starts_with("MLDSA"))
}

fn restarts_all_containers(spec: &PodSpec) -> bool {
    let containers = spec.all_containers();
    let mut rules = containers.flat_map(|it| &it.restart_policy_rules);
    rules.any(|rule| rule.action == "RestartAllContainers")
}

/// The fields of a Node's status that tell its features.
#[derive(Clone, Debug, Default)]
pub struct NodeDescription<'a> {
    pub declared_features: Vec<&'a str>,
    pub kubelet_version: &'a str,
    pub runtime_version: &'a str,
}

impl<'a> NodeDescription<'a> {
    pub fn of(node: &'a Value) -> Self {
        let status = &node["status"];
        Self {
            declared_features: items(&status["declaredFeatures"])
                .iter()
                .map(text)
                .collect(),
            kubelet_version: text(&status["nodeInfo"]["kubeletVersion"]),
            runtime_version: text(&status["nodeInfo"]["containerRuntimeVersion"]),
        }
    }

    /// A simulated node runs nothing, and so can stand for a node with every feature.
    pub fn features(&self) -> FeatureSet {
        let is_simulated = self.runtime_version.starts_with("simulated://");
        let minor = self.kubelet_version.split('.').nth(1);
        let minor: Option<u32> = minor.and_then(|minor| minor.parse().ok());
        FeatureSet::matching(|row| {
            is_simulated
                || self.declared_features.contains(&row.name)
                || minor.is_some_and(|minor| row.implied_by.contains(&minor))
        })
    }
}

/// Displayed as Kubernetes' names, separated by commas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FeatureSet(u16);

impl FeatureSet {
    /// What an agent of this release declares.
    pub fn declared_by_agent() -> Self {
        Self::matching(|row| row.declared)
    }

    /// Those without which a node must not get the pod.
    pub fn needed_to_schedule(spec: &PodSpec) -> Self {
        Self::matching(|row| matches!(row.need, Need::Scheduling(needs) if needs(spec)))
    }

    /// Those without which a node runs the pod, but ignores some of its fields.
    pub fn needed_to_apply(spec: &PodSpec) -> Self {
        Self::matching(|row| matches!(row.need, Need::Field(needs) if needs(spec)))
    }

    pub fn needed_to_resize(old: &PodSpec, new: &PodSpec) -> Self {
        Self::matching(|row| matches!(row.need, Need::Resize(needs) if needs(old, new)))
    }

    /// Whether a node with these features applies the fields of any pod.
    pub fn applies_all_fields(self) -> bool {
        let fields = Self::matching(|row| matches!(row.need, Need::Field(_)));
        fields.without(self).is_empty()
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub fn contains(self, feature: Feature) -> bool {
        self.0 & (1 << feature as u16) != 0
    }

    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Sorted.
    pub fn names(self) -> Vec<&'static str> {
        let rows = TABLE.iter().filter(|row| self.contains(row.feature));
        rows.map(|row| row.name).collect()
    }

    fn matching(holds: impl Fn(&Row) -> bool) -> Self {
        let rows = TABLE.iter().filter(|row| holds(row));
        Self(rows.fold(0, |bits, row| bits | (1 << row.feature as u16)))
    }
}

impl fmt::Display for FeatureSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names().join(", "))
    }
}

#[cfg(test)]
mod tests;

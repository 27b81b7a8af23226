//! Tells the finalizers of built-in controllers from those of other programs, whose effects a restore cannot know or take back.

use eventstore::Object;
use types::deletion::{FOREGROUND, ORPHAN};
use types::json::{items, text};

use past::desired::contains;

/// Holds a claim that a restore replaces until its pods have stopped, so that no controller can take its name in between.
pub const REPLACING: &str = "reckon.dev/replace-claim";

const BUILT_IN: [&str; 11] = [
    FOREGROUND,
    ORPHAN,
    REPLACING,
    types::local_volume::FINALIZER,
    types::pod::PodResourceClaim::FINALIZER,
    "batch.kubernetes.io/job-tracking",
    "customresourcecleanup.apiextensions.k8s.io",
    "kubernetes.io/pv-protection",
    "kubernetes.io/pvc-protection",
    "kubernetes.io/vac-protection",
    "networking.k8s.io/service-cidr-finalizer",
];

pub fn all(object: &Object) -> Vec<String> {
    if !contains(object, "\"finalizers\"") {
        return Vec::new();
    }
    items(&object.to_value()["metadata"]["finalizers"])
        .iter()
        .map(|it| text(it).to_owned())
        .collect()
}

pub fn foreign(object: &Object) -> Vec<String> {
    all(object)
        .into_iter()
        .filter(|it| !BUILT_IN.contains(&it.as_str()))
        .collect()
}

//! DefaultStorageClass and DefaultIngressClass: a new claim or Ingress that names no class gets the newest of the default classes.

use crate::{Attributes, Overlay, Plugin};
use kinds::kind::Checked;
use kinds::resources::core::persistentvolume;
use kinds::resources::networking::{ingress, ingressclass};
use kinds::resources::storage::storageclass;
use serde_json::{Value, json};
use std::cmp::Reverse;

pub(super) struct DefaultClass {
    resource: &'static str,
    field: &'static str,
    /// The older way to name a class.
    annotation: &'static str,
    classes: &'static str,
    is_default: fn(&Value) -> bool,
}

pub(super) const STORAGE: DefaultClass = DefaultClass {
    resource: "persistentvolumeclaims",
    field: "storageClassName",
    annotation: persistentvolume::CLASS_ANNOTATION,
    classes: storageclass::RESOURCE,
    is_default: storageclass::is_default,
};

pub(super) const INGRESS: DefaultClass = DefaultClass {
    resource: "networking.k8s.io/ingresses",
    field: "ingressClassName",
    annotation: ingress::CLASS_ANNOTATION,
    classes: ingressclass::RESOURCE,
    is_default: ingressclass::is_default,
};

impl Plugin for DefaultClass {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates(self.resource)
    }

    fn mutate(&self, _: &Attributes, object: &mut Value, cluster: &Overlay) -> Checked<()> {
        if !object["spec"][self.field].is_null()
            || !object["metadata"]["annotations"][self.annotation].is_null()
        {
            return Ok(());
        }
        let defaults = cluster
            .list(self.classes, "")
            .filter(|class| (self.is_default)(&class.to_value()));
        if let Some(class) = defaults.min_by_key(|class| Reverse(class.stamps.created)) {
            object["spec"][self.field] = json!(class.key.name.as_str());
        }
        Ok(())
    }
}

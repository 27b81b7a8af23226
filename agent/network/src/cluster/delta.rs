//! Carries the Services and their endpoints to the process that serves DNS.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Cluster, NamedSlices, ObjectName, Service};

#[derive(Serialize, Deserialize)]
pub struct ServicesDelta(Vec<ServiceChange>);

#[derive(Serialize, Deserialize)]
struct ServiceChange {
    name: ObjectName,
    service: Option<Arc<Service>>,
    slices: Option<NamedSlices>,
}

impl Cluster {
    pub fn delta_since(&self, before: &Self) -> ServicesDelta {
        let change = |name| ServiceChange {
            service: self.services.get(&name).cloned(),
            slices: self.slices.get(&name).cloned(),
            name,
        };
        ServicesDelta(
            self.changed_services(before)
                .into_iter()
                .map(change)
                .collect(),
        )
    }

    /// For a copy that is changed in no other way.
    pub fn apply(&mut self, delta: ServicesDelta) {
        for ServiceChange {
            name,
            service,
            slices,
        } in delta.0
        {
            self.services.remove(&name);
            self.slices.remove(&name);
            self.services
                .extend(service.map(|service| (name.clone(), service)));
            self.slices.extend(slices.map(|slices| (name, slices)));
        }
    }
}

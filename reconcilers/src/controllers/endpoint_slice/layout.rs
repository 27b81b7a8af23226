//! Distributes a Service's endpoints over slices. An endpoint stays in its slice, so that a change rewrites as few slices as possible.

use super::endpoints::{self, Group};
use crate::world::CachedObject;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Endpoints in one slice.
pub const MAX_ENDPOINTS: usize = 100;

/// A slice as it is to be.
pub struct Slice {
    /// The one that is there already.
    pub cached: Option<Arc<CachedObject>>,
    pub ports: Value,
    pub endpoints: Vec<Value>,
}

/// Lays endpoints into slices: what is in a slice stays there, what is new fills the slices that are there, then new ones.
pub fn lay_out(existing: &[&Arc<CachedObject>], groups: Vec<Group>) -> Vec<Slice> {
    let mut free: Vec<(Arc<CachedObject>, Value)> = existing
        .iter()
        .map(|cached| ((*cached).clone(), cached.object.to_value()))
        .collect();
    let mut slices = Vec::new();
    for group in groups {
        let mut left: BTreeMap<String, Value> = group.endpoints;
        let (same_ports, others): (Vec<_>, Vec<_>) = free
            .into_iter()
            .partition(|(_, object)| object["ports"] == group.ports);
        free = others;
        let mut laid: Vec<Slice> = Vec::new();
        for (cached, object) in same_ports {
            let written = object["endpoints"].as_array().cloned().unwrap_or_default();
            let endpoints = written
                .iter()
                .filter_map(|endpoint| left.remove(&endpoints::name(endpoint)))
                .take(MAX_ENDPOINTS)
                .collect();
            laid.push(Slice {
                cached: Some(cached),
                ports: group.ports.clone(),
                endpoints,
            });
        }
        let mut left = left.into_values();
        for slice in &mut laid {
            let room = MAX_ENDPOINTS.saturating_sub(slice.endpoints.len());
            slice.endpoints.extend(left.by_ref().take(room));
        }
        laid.retain(|slice| !slice.endpoints.is_empty());
        loop {
            let endpoints: Vec<Value> = left.by_ref().take(MAX_ENDPOINTS).collect();
            if endpoints.is_empty() {
                break;
            }
            laid.push(Slice {
                cached: free.pop().map(|(cached, _)| cached),
                ports: group.ports.clone(),
                endpoints,
            });
        }
        slices.extend(laid);
    }
    if slices.is_empty() {
        // A Service whose pods are nowhere has one empty slice, which says so.
        let cached = existing.first().map(|cached| (*cached).clone());
        slices.push(Slice {
            cached,
            ports: Value::Null,
            endpoints: Vec::new(),
        });
    }
    slices
}

//! DeviceTaintRules, whose taints count as if the drivers had published them.

use serde::Deserialize;
use serde_json::Value;

use crate::world::{CachedObject, World};

pub const RULES: &str = "resource.k8s.io/devicetaintrules";

pub struct TaintRule<'a> {
    pub cached: &'a CachedObject,
    pub taint: Value,
    /// None selects no device.
    selector: Option<Selector>,
}

#[derive(Deserialize)]
struct Selector {
    driver: Option<String>,
    pool: Option<String>,
    device: Option<String>,
}

impl<'a> TaintRule<'a> {
    pub fn read(cached: &'a CachedObject) -> Self {
        let spec = &cached.object.to_value()["spec"];
        Self {
            cached,
            taint: spec["taint"].clone(),
            selector: Selector::deserialize(&spec["deviceSelector"]).ok(),
        }
    }

    pub fn all(world: &'a World) -> Vec<Self> {
        world.list(RULES, None).map(|it| Self::read(it)).collect()
    }

    pub fn selects(&self, driver: &str, pool: &str, device: &str) -> bool {
        self.selector.as_ref().is_some_and(|it| {
            [(&it.driver, driver), (&it.pool, pool), (&it.device, device)]
                .iter()
                .all(|(wanted, name)| wanted.as_ref().is_none_or(|it| it == name))
        })
    }
}

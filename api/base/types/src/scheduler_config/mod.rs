//! `KubeSchedulerConfiguration` (`kubescheduler.config.k8s.io/v1`): the API validates it, and the scheduler reads it.

mod args;
mod plugins;
#[cfg(test)]
mod tests;
mod validation;

pub use args::*;
pub use plugins::{PluginEntry, PluginSet, Plugins};
pub use validation::{validate, warnings};

use crate::Text;
use crate::json::drop_nulls;
use serde::Deserialize;
use serde_json::Value;

/// The resource, as the store names it.
pub const RESOURCE: &str = "kubescheduler.config.k8s.io/kubeschedulerconfigurations";
/// The name of the only object of this kind.
pub const OBJECT_NAME: &str = "default";
pub const DEFAULT_SCHEDULER: &str = "default-scheduler";

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Configuration {
    pub percentage_of_nodes_to_score: i64,
    pub profiles: Vec<Profile>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Profile {
    pub scheduler_name: Text,
    pub percentage_of_nodes_to_score: Option<i64>,
    pub plugins: Plugins,
    pub plugin_config: Vec<PluginConfig>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PluginConfig {
    pub name: Text,
    pub args: Value,
}

impl Configuration {
    /// Decodes an object and fills in the defaults: at least one profile, and the name of a single one.
    pub fn read(mut object: Value) -> Result<Self, serde_json::Error> {
        drop_nulls(&mut object);
        let mut configuration = Self::deserialize(&object)?;
        if configuration.profiles.is_empty() {
            configuration.profiles.push(Profile::default());
        }
        if let [only] = configuration.profiles.as_mut_slice()
            && only.scheduler_name.is_empty()
        {
            only.scheduler_name = DEFAULT_SCHEDULER.into();
        }
        Ok(configuration)
    }
}

impl Profile {
    /// The arguments of all plugins, with their defaults.
    pub fn args(&self) -> Result<Args, serde_json::Error> {
        let mut args = Args::default();
        for config in &self.plugin_config {
            args.set(config)?;
        }
        Ok(args)
    }
}

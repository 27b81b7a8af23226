//! The profiles of the stored `KubeSchedulerConfiguration`, resolved against the table of plugins. Without one, there is the default profile.

use crate::world::{CachedObject, Index, World};
use eventstore::{Key, Text};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::scheduler_config::{self as config, Args, Configuration, DEFAULT_SCHEDULER};

/// Clusters up to this size are searched completely, and a search of a larger one finds at least this many feasible nodes.
const MIN_FEASIBLE_NODES: usize = 100;
/// The adaptive percentage falls from 50 by one for each 125 nodes, down to this.
const MIN_PERCENTAGE: usize = 5;

/// The scheduler names of the configuration, so that triggers need not decode it.
pub const PROFILES: Index = Index {
    resource: config::RESOURCE,
    name: "profiles",
    keys: |cached| {
        let profiles = read(cached).into_iter().flat_map(|read| read.profiles);
        profiles.map(|profile| profile.scheduler_name).collect()
    },
};

/// Whether the built-in scheduler places the pods that have this `spec.schedulerName`.
pub fn handles(world: &World, scheduler_name: &str) -> bool {
    match world.lookup_prefix(&PROFILES, "").next() {
        None => scheduler_name == DEFAULT_SCHEDULER,
        Some(_) => world.lookup(&PROFILES, scheduler_name).next().is_some(),
    }
}

pub fn is_configured(world: &World) -> bool {
    world.get(&key()).is_some()
}

fn key() -> Key {
    Key::new(config::RESOURCE, "", config::OBJECT_NAME)
}

/// A server of an earlier release stores the object without validating it. The defaults apply if it is invalid.
fn read(cached: &CachedObject) -> Option<Configuration> {
    let object = cached.object.to_value();
    let is_valid = config::validate(&object).is_empty();
    Configuration::read(object).ok().filter(|_| is_valid)
}

/// One profile. Plugins are numbered by their rows in the table.
#[derive(Debug)]
pub struct Settings {
    pub filters: Vec<usize>,
    /// (plugin, weight).
    pub scores: Vec<(usize, i64)>,
    pub preempts: bool,
    pub allocates_devices: bool,
    pub args: Args,
    /// 0 means adaptive.
    percentage: usize,
}

impl Settings {
    /// By scheduler name. `table` lists the plugins with their default weights.
    pub fn all(world: &World, table: &[(&str, i64)]) -> BTreeMap<Text, Arc<Self>> {
        let stored = world.get(&key()).and_then(|cached| read(cached));
        let configuration = stored.unwrap_or_else(|| Configuration {
            percentage_of_nodes_to_score: 0,
            profiles: vec![config::Profile {
                scheduler_name: DEFAULT_SCHEDULER.into(),
                ..config::Profile::default()
            }],
        });
        let profiles = configuration.profiles.iter().map(|profile| {
            let settings = Self::new(&configuration, profile, table);
            (profile.scheduler_name.clone(), Arc::new(settings))
        });
        profiles.collect()
    }

    fn new(
        configuration: &Configuration,
        profile: &config::Profile,
        table: &[(&str, i64)],
    ) -> Self {
        let at = |point: &str| {
            let plugins = profile.plugins.at(point, table).into_iter();
            plugins.filter_map(|(name, weight)| {
                Some((table.iter().position(|(row, _)| *row == name)?, weight))
            })
        };
        let percentage = profile.percentage_of_nodes_to_score;
        let percentage = percentage.unwrap_or(configuration.percentage_of_nodes_to_score);
        Self {
            filters: at("filter").map(|(plugin, _)| plugin).collect(),
            scores: Vec::from_iter(at("score").filter(|(plugin, _)| table[*plugin].1 > 0)),
            preempts: profile.plugins.runs("postFilter", "DefaultPreemption"),
            allocates_devices: at("filter").any(|(it, _)| table[it].0 == "DynamicResources"),
            args: profile.args().unwrap_or_default(),
            percentage: percentage.clamp(0, 100) as usize,
        }
    }

    /// A search stops when it has found this many feasible nodes (`percentageOfNodesToScore`).
    pub fn nodes_to_find(&self, nodes: usize) -> usize {
        let percentage = match self.percentage {
            0 => 50_usize.saturating_sub(nodes / 125).max(MIN_PERCENTAGE),
            configured => configured,
        };
        (nodes * percentage / 100).max(MIN_FEASIBLE_NODES)
    }
}

//! Which plugins a profile runs at an extension point, and with which weights.

use crate::Text;
use serde::Deserialize;
use std::collections::BTreeMap;

pub(super) const MULTI_POINT: &str = "multiPoint";
/// In `disabled`: all default plugins.
pub(super) const ALL: &str = "*";

/// By extension point, as the JSON spells it: `multiPoint`, `filter`, `score`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Plugins(pub BTreeMap<Text, PluginSet>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PluginSet {
    pub enabled: Vec<PluginEntry>,
    pub disabled: Vec<PluginEntry>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct PluginEntry {
    pub name: Text,
    /// 0 means 1.
    pub weight: i64,
}

impl Plugins {
    /// The plugins of an extension point in order, each with its weight. `defaults` are those of the default profile. The result may
    /// name plugins that do not implement the point, because `multiPoint` enables a plugin wherever it can run.
    pub fn at<'a>(&'a self, point: &str, defaults: &[(&'a str, i64)]) -> Vec<(&'a str, i64)> {
        let mut everywhere = defaults.to_vec();
        if let Some(set) = self.0.get(MULTI_POINT) {
            everywhere.retain(|(name, _)| !set.disables(name));
            for (name, weight) in set.enabled() {
                match everywhere.iter_mut().find(|(known, _)| *known == name) {
                    Some(known) => known.1 = weight,
                    None => everywhere.push((name, weight)),
                }
            }
        }
        let Some(set) = self.0.get(point) else {
            return everywhere;
        };
        let mut plugins = Vec::from_iter(set.enabled());
        everywhere.retain(|(name, _)| {
            !set.disables(name) && plugins.iter().all(|(enabled, _)| enabled != name)
        });
        plugins.extend(everywhere);
        plugins
    }

    /// Whether a plugin of the default profile runs at an extension point.
    pub fn runs(&self, point: &str, plugin: &str) -> bool {
        let plugins = self.at(point, &[(plugin, 1)]);
        plugins.iter().any(|(name, _)| *name == plugin)
    }
}

impl PluginSet {
    fn enabled(&self) -> impl Iterator<Item = (&str, i64)> {
        let entries = self.enabled.iter();
        entries.map(|entry| (entry.name.as_str(), entry.weight.max(1)))
    }

    fn disables(&self, plugin: &str) -> bool {
        let mut entries = self.disabled.iter();
        entries.any(|entry| entry.name == ALL || entry.name == plugin)
    }
}

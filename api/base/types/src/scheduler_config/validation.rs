//! Validates a scheduler configuration, and warns about the settings that have no effect.

use super::plugins::{ALL, MULTI_POINT};
use super::{
    Args, Configuration, DEFAULT_SCHEDULER, OBJECT_NAME, PluginSet, Profile, ScoredResources,
    ShapePoint, SpreadDefaulting, StrategyKind,
};
use crate::field_error::FieldError;
use crate::json::{items, text};
use crate::names;
use crate::selector::Operator;
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

const MAX_PROFILES: usize = 32;
const MAX_WEIGHT: i64 = i32::MAX as i64;

/// The plugins of Kubernetes' default profile, each with its extension points.
const PLUGINS: &[(&str, &str)] = &[
    ("DefaultBinder", "bind"),
    ("DefaultPreemption", "preEnqueue postFilter"),
    (
        "DynamicResources",
        "preEnqueue preFilter filter postFilter score reserve preBind",
    ),
    ("ImageLocality", "score"),
    ("InterPodAffinity", "preFilter filter preScore score"),
    ("NodeAffinity", "preFilter filter preScore score"),
    ("NodeDeclaredFeatures", "preFilter filter"),
    ("NodeName", "filter"),
    ("NodePorts", "preFilter filter"),
    ("NodeResourcesBalancedAllocation", "preScore score"),
    ("NodeResourcesFit", "preFilter filter preScore score"),
    ("NodeUnschedulable", "filter"),
    ("NodeVolumeLimits", "preFilter filter"),
    ("PodTopologySpread", "preFilter filter preScore score"),
    ("PrioritySort", "queueSort"),
    ("SchedulingGates", "preEnqueue"),
    ("TaintToleration", "filter preScore score"),
    (
        "VolumeBinding",
        "preFilter filter preScore score reserve preBind",
    ),
    ("VolumeRestrictions", "preFilter filter"),
    ("VolumeZone", "preFilter filter"),
];

const POINTS: [&str; 13] = [
    "bind",
    "filter",
    MULTI_POINT,
    "permit",
    "postBind",
    "postFilter",
    "preBind",
    "preEnqueue",
    "preFilter",
    "preScore",
    "queueSort",
    "reserve",
    "score",
];
/// A plugin runs at the first point if and only if it runs at the second.
const DEPENDENT_POINTS: [(&str, &str); 4] = [
    ("preFilter", "filter"),
    ("preScore", "score"),
    ("reserve", "filter"),
    ("preBind", "filter"),
];
/// They configure the kube-scheduler process and its queue.
const PROCESS_SETTINGS: [&str; 8] = [
    "clientConnection",
    "delayCacheUntilActive",
    "enableContentionProfiling",
    "enableProfiling",
    "leaderElection",
    "parallelism",
    "podInitialBackoffSeconds",
    "podMaxBackoffSeconds",
];

pub fn validate(object: &Value) -> Vec<FieldError> {
    let mut found = Errors(Vec::new());
    let name = text(&object["metadata"]["name"]);
    if name != OBJECT_NAME {
        let error = FieldError::not_supported("metadata.name", name, &[OBJECT_NAME]);
        found.0.push(error);
    }
    if !items(&object["extenders"]).is_empty() {
        let why = "scheduler extenders are not supported; run a separate scheduler for the pods that need them";
        found.0.push(FieldError::forbidden("extenders", why));
    }
    match Configuration::read(object.clone()) {
        Ok(configuration) => found.configuration(&configuration),
        Err(error) => found.invalid("profiles", "", &error.to_string()),
    }
    found.0
}

pub fn warnings(object: &Value) -> Vec<String> {
    let settings = PROCESS_SETTINGS.iter();
    let mut warnings: Vec<String> = settings
        .filter(|name| !object[**name].is_null())
        .map(|name| format!("{name} has no effect, because the scheduler is part of the server"))
        .collect();
    let Ok(Configuration { profiles, .. }) = Configuration::read(object.clone()) else {
        return warnings;
    };
    let mut names = profiles.iter().map(|profile| &profile.scheduler_name);
    if !names.any(|name| name == DEFAULT_SCHEDULER) {
        warnings.push(format!(
            "no profile is named {DEFAULT_SCHEDULER}, so pods without spec.schedulerName will stay pending"
        ));
    }
    for (index, profile) in profiles.iter().enumerate() {
        let found = profile_warnings(profile).into_iter();
        warnings.extend(found.map(|warning| format!("profiles[{index}]: {warning}")));
    }
    warnings
}

fn profile_warnings(profile: &Profile) -> Vec<String> {
    let (plugins, mut warnings) = (&profile.plugins, Vec::new());
    for (point, follows) in DEPENDENT_POINTS {
        let mut names = PLUGINS.iter().map(|(name, _)| *name);
        if names.any(|name| {
            implements(name, point) && plugins.runs(follows, name) && !plugins.runs(point, name)
        }) {
            warnings.push(format!(
                "disabling a plugin at {point} has no effect unless it is also disabled at {follows}"
            ));
        }
    }
    if !plugins.runs("preEnqueue", "SchedulingGates") {
        warnings.push("SchedulingGates cannot be disabled, and stays enabled".to_owned());
    }
    for config in &profile.plugin_config {
        if matches!(Args::default().set(config), Ok(false)) {
            warnings.push(format!("the args of {} have no effect", config.name));
        }
    }
    warnings
}

fn implements(plugin: &str, point: &str) -> bool {
    let mut rows = PLUGINS.iter();
    rows.any(|(name, points)| *name == plugin && points.split(' ').any(|each| each == point))
}

struct Errors(Vec<FieldError>);

impl Errors {
    fn invalid(&mut self, path: &str, value: impl Into<Value>, why: &str) {
        self.0.push(FieldError::invalid(path, value, why));
    }

    fn in_range(&mut self, path: &str, value: i64, range: RangeInclusive<i64>) {
        if !range.contains(&value) {
            let why = format!("not in valid range [{}, {}]", range.start(), range.end());
            self.invalid(path, value, &why);
        }
    }

    fn unique<'a>(&mut self, path: &str, name: &'a str, seen: &mut BTreeSet<&'a str>) {
        if !seen.insert(name) {
            self.0.push(FieldError::duplicate(path, name));
        }
    }

    fn known_plugin(&mut self, path: &str, name: &str) -> bool {
        let known = Vec::from_iter(PLUGINS.iter().map(|(name, _)| *name));
        if !known.contains(&name) {
            self.0.push(FieldError::not_supported(path, name, &known));
        }
        known.contains(&name)
    }

    fn configuration(&mut self, configuration: &Configuration) {
        let percentage = configuration.percentage_of_nodes_to_score;
        self.in_range("percentageOfNodesToScore", percentage, 0..=100);
        let profiles = &configuration.profiles;
        if profiles.len() > MAX_PROFILES {
            let error = FieldError::too_many("profiles", profiles.len(), MAX_PROFILES);
            return self.0.push(error);
        }
        let mut seen = BTreeSet::new();
        for (index, profile) in profiles.iter().enumerate() {
            let path = format!("profiles[{index}].schedulerName");
            match profile.scheduler_name.as_str() {
                "" => self.0.push(FieldError::required(path, "")),
                name => self.unique(&path, name, &mut seen),
            }
            self.profile(&format!("profiles[{index}]"), profile);
        }
    }

    fn profile(&mut self, path: &str, profile: &Profile) {
        if let Some(percentage) = profile.percentage_of_nodes_to_score {
            let path = format!("{path}.percentageOfNodesToScore");
            self.in_range(&path, percentage, 0..=100);
        }
        for (point, set) in &profile.plugins.0 {
            let path = format!("{path}.plugins");
            if POINTS.contains(&point.as_str()) {
                self.plugin_set(&format!("{path}.{point}"), point, set);
            } else {
                let error = FieldError::not_supported(path, point.as_str(), &POINTS);
                self.0.push(error);
            }
        }
        for (point, plugin) in [("queueSort", "PrioritySort"), ("bind", "DefaultBinder")] {
            if !profile.plugins.runs(point, plugin) {
                let (path, why) = (
                    format!("{path}.plugins.{point}"),
                    format!("enable {plugin}"),
                );
                self.0.push(FieldError::required(path, why));
            }
        }
        let mut seen = BTreeSet::new();
        for (index, config) in profile.plugin_config.iter().enumerate() {
            let path = format!("{path}.pluginConfig[{index}]");
            self.known_plugin(&format!("{path}.name"), &config.name);
            self.unique(&format!("{path}.name"), &config.name, &mut seen);
            let (path, mut args) = (format!("{path}.args"), Args::default());
            match args.set(config) {
                Ok(_) => self.args(&path, &args),
                Err(error) => self.invalid(&path, config.name.as_str(), &error.to_string()),
            }
        }
    }

    fn plugin_set(&mut self, path: &str, point: &str, set: &PluginSet) {
        let mut seen = BTreeSet::new();
        for (index, entry) in set.enabled.iter().enumerate() {
            let (path, name) = (format!("{path}.enabled[{index}]"), entry.name.as_str());
            self.in_range(&format!("{path}.weight"), entry.weight, 0..=MAX_WEIGHT);
            let path = format!("{path}.name");
            self.unique(&path, name, &mut seen);
            if self.known_plugin(&path, name) && point != MULTI_POINT && !implements(name, point) {
                self.invalid(&path, name, &format!("the plugin does not extend {point}"));
            }
        }
        for (index, entry) in set.disabled.iter().enumerate() {
            if entry.name != ALL {
                self.known_plugin(&format!("{path}.disabled[{index}].name"), &entry.name);
            }
        }
    }

    /// All but one plugin's arguments are the defaults, which are valid.
    fn args(&mut self, path: &str, args: &Args) {
        self.resources_fit(path, args);
        self.resources(path, &args.balanced_allocation.resources, 1);
        self.added_affinity(&format!("{path}.addedAffinity"), args);
        self.default_constraints(path, args);
        let weight = args.inter_pod_affinity.hard_pod_affinity_weight;
        self.in_range(&format!("{path}.hardPodAffinityWeight"), weight, 0..=100);
        let percentage = args.preemption.min_candidate_nodes_percentage;
        let path = format!("{path}.minCandidateNodesPercentage");
        self.in_range(&path, percentage.try_into().unwrap_or(i64::MAX), 0..=100);
        if percentage == 0 && args.preemption.min_candidate_nodes_absolute == 0 {
            let why = "cannot be zero at the same time as minCandidateNodesAbsolute";
            self.invalid(&path, 0, why);
        }
    }

    fn resources_fit(&mut self, path: &str, args: &Args) {
        let fit = &args.resources_fit;
        for (index, group) in fit.ignored_resource_groups.iter().enumerate() {
            if group.contains('/') {
                let path = format!("{path}.ignoredResourceGroups[{index}]");
                let why = "resource group name can't contain '/'";
                self.invalid(&path, group.as_str(), why);
            }
        }
        let (path, strategy) = (format!("{path}.scoringStrategy"), &fit.scoring_strategy);
        self.resources(&path, &strategy.resources, 100);
        let path = format!("{path}.requestedToCapacityRatio.shape");
        let shape = &strategy.requested_to_capacity_ratio.shape;
        if strategy.kind == StrategyKind::RequestedToCapacityRatio && shape.is_empty() {
            let why = "at least one point must be specified";
            self.0.push(FieldError::required(&path, why));
        }
        for (index, point) in shape.iter().enumerate() {
            let score = format!("{path}[{index}].score");
            self.in_range(&score, point.score, 0..=ShapePoint::MAX_SCORE);
            let path = format!("{path}[{index}].utilization");
            self.in_range(&path, point.utilization, 0..=100);
            if index > 0 && shape[index - 1].utilization >= point.utilization {
                let why = "utilization values must be sorted in increasing order";
                self.invalid(&path, point.utilization, why);
            }
        }
    }

    fn resources(&mut self, path: &str, resources: &ScoredResources, max_weight: i64) {
        let mut seen = BTreeSet::new();
        for (index, resource) in resources.0.iter().enumerate() {
            let path = format!("{path}.resources[{index}]");
            self.in_range(&format!("{path}.weight"), resource.weight, 0..=max_weight);
            self.label_key(&format!("{path}.name"), &resource.name);
            self.unique(&format!("{path}.name"), &resource.name, &mut seen);
        }
    }

    fn label_key(&mut self, path: &str, key: &str) {
        for why in names::qualified_name(key) {
            self.invalid(path, key, &why);
        }
    }

    fn added_affinity(&mut self, path: &str, args: &Args) {
        let affinity = &args.node_affinity.added_affinity;
        for term in &affinity.preferred {
            self.in_range(&format!("{path}.weight"), term.weight, 1..=100);
        }
        let required = affinity.required.iter();
        let terms = required
            .flat_map(|required| &required.node_selector_terms)
            .chain(affinity.preferred.iter().map(|term| &term.preference));
        for requirement in terms.flat_map(|term| &term.match_expressions) {
            self.label_key(path, &requirement.key);
            let values = requirement.values.as_slice();
            let is_valid = match requirement.operator {
                Operator::Exists | Operator::DoesNotExist => values.is_empty(),
                Operator::GreaterThan | Operator::LessThan => {
                    matches!(values, [value] if value.parse::<i64>().is_ok())
                }
                _ => !values.is_empty(),
            };
            if !is_valid {
                let why = "the values do not suit the operator";
                self.invalid(path, requirement.key.as_str(), why);
            }
        }
    }

    fn default_constraints(&mut self, path: &str, args: &Args) {
        let spread = &args.topology_spread;
        if spread.defaulting_type == SpreadDefaulting::System
            && !spread.default_constraints.is_empty()
        {
            let why = "when .defaultConstraints are not empty";
            self.invalid(&format!("{path}.defaultingType"), "System", why);
        }
        for (index, constraint) in spread.default_constraints.iter().enumerate() {
            let at = |field: &str| format!("{path}.defaultConstraints[{index}].{field}");
            self.in_range(&at("maxSkew"), constraint.max_skew, 1..=MAX_WEIGHT);
            self.label_key(&at("topologyKey"), &constraint.topology_key);
            let action = constraint.when_unsatisfiable.as_deref().unwrap_or("");
            let actions = ["DoNotSchedule", "ScheduleAnyway"];
            if !actions.contains(&action) {
                let error = FieldError::not_supported(at("whenUnsatisfiable"), action, &actions);
                self.0.push(error);
            }
            if constraint.label_selector.is_some() {
                let why = "constraint must not define a selector, as they deduced for each pod";
                self.0.push(FieldError::forbidden(at("labelSelector"), why));
            }
        }
    }
}

//! Says where a server does not follow the cluster's settings: for `reckon status` and `doctor`, and as a metric for the alert.

use super::InForce;
use super::report;
use history::SettingsStatus;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use serde_json::{Value, json};
use settings::{Kind, Setting, Settings, Stored, table};
use std::fmt;

impl InForce {
    /// The settings in which its flags differ from the object.
    pub fn overrides(&self) -> Vec<&'static Setting> {
        let state = self.0.state();
        let differences = state
            .stored
            .iter()
            .flat_map(|it| it.spec.differences(&state.given));
        differences.filter(|it| state.given.has(it)).collect()
    }

    pub fn status(&self) -> SettingsStatus {
        SettingsStatus {
            warnings: self.warnings(),
            differences: self.differences(),
        }
    }

    fn differences(&self) -> Vec<String> {
        report::differences(&self.reports(), |_| true)
    }

    /// Each ends with its remedy, after a full stop.
    pub fn warnings(&self) -> Vec<String> {
        let server = &self.0.server;
        let mut warnings = Vec::from_iter(self.lacks());
        let (given, wanted, faults) = {
            let state = self.0.state();
            (
                state.given.clone(),
                state.wanted.clone(),
                state.faults.clone(),
            )
        };

        let others = faults.iter().filter(|(it, _)| !it.guards_requests());
        warnings.extend(
            others.map(|(_, why)| format!("{server} cannot apply the cluster's settings: {why}")),
        );

        match self.stored() {
            Some(stored) => {
                let overrides = self.overrides().into_iter();
                warnings.extend(overrides.map(|it| self.describe_override(it, &given, &stored)));
            }
            None => {
                let differences = self.differences().into_iter();
                warnings.extend(
                    differences.map(|it| format!("{it}. Give each the same value, and restart it")),
                );
            }
        }

        let pending = Vec::from_iter(
            self.values()
                .differences(&wanted)
                .iter()
                .map(|it| it.path()),
        );
        if !pending.is_empty() {
            warnings.push(format!(
                "{server} needs a restart for the cluster's settings ({}). Restart it once 'reckon member can-stop {server}' agrees",
                pending.join(", ")
            ));
        }
        warnings
    }

    fn describe_override(
        &self,
        setting: &'static Setting,
        given: &Settings,
        stored: &Stored,
    ) -> String {
        let (server, flag) = (&self.0.server, setting.flag);
        let removal = self
            .0
            .source
            .flags
            .has(setting)
            .then(|| format!("restart {server} without --{flag}"));
        let remedies = Vec::from_iter(
            removal
                .into_iter()
                .chain(self.adoption(setting, given, stored)),
        );
        format!(
            "{server} overrides the cluster's settings: --{flag} is {}, and {} is {}. To end that, {}",
            given.shown(setting),
            setting.path(),
            stored.spec.shown(setting),
            remedies.join(", or ")
        )
    }

    /// How the cluster can take the flag's value over. None if it never does.
    fn adoption(
        &self,
        setting: &'static Setting,
        given: &Settings,
        stored: &Stored,
    ) -> Option<String> {
        let value = given.get(setting).filter(|it| setting.may_record(it))?;
        let new = stored.spec.overridden_by(&given.only(|it| it == setting));
        let is_agreed = report::agreed(&self.voters()).is_some_and(|it| it.has(setting));
        if settings::edit::needs_flags(setting, stored, &new).is_some() && !is_agreed {
            return Some(format!("give every server that --{}", setting.flag));
        }
        if matches!(setting.kind, Kind::Document) {
            let path = setting.path();
            return Some(format!(
                "put the file's contents into {path} with: kubectl edit clustersettings cluster"
            ));
        }

        let cleared = table::all().filter(|it| stored.spec.has(it) && !new.has(it));
        let fields = cleared
            .map(|it| (it.field, Value::Null))
            .chain([(setting.field, value.clone())]);
        let patch = json!({"spec": Value::from_iter(fields)})
            .to_string()
            .replace('\'', r"'\''");
        Some(format!(
            "make it the cluster's with: kubectl patch clustersettings cluster --type=merge -p '{patch}'"
        ))
    }
}

pub(crate) struct OverrideMetrics(pub InForce);

impl fmt::Debug for OverrideMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OverrideMetrics")
    }
}

impl Collector for OverrideMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let mut family = encoder.encode_descriptor(
            "reckon_settings_override",
            "1 for each flag of this server whose value differs from the cluster's settings.",
            None,
            MetricType::Gauge,
        )?;
        for setting in self.0.overrides() {
            family
                .encode_family(&[("flag", setting.flag)])?
                .encode_gauge(&1_u64)?;
        }
        Ok(())
    }
}

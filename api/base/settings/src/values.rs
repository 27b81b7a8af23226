//! Values for some of the cluster's settings, in their canonical form.

use crate::kind::shown;
use crate::setting::{Section, Setting};
use crate::table::{self, ACCESS_WEBHOOK_FILE, AUTHORIZATION_MODE, TLS_SAN, VIRTUAL_IP};
use encoding::whole_duration;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;
use types::error::FieldError;
use types::json::{items, text};

/// As JSON, it is the `spec` of ClusterSettings.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Settings(BTreeMap<&'static str, Value>);

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::read(&Value::deserialize(deserializer)?).0)
    }
}

impl Settings {
    /// The valid fields of a `spec`, and the errors of the others.
    pub fn read(spec: &Value) -> (Self, Vec<FieldError>) {
        let (mut settings, mut errors) = (Self::default(), Vec::new());
        for setting in table::all() {
            let given = &spec[setting.field];
            if given.is_null() {
                continue;
            }
            match setting.kind.normalize(given) {
                Ok(value) => settings.set(setting, Some(value)),
                Err(why) => errors.push(FieldError::invalid(setting.path(), given.clone(), why)),
            }
        }
        (settings, errors)
    }

    /// None if it is not set.
    pub fn get(&self, setting: &Setting) -> Option<&Value> {
        self.0.get(setting.field)
    }

    pub fn has(&self, setting: &Setting) -> bool {
        self.get(setting).is_some()
    }

    /// `value` must be canonical.
    pub fn set(&mut self, setting: &Setting, value: Option<Value>) {
        match value {
            Some(value) => self.0.insert(setting.field, value),
            None => self.0.remove(setting.field),
        };
    }

    /// The settings that are set, in the table's order.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Setting, &Value)> {
        table::all().filter_map(|setting| Some((setting, self.get(setting)?)))
    }

    #[must_use]
    pub fn only(&self, is_kept: impl Fn(&'static Setting) -> bool) -> Self {
        let kept = self.iter().filter(|(setting, _)| is_kept(setting));
        Self(kept.map(|(it, value)| (it.field, value.clone())).collect())
    }

    #[must_use]
    pub fn in_sections(&self, sections: &[Section]) -> Self {
        self.only(|setting| sections.contains(&setting.section))
    }

    /// The value or the default. Null if there is neither.
    pub fn effective(&self, setting: &Setting) -> Value {
        let value = self.get(setting).cloned();
        value
            .or_else(|| setting.default_value())
            .unwrap_or_default()
    }

    /// The settings whose effective values differ.
    pub fn differences(&self, other: &Self) -> Vec<&'static Setting> {
        let differs = |setting: &&Setting| self.effective(setting) != other.effective(setting);
        table::all().filter(differs).collect()
    }

    /// The effective value in one line.
    pub fn shown(&self, setting: &Setting) -> String {
        match self.effective(setting) {
            Value::Null => "not set".to_owned(),
            value => shown(&value),
        }
    }

    /// Whether these flags turn an inherited setting off, because it cannot be combined with them.
    pub fn masks(&self, setting: &Setting) -> bool {
        let omits_webhook = *setting == ACCESS_WEBHOOK_FILE
            && self.has(&AUTHORIZATION_MODE)
            && !self
                .list(&AUTHORIZATION_MODE)
                .iter()
                .any(|it| it == "Webhook");
        let conflicts = |(own, value): (&Setting, &Value)| {
            own.conflicts_with(setting) && *value != Value::Bool(false)
        };
        !self.has(setting) && (omits_webhook || self.iter().any(conflicts))
    }

    #[must_use]
    pub fn overridden_by(&self, flags: &Self) -> Self {
        let mut merged = self.only(|setting| !flags.masks(setting));
        merged.0.extend(flags.0.clone());
        merged
    }

    pub fn is_on(&self, setting: &Setting) -> bool {
        self.effective(setting) == true
    }

    pub fn count(&self, setting: &Setting) -> u64 {
        self.effective(setting).as_u64().unwrap_or_default()
    }

    pub fn text(&self, setting: &Setting) -> Option<String> {
        self.effective(setting).as_str().map(str::to_owned)
    }

    pub fn path(&self, setting: &Setting) -> Option<PathBuf> {
        self.text(setting).map(PathBuf::from)
    }

    pub fn list(&self, setting: &Setting) -> Vec<String> {
        let list = self.effective(setting);
        items(&list).iter().map(|it| text(it).to_owned()).collect()
    }

    /// Zero if it has neither a value nor a default.
    pub fn duration(&self, setting: &Setting) -> Duration {
        let text = self.text(setting).unwrap_or_default();
        Duration::from_millis(whole_duration::millis(&text).unwrap_or_default())
    }

    /// None if it is not set.
    pub fn limit_s(&self, setting: &Setting) -> Option<u64> {
        whole_duration::seconds(self.get(setting)?.as_str()?).ok()
    }

    pub fn virtual_ip(&self) -> Option<IpAddr> {
        self.text(&VIRTUAL_IP)?.parse().ok()
    }

    /// The names that every server's certificate needs beside its own.
    pub fn served_names(&self) -> Vec<String> {
        let mut names = self.list(&TLS_SAN);
        names.extend(self.virtual_ip().map(|ip| ip.to_string()));
        names
    }

    pub fn cluster_cidr(&self) -> String {
        self.text(&table::CLUSTER_CIDR).unwrap_or_default()
    }

    pub fn service_cidr(&self) -> String {
        self.text(&table::SERVICE_CIDR).unwrap_or_default()
    }
}

impl Setting {
    /// Of its field, for errors.
    pub fn path(&self) -> String {
        format!("spec.{}", self.field)
    }

    /// False for a flag's value that stays on its server: one that lets everybody in, or that has a password.
    pub fn may_record(&self, value: &Value) -> bool {
        if *self == AUTHORIZATION_MODE {
            return items(value).iter().all(|mode| mode != "AlwaysAllow");
        }
        !has_password(value)
    }
}

pub(crate) fn has_password(value: &Value) -> bool {
    url::Url::parse(text(value)).is_ok_and(|url| url.password().is_some())
}

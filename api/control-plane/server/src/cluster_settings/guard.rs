//! The admission plugin of ClusterSettings and its definition. Every writer passes it, also a restore and an undo.

use super::InForce;
use super::report::{self, Machine, Report};
use admission::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use kinds::resources::strategy::refuse;
use security::authority::check::first_missing_name;
use serde_json::Value;
use settings::table::{TLS_SAN, TOKEN_ISSUER, VIRTUAL_IP};
use settings::{Section, Setting, Settings, Stored};
use std::collections::BTreeMap;
use types::cluster_settings::{NAME, RESOURCE, is_definition};
use types::error::FieldError;
use types::json::items;

pub(super) struct Guard(pub InForce);

impl Plugin for Guard {
    fn handles(&self, request: &Attributes) -> bool {
        let key = request.key;
        key.resource == RESOURCE || is_definition(&key.resource, &key.name)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        // Without the record, as in a fork, the object has no effect.
        let Some(stored) = Stored::of(cluster.base()) else {
            return Ok(());
        };
        if request.key.resource != RESOURCE {
            return check_definition(request, object);
        }
        check_writer(request, object)?;

        let old = Stored {
            spec: request
                .old
                .map_or_else(|| stored.spec.clone(), |it| Settings::read(&it["spec"]).0),
            ..stored
        };
        let (new, mut errors) = Settings::read(&object["spec"]);
        errors.extend(metadata_errors(object));
        refuse(request.kind, object, errors)?;

        let edit = Edit {
            changed: old.spec.differences(&new),
            old,
            new,
            voters: self.0.voters(),
        };
        refuse(request.kind, object, edit.errors())?;
        effects.warnings.extend(edit.warnings());
        Ok(())
    }
}

/// Its schema could add defaults to the object, and its deletion would take the object along. Labels and annotations are free.
fn check_definition(request: &Attributes, object: &Value) -> Checked<()> {
    let keeps = |pointer: &str| {
        request
            .old
            .is_some_and(|old| old.pointer(pointer) == object.pointer(pointer))
    };
    let is_harmless = request.verb == Verb::Update
        && keeps("/spec")
        && keeps("/metadata/ownerReferences")
        && (request.origin == Origin::Controller || keeps("/status"));
    if is_harmless {
        return Ok(());
    }
    Err(request.forbidden("the servers own this definition, and it cannot be changed or deleted"))
}

fn check_writer(request: &Attributes, object: &Value) -> Checked<()> {
    if request.verb == Verb::Delete {
        return Err(request.forbidden(
            "the cluster's settings cannot be deleted; clear a field to return to its default",
        ));
    }

    // A controller rewrites it only for a storage migration.
    let is_migration = request.origin == Origin::Controller
        && request.old.is_some_and(|old| old["spec"] == object["spec"]);
    if is_migration
        || request
            .requester
            .is_some_and(|it| it.user().is_master_by_credential())
    {
        return Ok(());
    }
    Err(request.forbidden(
        "the cluster's settings are as powerful as a server's host, so only a credential of the group system:masters changes them, \
         such as a server's admin.kubeconfig",
    ))
}

fn metadata_errors(object: &Value) -> Vec<FieldError> {
    let (metadata, mut errors) = (&object["metadata"], Vec::new());
    if metadata["name"] != NAME {
        errors.push(FieldError::not_supported(
            "metadata.name",
            metadata["name"].clone(),
            &[NAME],
        ));
    }
    if !items(&metadata["ownerReferences"]).is_empty() {
        errors.push(FieldError::forbidden(
            "metadata.ownerReferences",
            "the cluster's settings have no owner",
        ));
    }
    errors
}

struct Edit {
    old: Stored,
    new: Settings,
    /// The settings whose effective values change.
    changed: Vec<&'static Setting>,
    voters: Vec<(String, Option<Report>)>,
}

impl Edit {
    /// Only the first stage that fails, because the last reads the files that the first has allowed.
    fn errors(&self) -> Vec<FieldError> {
        let agreed = report::agreed(&self.voters).unwrap_or_default();
        let errors = settings::edit::check(&self.old, &self.new, &agreed);
        if !errors.is_empty() {
            return errors;
        }

        let forbidden = |setting: &&Setting| {
            let why = self
                .overridden_by_all(setting)
                .or_else(|| self.unserved(setting))?;
            Some(FieldError::forbidden(setting.path(), why))
        };
        let errors = Vec::from_iter(self.changed.iter().filter_map(forbidden));
        if !errors.is_empty() {
            return errors;
        }

        let sections = BTreeMap::from_iter(self.changed.iter().map(|it| (it.section, *it)));
        let invalid = |(section, setting): (Section, &Setting)| {
            let why = security::documents::check(&self.new, section).err()?;
            Some(FieldError::invalid(
                setting.path(),
                self.new.shown(setting),
                why,
            ))
        };
        sections.into_iter().filter_map(invalid).collect()
    }

    /// The voters on which a flag keeps the new value from taking effect.
    fn overriders(&self, setting: &Setting) -> Vec<&str> {
        let overrides = |report: &Report| {
            self.new.overridden_by(&report.given).effective(setting) != self.new.effective(setting)
        };
        let voters = self
            .voters
            .iter()
            .filter(|(_, it)| it.as_ref().is_some_and(overrides));
        voters.map(|(name, _)| name.as_str()).collect()
    }

    fn overridden_by_all(&self, setting: &Setting) -> Option<String> {
        let overriders = self.overriders(setting);
        (!overriders.is_empty() && overriders.len() == self.voters.len()).then(|| {
            format!(
                "it would have no effect, because a flag overrides it on every voter ({}). Remove --{} there and restart them; the \
                 cluster keeps the value",
                overriders.join(", "),
                setting.flag
            )
        })
    }

    /// Why a voter could not serve a new virtual IP or name.
    fn unserved(&self, setting: &Setting) -> Option<String> {
        let address = self.new.virtual_ip().filter(|_| *setting == VIRTUAL_IP);
        let mut names = Vec::from_iter(address.map(|it| it.to_string()));
        if *setting == TLS_SAN {
            let known = self.old.spec.list(&TLS_SAN);
            names.extend(
                self.new
                    .list(&TLS_SAN)
                    .into_iter()
                    .filter(|it| !known.contains(it)),
            );
        }
        if names.is_empty() {
            return None;
        }

        self.voters.iter().find_map(|(voter, report)| {
            let Some((report, machine)) = report
                .as_ref()
                .and_then(|it| Some((it, it.machine.as_ref()?)))
            else {
                // The servers have held the recorded value before, and an undo must work with one of them down.
                let is_known = self.old.recorded.get(setting) == self.new.get(setting);
                return (!is_known).then(|| {
                    format!("{voter} does not answer, so it is unknown whether it can serve this")
                });
            };
            if report.given.has(setting) {
                return None;
            }
            let held = address.map_or(Ok(()), |it| machine.host.check(it, &self.new));
            let why = held.err().or_else(|| missing_name(machine, &names))?;
            Some(format!("{voter} cannot serve it: {why}"))
        })
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for setting in &self.changed {
            let (path, overriders) = (setting.path(), self.overriders(setting));
            if !overriders.is_empty() {
                let (servers, flag) = (overriders.join(", "), setting.flag);
                warnings.push(format!("{path} has no effect on {servers}, where a flag overrides it; remove --{flag} there"));
            }
            if setting.needs_restart {
                warnings.push(format!("{path} takes effect when a server restarts; 'reckon status' names those that still must"));
            }
        }

        let kept = self.new.list(&TOKEN_ISSUER);
        let dropped = self
            .old
            .spec
            .list(&TOKEN_ISSUER)
            .into_iter()
            .filter(|it| !kept.contains(it));
        warnings.extend(dropped.map(|issuer| {
            format!("the service account tokens of {issuer} are refused from now on; to keep them valid, list it after the new issuer")
        }));
        warnings
    }
}

fn missing_name(machine: &Machine, names: &[String]) -> Option<String> {
    let chain = machine.supplied_certificate.as_ref()?.as_bytes();
    let name = first_missing_name(chain, names)?;
    Some(format!(
        "its certificate was given with --cert and lacks {name}; replace that first"
    ))
}

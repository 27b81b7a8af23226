//! Chooses the new cluster's ClusterSettings. The archive, the virtual IP and its names are always those of the end, because the backup
//! and the users' kubeconfigs depend on them. Where the rest has changed since the moment, either state may be the mistake.

use super::past::PastObjects;
use super::{Note, failed, refused};
use archive::ArchiveError;
use eventstore::{Body, Key, Object, View};
use serde_json::json;
use settings::{Section, Setting, Settings, Stored};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::cluster_settings::DEFINITION_NAME;
use types::definition::DEFINITIONS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsFrom {
    Moment,
    End,
}

fn follows_the_end(setting: &Setting) -> bool {
    matches!(setting.section, Section::Archive | Section::Address)
}

/// Puts the chosen settings among the objects of the moment, and returns the differences that there was a choice about. `moved_files`
/// has new paths for credential files. A moment before the first settings gets those of the end.
pub(super) fn choose(
    then: &mut PastObjects,
    end: &View,
    from: Option<SettingsFrom>,
    moved_files: &BTreeMap<String, String>,
) -> Result<Vec<Note<String>>, ArchiveError> {
    let (Some(last), Some(object)) = (Stored::of(end), end.get(&Stored::key())) else {
        return Ok(Vec::new());
    };
    let past = then
        .get(&Stored::key())
        .zip(then.get(&Stored::record_key()));
    let past = past.map_or_else(
        || last.spec.clone(),
        |(it, record)| Stored::of_objects(it, record).spec,
    );

    let mut differing = past.differences(&last.spec);
    differing.retain(|it| !follows_the_end(it));
    let notes = Vec::from_iter(differing.iter().map(|it| Note {
        object: it.path(),
        what: format!(
            "{} at the moment, {} at the end",
            past.shown(it),
            last.spec.shown(it)
        ),
    }));

    let mut chosen = last.spec.clone();
    match from {
        Some(SettingsFrom::Moment) => {
            for setting in differing {
                chosen.set(setting, past.get(setting).cloned());
            }
        }
        None if !notes.is_empty() => return Err(choice_needed(&notes, &last)),
        Some(SettingsFrom::End) | None => {}
    }
    chosen.move_files(moved_files);

    let definition = end.get(&Key::new(DEFINITIONS, "", DEFINITION_NAME));
    then.extend(definition.map(|it| (it.key.clone(), it.clone())));
    let object = if chosen == last.spec {
        object.clone()
    } else {
        with_spec(object, &chosen)?
    };
    then.insert(Stored::key(), object);
    Ok(notes)
}

fn choice_needed(differences: &[Note<String>], last: &Stored) -> ArchiveError {
    let lines = differences
        .iter()
        .map(|it| format!("\n  {}: {}", it.object, it.what));
    refused(format!(
        "the cluster's settings changed after that moment, last at revision {}:{}\nEither may be the mistake, so choose with \
         --settings=moment or --settings=end. 'reckon history clustersettings/cluster --backup URL' shows each change",
        last.revision,
        String::from_iter(lines)
    ))
}

fn with_spec(object: &Object, spec: &Settings) -> Result<Arc<Object>, ArchiveError> {
    let mut value = object.to_value();
    let generation = value["metadata"]["generation"].as_u64().unwrap_or_default();
    value["metadata"]["generation"] = json!(generation + 1);
    value["spec"] = json!(spec);

    let body = Body::cut(&value).map_err(failed)?;
    Ok(Arc::new(Object::stamp(
        object.key.clone(),
        &body,
        object.stamps,
        object.salt,
    )))
}

//! Computes the files of a configMap, secret, downwardAPI or projected volume from the pod and its objects. Pure.

use super::VolumeError;
use super::atomic::Files;
use super::file_budget::FileBudget;
use crate::env::{Downward, field_value, resource_value};
use crate::session::objects::{Missing, Objects, Source};
use types::pod::{DownwardItem, Item, Volume};

/// Kubernetes' default for all four.
const DEFAULT_MODE: u32 = 0o644;

/// `None`: the volume is none of these. `token_files` adds the service account tokens.
pub(super) fn files(
    volume: &Volume,
    objects: &Objects,
    downward: &Downward<'_>,
    budget: &mut FileBudget,
) -> Result<Option<Files>, VolumeError> {
    let mut files = Files::new();
    if let Some(source) = &volume.config_map {
        let wanted = Projection {
            source: Source::ConfigMap,
            name: &source.name,
            items: &source.items,
            optional: source.optional,
        };
        wanted.add(
            mode(source.default_mode),
            objects,
            downward,
            budget,
            &mut files,
        )?;
    } else if let Some(source) = &volume.secret {
        let wanted = Projection {
            source: Source::Secret,
            name: &source.secret_name,
            items: &source.items,
            optional: source.optional,
        };
        wanted.add(
            mode(source.default_mode),
            objects,
            downward,
            budget,
            &mut files,
        )?;
    } else if let Some(source) = &volume.downward_api {
        add_downward(
            &source.items,
            mode(source.default_mode),
            downward,
            budget,
            &mut files,
        )?;
    } else if let Some(projected) = &volume.projected {
        let mode = mode(projected.default_mode);
        for part in &projected.sources {
            if let Some(source) = &part.config_map {
                let wanted = Projection {
                    source: Source::ConfigMap,
                    name: &source.name,
                    items: &source.items,
                    optional: source.optional,
                };
                wanted.add(mode, objects, downward, budget, &mut files)?;
            }
            if let Some(source) = &part.secret {
                let wanted = Projection {
                    source: Source::Secret,
                    name: &source.secret_name,
                    items: &source.items,
                    optional: source.optional,
                };
                wanted.add(mode, objects, downward, budget, &mut files)?;
            }
            if let Some(source) = &part.downward_api {
                add_downward(&source.items, mode, downward, budget, &mut files)?;
            }
        }
    } else {
        return Ok(None);
    }
    Ok(Some(files))
}

pub(super) fn mode(default: Option<u32>) -> u32 {
    default.unwrap_or(DEFAULT_MODE)
}

struct Projection<'a> {
    source: Source,
    name: &'a str,
    /// Empty: every key, under its own name.
    items: &'a [Item],
    optional: bool,
}

impl Projection<'_> {
    fn add(
        &self,
        mode: u32,
        objects: &Objects,
        downward: &Downward<'_>,
        budget: &mut FileBudget,
        files: &mut Files,
    ) -> Result<(), VolumeError> {
        let namespace = &downward.pod.metadata.namespace;
        let Some(data) = objects.get_optional(self.source, namespace, self.name, self.optional)?
        else {
            return Ok(());
        };
        if self.items.is_empty() {
            for (key, content) in data.iter() {
                budget.charge(key, content)?;
                files.insert(key.clone(), (content.clone(), mode));
            }
            return Ok(());
        }
        for item in self.items {
            match data.get(&item.key) {
                Some(content) => {
                    budget.charge(&item.path, content)?;
                    insert(
                        files,
                        &item.path,
                        content.clone(),
                        item.mode.unwrap_or(mode),
                    )?;
                }
                None if self.optional => {}
                None => {
                    let name = format!("{namespace}/{}", self.name);
                    return Err(Missing::NoKey(self.source.word(), name, item.key.clone()).into());
                }
            }
        }
        Ok(())
    }
}

fn add_downward(
    items: &[DownwardItem],
    mode: u32,
    downward: &Downward<'_>,
    budget: &mut FileBudget,
    files: &mut Files,
) -> Result<(), VolumeError> {
    for item in items {
        let value = match (&item.field_ref, &item.resource_field_ref) {
            (Some(field), _) => field_value(&field.field_path, downward)?,
            (None, Some(resource)) => resource_value(resource, None, downward)?,
            (None, None) => String::new(),
        };
        budget.charge(&item.path, value.as_bytes())?;
        insert(
            files,
            &item.path,
            value.into_bytes(),
            item.mode.unwrap_or(mode),
        )?;
    }
    Ok(())
}

pub(super) fn insert(
    files: &mut Files,
    path: &str,
    content: Vec<u8>,
    mode: u32,
) -> Result<(), VolumeError> {
    let safe = !path.is_empty()
        && !path.starts_with('/')
        && path
            .split('/')
            .all(|part| !part.is_empty() && !part.starts_with(".."));
    if !safe {
        return Err(VolumeError::Escapes(path.to_owned()));
    }
    files.insert(path.to_owned(), (content, mode));
    Ok(())
}

//! Computes the files of a configMap, secret, downwardAPI or projected volume from the pod and its objects. Pure.

use super::VolumeError;
use super::atomic::{Access, File, Files};
use super::file_budget::FileBudget;
use crate::env::{Downward, field_value, resource_value};
use crate::session::objects::{Missing, Objects, Source};
use types::pod::{ConfigMapVolume, DownwardItem, Item, SecretVolume, Volume};

/// `None`: the volume is none of these. `token_files` adds the service account tokens.
pub(super) fn files(
    volume: &Volume,
    objects: &Objects,
    downward: &Downward<'_>,
    budget: &mut FileBudget,
) -> Result<Option<Files>, VolumeError> {
    let mut files = Files::new();
    if let Some(source) = &volume.config_map {
        let access = Access::DEFAULT.with(source.default_mode, source.default_user);
        Projection::config_map(source).add(access, objects, downward, budget, &mut files)?;
    } else if let Some(source) = &volume.secret {
        let access = Access::DEFAULT.with(source.default_mode, source.default_user);
        Projection::secret(source).add(access, objects, downward, budget, &mut files)?;
    } else if let Some(source) = &volume.downward_api {
        let access = Access::DEFAULT.with(source.default_mode, source.default_user);
        add_downward(&source.items, access, downward, budget, &mut files)?;
    } else if let Some(projected) = &volume.projected {
        let access = Access::DEFAULT.with(projected.default_mode, projected.default_user);
        for part in &projected.sources {
            let config_map = part.config_map.iter().map(Projection::config_map);
            for wanted in config_map.chain(part.secret.iter().map(Projection::secret)) {
                wanted.add(access, objects, downward, budget, &mut files)?;
            }
            if let Some(source) = &part.downward_api {
                add_downward(&source.items, access, downward, budget, &mut files)?;
            }
        }
    } else {
        return Ok(None);
    }
    Ok(Some(files))
}

struct Projection<'a> {
    source: Source,
    name: &'a str,
    /// Empty: every key, under its own name.
    items: &'a [Item],
    optional: bool,
}

impl<'a> Projection<'a> {
    fn config_map(volume: &'a ConfigMapVolume) -> Self {
        Self {
            source: Source::ConfigMap,
            name: &volume.name,
            items: &volume.items,
            optional: volume.optional,
        }
    }

    fn secret(volume: &'a SecretVolume) -> Self {
        Self {
            source: Source::Secret,
            name: &volume.secret_name,
            items: &volume.items,
            optional: volume.optional,
        }
    }

    fn add(
        &self,
        access: Access,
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
                let content = content.clone();
                files.insert(key.clone(), File { content, access });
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
                        access.with(item.mode, item.user),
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
    access: Access,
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
            access.with(item.mode, item.user),
        )?;
    }
    Ok(())
}

pub(super) fn insert(
    files: &mut Files,
    path: &str,
    content: Vec<u8>,
    access: Access,
) -> Result<(), VolumeError> {
    let safe = !path.is_empty()
        && !path.starts_with('/')
        && path
            .split('/')
            .all(|part| !part.is_empty() && !part.starts_with(".."));
    if !safe {
        return Err(VolumeError::Escapes(path.to_owned()));
    }
    files.insert(path.to_owned(), File { content, access });
    Ok(())
}

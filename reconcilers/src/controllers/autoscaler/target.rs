//! Finds the object that an autoscaler scales, and reads and writes it as its `scale` subresource would.

use super::spec::Reference;
use crate::controllers::served_kinds::{ESTABLISHED, ServedKinds};
use crate::runtime::change::Write;
use crate::world::{CachedObject, World, resource};
use eventstore::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use types::definition::resource_of;
use types::json::{ensure_map, entries, or_default, text};
use types::selector::LabelSelector;
use types::write::Operation;

const SCALABLE: [&str; 4] = [
    resource::DEPLOYMENTS,
    resource::REPLICA_SETS,
    resource::REPLICATION_CONTROLLERS,
    resource::STATEFUL_SETS,
];
const NO_SCALE: &str = "the server could not find the requested resource";

pub struct Target<'a> {
    pub cached: &'a CachedObject,
    pub replicas: i64,
    /// Empty if the target has none.
    pub selector: Result<LabelSelector, String>,
    /// `.spec.replicas`, or where a custom resource has it.
    replicas_path: String,
}

/// The resource of a reference's kind as the store names it, and its definition if it is a custom one.
pub fn find_resource<'a>(
    world: &'a World,
    kinds: &ServedKinds,
    reference: &Reference,
) -> Result<(String, Option<&'a CachedObject>), String> {
    let (group, kind) = (group_of(&reference.api_version), &reference.kind);
    let mut builtin = kinds.0.iter();
    if let Some(served) =
        builtin.find(|own| own.kind == *kind && group_of(&own.api_version) == group)
    {
        return Ok((served.resource.clone(), None));
    }
    let wanted = format!(" {kind} ");
    let mut defined = world.lookup_prefix(&ESTABLISHED, &format!("{group}/"));
    match defined.find(|(served, _)| served.contains(&wanted)) {
        Some((_, definition)) => Ok((resource_of(&definition.object.key.name), Some(definition))),
        None => Err(format!("no matches for kind {kind:?} in group {group:?}")),
    }
}

impl<'a> Target<'a> {
    /// The error is the one that Kubernetes' controller reports.
    pub fn find(
        world: &'a World,
        kinds: &ServedKinds,
        namespace: &str,
        reference: &Reference,
    ) -> Result<Self, String> {
        let (resource, definition) = find_resource(world, kinds, reference)?;
        let key = Key::new(resource, namespace, reference.name.as_str());
        match definition {
            None => Self::builtin(world, &key),
            Some(definition) => Self::custom(world, definition, &key),
        }
    }

    fn builtin(world: &'a World, key: &Key) -> Result<Self, String> {
        if !SCALABLE.contains(&&*key.resource) {
            return Err(NO_SCALE.to_owned());
        }
        let cached = world.get(key).ok_or_else(|| {
            let name = &*key.name;
            match key.resource.split_once('/') {
                Some((group, plural)) => format!("{plural}/scale.{group} {name:?} not found"),
                None => format!("{}/scale {name:?} not found", key.resource),
            }
        })?;
        let object = cached.object.to_value();
        let selector = &object["spec"]["selector"];
        let selector = match &*key.resource {
            resource::REPLICATION_CONTROLLERS => Ok(LabelSelector::from_labels(
                entries(selector).map(|(name, value)| (name.as_str(), text(value))),
            )),
            _ => LabelSelector::from_object(Some(selector)),
        };
        Ok(Self {
            cached,
            replicas: object["spec"]["replicas"].as_i64().unwrap_or(0),
            selector: selector.map_err(|error| error.to_string()),
            replicas_path: ".spec.replicas".to_owned(),
        })
    }

    fn custom(world: &'a World, definition: &CachedObject, key: &Key) -> Result<Self, String> {
        let Definition { spec } = definition.decode(|bytes| serde_json::from_slice(bytes))?;
        let (name, own) = (&definition.object.key.name, &*key.name);
        let cached = world.get(key);
        let cached = cached.ok_or_else(|| format!("{name} {own:?} not found"))?;
        // The object is written in the version that it is stored in. Without a webhook all versions have the same fields.
        let stored = cached.meta.api_version.rsplit('/').next();
        let is_stored = |version: &&Version| stored == Some(&version.name);
        let others = spec.versions.iter();
        let others =
            others.filter(|version| version.served && spec.conversion["strategy"] != "Webhook");
        let paths = (spec.versions.iter().filter(is_stored).chain(others))
            .map(|version| &version.subresources["scale"])
            .find(|paths| paths.is_object())
            .ok_or(NO_SCALE)?;
        let object = cached.object.to_value();
        let at = |path: &str| fields(path).fold(&object, |value, field| &value[field]);
        let replicas_path = text(&paths["specReplicasPath"]);
        let replicas = at(replicas_path).as_i64().ok_or_else(|| {
            format!(
                "Internal error occurred: the spec replicas field {replicas_path:?} does not exist"
            )
        })?;
        let selector = LabelSelector::parse(text(at(text(&paths["labelSelectorPath"]))));
        Ok(Self {
            cached,
            replicas,
            selector: selector.map_err(|error| error.to_string()),
            replicas_path: replicas_path.to_owned(),
        })
    }

    pub fn scale_to(&self, replicas: i64) -> Write {
        let mut object = self.cached.object.to_value();
        let place = fields(&self.replicas_path).fold(&mut object, |value, field| {
            ensure_map(value).entry(field).or_insert(Value::Null)
        });
        *place = json!(replicas);
        (self.cached.object.key.clone(), Operation::Scale(object))
    }
}

fn group_of(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

fn fields(path: &str) -> impl Iterator<Item = &str> {
    path.trim_start_matches('.').split('.')
}

/// A CustomResourceDefinition without its schemas.
#[derive(Deserialize)]
struct Definition {
    spec: DefinitionSpec,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct DefinitionSpec {
    #[serde(deserialize_with = "or_default")]
    versions: Vec<Version>,
    conversion: Value,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    name: String,
    served: bool,
    subresources: Value,
}

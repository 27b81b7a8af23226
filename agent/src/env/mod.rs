//! A container's environment: `env`, `envFrom`, the downward API and `$(VAR)` expansion. Pure: node and address facts come in `Downward`.

use std::collections::BTreeMap;

use encoding::go::go_quote;
use thiserror::Error;
use types::pod::{Container, EnvSource, FileKeyRef, Pod, ResourceFieldRef};
use types::quantity::Quantity;
use types::resources::ResourceList;

use crate::session::objects::{Missing, Objects, Source};

/// What `execve` takes with the usual stack size. It bounds an environment, and a command with its arguments.
const MAX_EXEC_BYTES: usize = 2 << 20;
/// For each string, its pointer and its terminator count too.
const STRING_BYTES: usize = 9;

/// What the downward API can say about a pod on this node.
pub struct Downward<'a> {
    pub pod: &'a Pod,
    pub pod_ips: &'a [String],
    pub host_ip: &'a str,
    /// The node's addresses, `host_ip` first.
    pub host_ips: Vec<String>,
    /// The node's allocatable processor time in thousandths, and memory in bytes: the limits of a container without.
    pub allocatable_cpu_milli: i64,
    pub allocatable_memory: i64,
    /// Ephemeral storage, in bytes.
    pub allocatable_storage: i64,
}

#[cfg(test)]
impl<'a> Downward<'a> {
    pub fn for_tests(pod: &'a Pod) -> Self {
        Downward {
            pod,
            pod_ips: &[],
            host_ip: "192.0.2.1",
            host_ips: vec!["192.0.2.1".to_owned()],
            allocatable_cpu_milli: 4000,
            allocatable_memory: 1 << 30,
            allocatable_storage: 5 << 30,
        }
    }
}

/// Reads a `fileKeyRef`. `None` leaves the variable unset.
pub type ReadFile<'a> = &'a dyn Fn(&FileKeyRef) -> Result<Option<String>, String>;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum EnvError {
    #[error(transparent)]
    Missing(#[from] Missing),
    #[error("unsupported fieldPath: {0}")]
    Field(String),
    #[error("unsupported container resource: {0}")]
    Resource(String),
    #[error("{0}")]
    File(String),
    #[error("the environment or command exceeds the {} MiB that a process can be started with", MAX_EXEC_BYTES >> 20)]
    TooLarge,
    /// The runtime's own error would quote the value, which may be a Secret's.
    #[error("the environment variable {0:?} has a NUL byte")]
    Nul(String),
}

/// The whole environment in order: the Service variables, `envFrom`, `env`. A later variable replaces an earlier one of the same name.
pub fn environment(
    container: &Container,
    service_variables: Vec<(String, String)>,
    downward: &Downward<'_>,
    objects: &Objects,
    read_file: ReadFile<'_>,
) -> Result<Vec<(String, String)>, EnvError> {
    let namespace = &downward.pod.metadata.namespace;
    let mut names: Vec<String> = Vec::new();
    let mut values: BTreeMap<String, String> = BTreeMap::new();
    let mut bytes = 0;
    let mut set = |values: &mut BTreeMap<String, String>, name: String, value: String| {
        bytes += name.len() + value.len() + STRING_BYTES;
        if values.insert(name.clone(), value).is_none() {
            names.push(name);
        }
        check_size(bytes)
    };
    for (name, value) in service_variables {
        set(&mut values, name, value)?;
    }
    for from in &container.env_from {
        let references = [
            (Source::ConfigMap, &from.config_map_ref),
            (Source::Secret, &from.secret_ref),
        ];
        for (source, reference) in references {
            let Some(reference) = reference else { continue };
            let Some(data) =
                objects.get_optional(source, namespace, &reference.name, reference.optional)?
            else {
                continue;
            };
            for (key, value) in data.iter() {
                let name = format!("{}{key}", from.prefix);
                if !name.contains('=') {
                    set(
                        &mut values,
                        name,
                        String::from_utf8_lossy(value).into_owned(),
                    )?;
                }
            }
        }
    }
    for variable in &container.env {
        let value = match &variable.value_from {
            None => Some(expand(&variable.value, &|name| values.get(name).cloned())?),
            Some(EnvSource {
                file_key_ref: Some(file),
                ..
            }) => read_file(file).map_err(EnvError::File)?,
            Some(source) => from_source(source, container, downward, objects)?,
        };
        if let Some(value) = value {
            set(&mut values, variable.name.clone(), value)?;
        }
    }
    if let Some((name, _)) = values
        .iter()
        .find(|(name, value)| name.contains('\0') || value.contains('\0'))
    {
        return Err(EnvError::Nul(name.clone()));
    }
    Ok(names
        .into_iter()
        .map(|name| (name.clone(), values.remove(&name).unwrap_or_default()))
        .collect())
}

fn check_size(bytes: usize) -> Result<(), EnvError> {
    if bytes <= MAX_EXEC_BYTES {
        Ok(())
    } else {
        Err(EnvError::TooLarge)
    }
}

fn from_source(
    source: &EnvSource,
    container: &Container,
    downward: &Downward<'_>,
    objects: &Objects,
) -> Result<Option<String>, EnvError> {
    if let Some(field) = &source.field_ref {
        return field_value(&field.field_path, downward).map(Some);
    }
    if let Some(resource) = &source.resource_field_ref {
        return resource_value(resource, Some(container), downward).map(Some);
    }
    let references = [
        (Source::ConfigMap, &source.config_map_key_ref),
        (Source::Secret, &source.secret_key_ref),
    ];
    for (kind, reference) in references {
        let Some(reference) = reference else { continue };
        let namespace = &downward.pod.metadata.namespace;
        let Some(data) =
            objects.get_optional(kind, namespace, &reference.name, reference.optional)?
        else {
            return Ok(None);
        };
        return match data.get(&reference.key) {
            Some(value) => Ok(Some(String::from_utf8_lossy(value).into_owned())),
            None if reference.optional => Ok(None),
            None => Err(Missing::NoKey(
                kind.word(),
                format!("{namespace}/{}", reference.name),
                reference.key.clone(),
            )
            .into()),
        };
    }
    Ok(Some(String::new()))
}

/// `$(NAME)` becomes the name's value where it has one and stays as it is where it has none; `$$` is a `$`.
/// Kubernetes: "Dependent environment variables".
pub fn expand(text: &str, lookup: &dyn Fn(&str) -> Option<String>) -> Result<String, EnvError> {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    // Without this, each `$(` that is never closed would search to the end.
    let unclosed = text.len() - text.rfind(')').unwrap_or(0);
    while let Some(at) = rest.find('$') {
        expanded.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(after) = rest.strip_prefix("$$") {
            expanded.push('$');
            rest = after;
        } else if let Some((name, after)) = rest
            .strip_prefix("$(")
            .filter(|inner| inner.len() >= unclosed)
            .and_then(|inner| inner.split_once(')'))
        {
            match lookup(name) {
                Some(value) => expanded.push_str(&value),
                None => expanded.push_str(&rest[..name.len() + 3]),
            }
            check_size(expanded.len())?;
            rest = after;
        } else {
            expanded.push('$');
            rest = &rest[1..];
        }
    }
    expanded.push_str(rest);
    Ok(expanded)
}

/// Expands each word of a command. Of variables with one name, the last counts.
pub fn expand_all<'a>(
    words: &[String],
    variables: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<Vec<String>, EnvError> {
    let (variables, mut bytes) = (BTreeMap::from_iter(variables), 0);
    let expand_one = |word: &String| {
        let word = expand(word, &|name| {
            variables.get(name).map(|value| (*value).to_owned())
        })?;
        bytes += word.len() + STRING_BYTES;
        check_size(bytes).map(|()| word)
    };
    words.iter().map(expand_one).collect()
}

/// One field of the pod, as an environment variable or a downward file holds it.
pub fn field_value(path: &str, downward: &Downward<'_>) -> Result<String, EnvError> {
    let pod = downward.pod;
    let subscript = |map: &BTreeMap<String, String>, prefix: &str| {
        let key = path
            .strip_prefix(prefix)?
            .strip_prefix("['")?
            .strip_suffix("']")?;
        Some(map.get(key).cloned().unwrap_or_default())
    };
    let value = match path {
        "metadata.name" => pod.metadata.name.clone(),
        "metadata.namespace" => pod.metadata.namespace.clone(),
        "metadata.uid" => pod.metadata.uid.clone(),
        "metadata.labels" => lines(&pod.metadata.labels),
        "metadata.annotations" => lines(&pod.metadata.annotations),
        "spec.nodeName" => pod.spec.node_name.clone(),
        "spec.serviceAccountName" => pod.spec.service_account_name.clone(),
        "status.podIP" => downward.pod_ips.first().cloned().unwrap_or_default(),
        "status.podIPs" => downward.pod_ips.join(","),
        "status.hostIP" => downward.host_ip.to_owned(),
        "status.hostIPs" => downward.host_ips.join(","),
        _ => subscript(&pod.metadata.labels, "metadata.labels")
            .or_else(|| subscript(&pod.metadata.annotations, "metadata.annotations"))
            .ok_or_else(|| EnvError::Field(path.to_owned()))?,
    };
    Ok(value)
}

/// `key="value"`, a line each, values quoted as Go quotes them.
fn lines(map: &BTreeMap<String, String>) -> String {
    map.iter()
        .map(|(key, value)| format!("{key}={}", go_quote(value)))
        .collect::<Vec<_>>()
        .join("\n")
}

/// A request or limit in units of its divisor, rounded up. A missing limit is the pod's, or else the node's.
pub fn resource_value(
    reference: &ResourceFieldRef,
    container: Option<&Container>,
    downward: &Downward<'_>,
) -> Result<String, EnvError> {
    let unsupported = || EnvError::Resource(reference.resource.clone());
    let container = match reference.container_name.as_str() {
        "" => container,
        name => downward.pod.container(name),
    }
    .ok_or_else(unsupported)?;
    let (list, resource) = reference.resource.split_once('.').ok_or_else(unsupported)?;
    let milli_of = |list: &ResourceList| list.get(resource).map(Quantity::milli_value);
    let limit_of = |list: &ResourceList| milli_of(list).filter(|milli| *milli > 0);
    let allocatable = match resource {
        "cpu" => downward.allocatable_cpu_milli,
        "memory" => downward.allocatable_memory.saturating_mul(1000),
        "ephemeral-storage" => downward.allocatable_storage.saturating_mul(1000),
        _ => 0,
    };
    let milli = match list {
        "limits" => limit_of(&container.resources.limits)
            .or_else(|| limit_of(&downward.pod.spec.resources.limits))
            .unwrap_or(allocatable),
        "requests" => milli_of(&container.resources.requests).unwrap_or(0),
        _ => return Err(unsupported()),
    };
    let divisor = reference
        .divisor
        .as_ref()
        .map(Quantity::milli_value)
        .filter(|divisor| *divisor > 0)
        .unwrap_or(1000);
    Ok(milli
        .unsigned_abs()
        .div_ceil(divisor.unsigned_abs())
        .to_string())
}

#[cfg(test)]
mod tests;

//! The keys and values under which kube-apiserver finds objects. Built-in kinds are protobuf, because JSON's escapes can take an
//! object over etcd's limit.

use super::revisions;
use crate::source::{API_SERVICES, DEFINITIONS, Snapshot};
use eventstore::Key;
use kinds::catalog::Catalog;
use serde_json::Value;
use types::json::ensure_map;

pub(super) const SCHEDULER_GROUP: &str = "kubescheduler.config.k8s.io";

pub struct Entry {
    pub key: String,
    pub value: Vec<u8>,
    /// Kubernetes leaves it to etcd to delete old Events.
    pub expires: bool,
}

pub fn entries(snapshot: &Snapshot) -> impl Iterator<Item = Entry> {
    let merged = revisions::Merged::of(snapshot);
    snapshot.objects.iter().filter_map(move |(key, object)| {
        let mut value = object.to_value();
        (!is_the_servers_own(key, &value) && merged.rewrite(key, &mut value)).then(|| Entry {
            key: path(key),
            value: encode(key, value),
            expires: key.resource == "events",
        })
    })
}

/// kube-apiserver writes its own of these.
fn is_the_servers_own(key: &Key, object: &Value) -> bool {
    match &*key.resource {
        API_SERVICES => !object["spec"]["service"].is_object(),
        DEFINITIONS => object["spec"]["group"] == SCHEDULER_GROUP,
        "endpoints" => key.namespace == "default" && key.name == "kubernetes",
        "discovery.k8s.io/endpointslices" => {
            key.namespace == "default"
                && object["metadata"]["labels"]["kubernetes.io/service-name"] == "kubernetes"
        }
        resource => resource.starts_with(SCHEDULER_GROUP),
    }
}

fn path(key: &Key) -> String {
    let folder = match &*key.resource {
        "nodes" => "minions",
        "services" => "services/specs",
        "endpoints" => "services/endpoints",
        "replicationcontrollers" => "controllers",
        "networking.k8s.io/ingresses" => "ingress",
        resource
            if matches!(resource, API_SERVICES | DEFINITIONS)
                || Catalog::builtin().by_resource(resource).is_none() =>
        {
            resource
        }
        resource => resource
            .split_once('/')
            .map_or(resource, |(_, plural)| plural),
    };
    format!(
        "/registry/{}",
        Key {
            resource: folder.into(),
            ..key.clone()
        }
    )
}

fn encode(key: &Key, mut object: Value) -> Vec<u8> {
    ensure_map(&mut object["metadata"]).shift_remove("resourceVersion");
    if key.resource != revisions::RESOURCE {
        let is_json = matches!(&*key.resource, API_SERVICES | DEFINITIONS)
            || Catalog::builtin().by_resource(&key.resource).is_none();
        return (!is_json)
            .then(|| schema::protobuf::encode(&object))
            .flatten()
            .unwrap_or_else(|| object.to_string().into());
    }
    // Kubernetes compares these bytes with its own encoding of the template, and rolls the pods if they differ.
    object["data"].sort_all_objects();
    let escaped = ['&', '<', '>', '\u{2028}', '\u{2029}'].into_iter();
    escaped
        .fold(object.to_string(), |json, letter| {
            json.replace(letter, &format!("\\u{:04x}", u32::from(letter)))
        })
        .into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_encoded_as_go_does() {
        let revision = serde_json::json!({"metadata": {"resourceVersion": "1"}, "data": {"b": "a && b > c", "a": 1}});
        assert_eq!(
            encode(&Key::new(revisions::RESOURCE, "", "a"), revision),
            br#"{"metadata":{},"data":{"a":1,"b":"a \u0026\u0026 b \u003e c"}}"#
        );
    }
}

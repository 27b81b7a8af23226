//! Serves `Storage`: what an agent needs to mount a CSI volume of one of its pods, and its reports of drivers and expansions.

use super::report::{ReportError, Writer};
use super::volumes::{CLAIMS, VOLUMES};
use super::{AgentIdentity, Hub};
use agent_protocol::proto::storage_request::Kind;
use agent_protocol::proto::{CsiSecret, CsiVolume, PodVolume, StorageRequest, StorageResponse};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Key, View};
use reconcilers::attachment_name;
use reconcilers::resource::{CSI_DRIVERS, NODES, PODS, VOLUME_ATTACHMENTS};
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;
use tonic::Status;
use types::csi;
use types::json::{entries, items, text};

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The Secrets for a driver's controller are never sent to a node.
const SECRET_FIELDS: [&str; 3] = [
    "nodeStageSecretRef",
    "nodePublishSecretRef",
    "nodeExpandSecretRef",
];

/// Reads an object; null if it does not exist.
type Get<'a> = dyn Fn(&str, &str, &str) -> Value + 'a;

/// The CSI source behind a volume of a pod. The claim and the PersistentVolume are null for an inline volume.
#[derive(Debug, Default)]
struct Resolved {
    source: Value,
    claim: Value,
    volume: Value,
}

fn own_pod(view: &View, node: &str, asked: &PodVolume) -> Result<Value, Status> {
    Some(get(view, "pods", &asked.namespace, &asked.pod))
        .filter(|pod| pod["spec"]["nodeName"] == node && pod["metadata"]["uid"] == *asked.uid)
        .ok_or_else(|| Status::permission_denied("this node has no such pod"))
}

impl Hub {
    pub(super) async fn serve_storage(
        &self,
        identity: &AgentIdentity,
        request: StorageRequest,
    ) -> Result<StorageResponse, Status> {
        let refusal = || Status::permission_denied("the certificate does not belong to a node");
        let node = identity.node().ok_or_else(refusal)?;
        let view = self.replica().linearizable(Instant::now() + READ_TIMEOUT);
        let view = view
            .await
            .map_err(|it| Status::unavailable(it.to_string()))?;
        let mut response = StorageResponse::default();
        match request.kind {
            Some(Kind::Volume(asked)) => {
                response.volume = Some(self.describe_volume(&view, node, &asked)?);
            }
            Some(Kind::ResourceClaims(asked)) => {
                let found = crate::resource_claims::of_pod(
                    &|resource, name| get(&view, resource, &asked.namespace, name),
                    node,
                    &asked,
                );
                response.resource_claims = found.map_err(Status::failed_precondition)?;
            }
            Some(Kind::TrustBundles(asked)) => {
                let pod = own_pod(&view, node, &asked)?;
                response.trust_bundles =
                    seams::blocking(|| crate::trust_bundles::files(&pod, &view));
            }
            Some(Kind::Certificate(order)) => {
                let pod = own_pod(&view, node, &order.pod.clone().unwrap_or_default())?;
                response.certificate = Some(
                    self.writer(node)?
                        .order_certificate(&pod, &order)
                        .await
                        .map_err(status)?,
                );
            }
            Some(Kind::SliceRemoval(asked)) => self
                .writer(node)?
                .remove_slices(&asked)
                .await
                .map_err(status)?,
            Some(Kind::Drivers(drivers)) => {
                let results = self.writer(node)?.write_csi_drivers(&drivers).await;
                response.drivers = results.map_err(status)?;
            }
            Some(Kind::Expansion(expansion)) => {
                let asked = expansion.volume.clone().unwrap_or_default();
                let found = resolve_asked(&|r, ns, name| get(&view, r, ns, name), node, &asked);
                let Resolved { claim, volume, .. } = found.map_err(Status::permission_denied)?;
                let writer = self.writer(node)?;
                let written = writer.write_expansion(&claim, &volume, &expansion).await;
                written.map_err(status)?;
            }
            None => return Err(Status::invalid_argument("unknown kind of request")),
        }
        Ok(response)
    }

    /// Writes under the epoch of the node's session, so that a replaced agent is fenced.
    fn writer(&self, node: &str) -> Result<Writer, Status> {
        let epoch = self.sessions().get(node).map(|session| session.epoch);
        let epoch = epoch.ok_or_else(|| Status::unavailable("the node has no session here"))?;
        Ok(Writer::new(self.registry().clone(), node, epoch))
    }

    fn describe_volume(
        &self,
        view: &View,
        node: &str,
        asked: &PodVolume,
    ) -> Result<CsiVolume, Status> {
        let found = resolve_asked(&|r, ns, name| get(view, r, ns, name), node, asked);
        let found = found.map_err(Status::permission_denied)?;
        let source = &found.source;
        let (driver, handle) = (text(&source["driver"]), text(&source["volumeHandle"]));
        let attachment_name = attachment_name(driver, handle, node);
        let name = csi::volume_name(driver, handle);
        let stored = get(view, NODES, "", node);
        let in_use = items(&stored["status"]["volumesInUse"]);
        let secrets = SECRET_FIELDS.into_iter().filter_map(|field| {
            let reference = source.get(field).filter(|it| it.is_object())?;
            let namespace = if found.volume.is_null() {
                asked.namespace.as_str()
            } else {
                text(&reference["namespace"])
            };
            let secret = self.secret(view, node, namespace, text(&reference["name"]));
            Some((field.to_owned(), secret))
        });
        Ok(CsiVolume {
            claim: bytes(&found.claim),
            persistent_volume: bytes(&found.volume),
            driver: bytes(&get(view, CSI_DRIVERS, "", driver)),
            attachment: bytes(&get(view, VOLUME_ATTACHMENTS, "", &attachment_name)),
            attachment_name,
            is_in_use: in_use.iter().any(|listed| text(listed) == name),
            secrets: secrets.collect(),
        })
    }

    fn secret(&self, view: &View, node: &str, namespace: &str, name: &str) -> CsiSecret {
        let read = || {
            let stored = view.get(&Key::new("secrets", namespace, name));
            let stored = stored.ok_or_else(|| format!("secrets {name:?} not found"))?;
            let opened = self.registry().secrets().open(stored);
            let secret = opened.map_err(|error| error.to_string())?.to_value();
            self.registry().access_log().read(
                &apiserver::access_log::node(node),
                [&stored.key],
                "for a CSI volume",
            );
            let decode = |(key, value): (&String, &Value)| {
                let bytes = STANDARD.decode(text(value)).unwrap_or_default();
                let value = String::from_utf8(bytes);
                let value = value.map_err(|_| format!("the value of {key:?} is not UTF-8"))?;
                Ok::<_, String>((key.clone(), value))
            };
            entries(&secret["data"]).map(decode).collect()
        };
        match read() {
            Ok(data) => CsiSecret {
                data,
                error: String::new(),
            },
            Err::<_, String>(error) => CsiSecret {
                error: format!(
                    "failed to find the secret {name} in the namespace {namespace} with error: {error}"
                ),
                ..CsiSecret::default()
            },
        }
    }
}

/// The `tokenRequests` of the CSI drivers behind a pod's volumes.
pub(super) fn token_requests(view: &View, pod: &Value) -> Vec<Value> {
    let get = |resource: &str, namespace: &str, name: &str| get(view, resource, namespace, name);
    let volumes = items(&pod["spec"]["volumes"]).iter();
    volumes
        .filter_map(|volume| resolve(&get, pod, volume))
        .map(|found| get(CSI_DRIVERS, "", text(&found.source["driver"])))
        .flat_map(|driver| items(&driver["spec"]["tokenRequests"]).to_vec())
        .collect()
}

fn resolve_asked(get: &Get, node: &str, asked: &PodVolume) -> Result<Resolved, &'static str> {
    let pod = get(PODS, &asked.namespace, &asked.pod);
    if pod["spec"]["nodeName"] != node || pod["metadata"]["uid"] != *asked.uid {
        return Err("this node has no such pod");
    }
    let mut volumes = items(&pod["spec"]["volumes"]).iter();
    let volume = volumes.find(|volume| volume["name"] == *asked.volume);
    volume
        .and_then(|volume| resolve(get, &pod, volume))
        .ok_or("the pod has no such CSI volume")
}

fn resolve(get: &Get, pod: &Value, volume: &Value) -> Option<Resolved> {
    let metadata = &pod["metadata"];
    // A node creates its mirror pods itself, and could name any Secret.
    if !metadata["annotations"]["kubernetes.io/config.mirror"].is_null() {
        return None;
    }
    if let Some(source) = volume.get("csi") {
        return Some(Resolved {
            source: source.clone(),
            ..Resolved::default()
        });
    }
    let name = match volume.get("ephemeral") {
        Some(_) => format!("{}-{}", text(&metadata["name"]), text(&volume["name"])),
        None => (volume["persistentVolumeClaim"]["claimName"].as_str()?).to_owned(),
    };
    let claim = get(CLAIMS, text(&metadata["namespace"]), &name);
    let volume = get(VOLUMES, "", claim["spec"]["volumeName"].as_str()?);
    // Anybody who may create a claim can name any volume in it.
    if volume["spec"]["claimRef"]["uid"] != claim["metadata"]["uid"] {
        return None;
    }
    Some(Resolved {
        source: csi::source(&volume)?.clone(),
        claim,
        volume,
    })
}

fn get(view: &View, resource: &str, namespace: &str, name: &str) -> Value {
    let object = view.get(&Key::new(resource, namespace, name));
    let json = object.and_then(|object| serde_json::from_slice(&object.shallow_bytes()).ok());
    json.unwrap_or_default()
}

fn bytes(object: &Value) -> Vec<u8> {
    match object {
        Value::Null => Vec::new(),
        object => object.to_string().into_bytes(),
    }
}

fn status(error: ReportError) -> Status {
    match error {
        ReportError::Invalid(why) | ReportError::Denied(why) => Status::failed_precondition(why),
        ReportError::Fenced(why) | ReportError::Later(why) => Status::unavailable(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_node_learns_only_of_the_volumes_of_its_pods() {
        let claim =
            |name: &str| json!({"name": name, "persistentVolumeClaim": {"claimName": name}});
        let volumes = json!([
            claim("own"), claim("foreign"), claim("absent"),
            {"name": "inline", "csi": {"driver": "inline.io"}}, {"name": "dir", "emptyDir": {}},
        ]);
        let get = |resource: &str, _: &str, name: &str| match (resource, name) {
            (PODS, "p" | "mirror") => {
                let mut pod = json!({"metadata": {"uid": "u"}, "spec": {"nodeName": "n1", "volumes": volumes}});
                if name == "mirror" {
                    pod["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": "x"});
                }
                pod
            }
            (CLAIMS, "own" | "foreign") => {
                json!({"metadata": {"uid": name}, "spec": {"volumeName": "pv"}})
            }
            (VOLUMES, "pv") => {
                json!({"spec": {"claimRef": {"uid": "own"}, "csi": {"driver": "disks.io"}}})
            }
            _ => Value::Null,
        };
        for (node, pod, uid, volume, driver) in [
            ("n1", "p", "u", "own", Some("disks.io")),
            ("n1", "p", "u", "inline", Some("inline.io")),
            ("n2", "p", "u", "own", None),
            ("n1", "p", "earlier", "own", None),
            ("n1", "mirror", "u", "inline", None),
            ("n1", "p", "u", "foreign", None),
            ("n1", "p", "u", "absent", None),
            ("n1", "p", "u", "dir", None),
        ] {
            let asked = PodVolume {
                pod: pod.to_owned(),
                uid: uid.to_owned(),
                volume: volume.to_owned(),
                ..PodVolume::default()
            };
            let found = resolve_asked(&get, node, &asked).ok();
            let found = found.as_ref().map(|found| text(&found.source["driver"]));
            assert_eq!(found, driver, "{node} {asked:?}");
        }
    }
}

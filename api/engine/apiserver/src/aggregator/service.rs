//! An APIService, decoded.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::Object;
use kinds::catalog::Catalog;
use types::conditions;
use types::json::text;

pub const API_SERVICES: &str = "apiregistration.k8s.io/apiservices";

#[derive(Debug)]
pub struct ApiService {
    pub name: String,
    pub group: String,
    pub version: String,
    /// None for a local one.
    pub service: Option<ServiceReference>,
    /// The status, reason and message of the condition `Available`.
    pub available: [String; 3],
    pub(super) revision: u64,
    /// How often this server has seen it become unavailable.
    pub(super) outages: u64,
    pub(super) group_priority: i64,
    pub(super) version_priority: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceReference {
    pub namespace: String,
    pub name: String,
    pub port: u16,
    /// PEM. Empty for the system's trust roots.
    pub ca_bundle: Vec<u8>,
    pub skips_verification: bool,
}

impl ApiService {
    pub(super) fn of(object: &Object) -> Self {
        let value = object.to_value();
        let (spec, service) = (&value["spec"], &value["spec"]["service"]);
        let bundle = text(&spec["caBundle"]);
        let port = service["port"].as_u64();
        let condition = conditions::find(&value["status"], "Available");
        Self {
            name: object.key.name.to_string(),
            group: text(&spec["group"]).to_owned(),
            version: text(&spec["version"]).to_owned(),
            service: service.is_object().then(|| ServiceReference {
                namespace: text(&service["namespace"]).to_owned(),
                name: text(&service["name"]).to_owned(),
                port: port.and_then(|port| port.try_into().ok()).unwrap_or(443),
                // An unreadable bundle must trust nothing, and an empty one trusts the system's roots.
                ca_bundle: STANDARD.decode(bundle).unwrap_or_else(|_| bundle.into()),
                skips_verification: spec["insecureSkipTLSVerify"] == true,
            }),
            available: ["status", "reason", "message"]
                .map(|field| condition.map_or("", |found| text(&found[field])).to_owned()),
            revision: object.revision(),
            outages: 0,
            group_priority: spec["groupPriorityMinimum"].as_i64().unwrap_or_default(),
            version_priority: spec["versionPriority"].as_i64().unwrap_or_default(),
        }
    }

    pub fn is_available(&self) -> bool {
        self.available[0] == "True"
    }

    /// A built-in group version is never proxied.
    pub fn is_proxied(&self) -> bool {
        self.service.is_some() && !Catalog::builtin().is_served(&self.group, &self.version)
    }

    /// The `Host` of requests to it.
    pub(crate) fn authority(&self) -> String {
        let service = self.service.as_ref();
        let authority =
            service.map(|own| format!("{}.{}.svc:{}", own.name, own.namespace, own.port));
        authority.unwrap_or_default()
    }

    /// The path of its discovery document, and the name of its OpenAPI document.
    pub(super) fn document_name(&self) -> String {
        format!("apis/{}/{}", self.group, self.version)
    }
}

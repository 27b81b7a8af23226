//! The first events of a cluster: its id and log version, then the objects that every Kubernetes cluster has.
//!
//! The leader does this, and each step has an expectation, so two leaders cannot do it twice. The leader repeats it, so
//! an upgraded cluster gets the objects that its first release lacked, and those that are deleted come back, as in Kubernetes.

mod default_objects;
mod new_cluster;
mod roles;
mod storage_class;

use crate::cluster_settings::{InForce, recorder};
use crate::config::Config;
use admission::plugins::IMMORTAL_NAMESPACES;
use admission::write::claims;
use apiserver::ReadinessCheck;
use apiserver::registry::{Plan, Registry, WriteError};
use apiserver::server_write;
use eventstore::{Intent, Key, Rejection, View};
use kinds::resources::core::namespace::SYSTEM_NAMESPACES;
use replica::retention::defaults;
use replica::{ProposeError, Replica, log_version};
use roles::Scope;
use security::encryption;
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use types::write::Operation;

/// Between two checks, before and after the system namespaces exist.
const BOOTSTRAP_INTERVAL: Duration = Duration::from_millis(50);
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// IPAddress objects that one event creates or deletes, and such events in one check.
const ADDRESS_REPAIRS_MAX: usize = 500;
const ADDRESS_BATCHES_MAX: usize = 20;

/// The API's own Service.
const SERVICE_NAMESPACE: &str = "default";
const SERVICE: &str = "kubernetes";
/// The port that the Service offers, whatever the servers listen on.
const HTTPS_PORT: u16 = 443;

/// Never returns.
pub async fn run(registry: Registry, config: Config, in_force: InForce) {
    let replica = registry.replica();
    let mut unreconciled = vec![Scope::Cluster, Scope::Namespaces];
    loop {
        if replica.node().status().leads() {
            match bootstrap(&registry, &config, &in_force, &mut unreconciled).await {
                Ok(()) => {}
                Err(WriteError::Refused(error)) => {
                    tracing::warn!(
                        error = error.message,
                        "failed to create a system object; retrying"
                    );
                }
                Err(error) => tracing::debug!(%error, "failed to bootstrap the cluster; retrying"),
            }
        }
        let done = has_all(&replica.view(), &SYSTEM_NAMESPACES);
        sleep(if done {
            REPAIR_INTERVAL
        } else {
            BOOTSTRAP_INTERVAL
        })
        .await;
    }
}

fn has_all(view: &View, namespaces: &[&str]) -> bool {
    let exists = |name: &&str| view.get(&Key::namespace_object(*name)).is_some();
    namespaces.iter().all(exists)
}

/// A new cluster is not ready before it has the namespaces that users create their objects in.
pub(crate) fn readiness() -> ReadinessCheck {
    ReadinessCheck {
        name: "namespaces",
        fault: Arc::new(|replica: &Replica| {
            let missing = !has_all(&replica.view(), &IMMORTAL_NAMESPACES);
            missing.then(|| "the system namespaces have not been created yet".to_owned())
        }),
    }
}

/// `unreconciled`: the default roles that this server has yet to reconcile.
async fn bootstrap(
    registry: &Registry,
    config: &Config,
    in_force: &InForce,
    unreconciled: &mut Vec<Scope>,
) -> Result<(), WriteError> {
    let replica = registry.replica();
    if replica.view().level == 0 {
        let draft = log_version::bootstrap(replica);
        match replica
            .propose(
                &mut server_write::request(replica),
                draft,
                Instant::now() + STEP_TIMEOUT,
            )
            .await
        {
            // Another leader has done it.
            Ok(_) | Err(ProposeError::Rejected(Rejection::NotNow(_))) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let deadline = Instant::now() + STEP_TIMEOUT;
    defaults::record(replica, deadline).await?;
    let marked = encryption::mark_new_cluster(replica, &config.encryption, deadline);
    marked.await.map_err(WriteError::Refused)?;
    if registry.is_mirror() {
        return Ok(());
    }
    if !has_all(&replica.view(), &SYSTEM_NAMESPACES) {
        recorder::seed(registry, in_force).await;
    }
    let values = in_force.values();
    let service_cidr = &values.service_cidr();
    // Readiness waits for the namespaces, and so for these. A refusal must not hold up the rest.
    warn_if_refused(default_objects::ensure(registry, service_cidr)).await?;
    reconcile_roles(registry, Scope::Cluster, unreconciled).await?;
    warn_if_refused(new_cluster::ensure(registry, service_cidr)).await?;
    if !values.is_on(&settings::table::NO_DEFAULT_STORAGE_CLASS) {
        warn_if_refused(storage_class::ensure(registry)).await?;
    }
    for name in SYSTEM_NAMESPACES {
        let namespace =
            json!({"kind": "Namespace", "apiVersion": "v1", "metadata": {"name": name}});
        ensure(registry, Key::namespace_object(name), namespace).await?;
    }
    reconcile_roles(registry, Scope::Namespaces, unreconciled).await?;
    let port = config.advertise.rsplit_once(':');
    let Some(port) = port.and_then(|(_, port)| port.parse().ok()) else {
        return Ok(());
    };
    let address = claims::api_service_address(service_cidr).map_err(WriteError::Refused)?;
    let key = Key::new("services", SERVICE_NAMESPACE, SERVICE);
    ensure(registry, key, service_object(address, port)).await?;
    repair_addresses(registry).await
}

async fn reconcile_roles(
    registry: &Registry,
    scope: Scope,
    unreconciled: &mut Vec<Scope>,
) -> Result<(), WriteError> {
    if !unreconciled.contains(&scope) {
        return Ok(());
    }
    warn_if_refused(async {
        roles::reconcile(registry, scope).await?;
        unreconciled.retain(|other| *other != scope);
        Ok(())
    })
    .await
}

async fn warn_if_refused(
    write: impl Future<Output = Result<(), WriteError>>,
) -> Result<(), WriteError> {
    let result = write.await;
    let Err(WriteError::Refused(error)) = result else {
        return result;
    };
    tracing::warn!(
        error = error.message,
        "failed to create the default objects; retrying"
    );
    Ok(())
}

/// Servers of earlier releases allocate and release cluster IPs without writing their IPAddress objects.
async fn repair_addresses(registry: &Registry) -> Result<(), WriteError> {
    for _ in 0..ADDRESS_BATCHES_MAX {
        let mut count = 0;
        let mut planner = |view: &View| {
            let repairs = claims::address_repairs(view, ADDRESS_REPAIRS_MAX);
            count = repairs.len();
            let writes = repairs
                .into_iter()
                .map(|(key, operation)| registry.resolve(key, operation));
            let intent = Intent::Reconcile {
                what: "repair IP addresses".into(),
            };
            Ok(Plan::new(intent, writes.collect::<Result<_, _>>()?))
        };
        server_write::objects(registry, &mut planner).await?;
        if count == 0 {
            break;
        }
    }
    Ok(())
}

/// Creates the object unless it exists.
async fn ensure(registry: &Registry, key: Key, object: Value) -> Result<(), WriteError> {
    let mut planner = |view: &View| {
        let create = || registry.resolve(key.clone(), Operation::Create(object.clone()));
        let write = view.get(&key).is_none().then(create).transpose()?;
        Ok(Plan::new(Intent::Create, Vec::from_iter(write)))
    };
    server_write::objects(registry, &mut planner).await
}

/// It selects no pods: `api_endpoints` writes its EndpointSlices.
fn service_object(address: IpAddr, target_port: u16) -> Value {
    let family = if address.is_ipv6() { "IPv6" } else { "IPv4" };
    json!({
        "kind": "Service", "apiVersion": "v1",
        "metadata": {
            "name": SERVICE, "namespace": SERVICE_NAMESPACE,
            "labels": {"component": "apiserver", "provider": "kubernetes"},
        },
        "spec": {
            "ports": [{"name": "https", "protocol": "TCP", "port": HTTPS_PORT, "targetPort": target_port}],
            "clusterIP": address, "clusterIPs": [address], "type": "ClusterIP", "sessionAffinity": "None",
            "ipFamilies": [family], "ipFamilyPolicy": "SingleStack", "internalTrafficPolicy": "Cluster",
        },
        "status": {"loadBalancer": {}},
    })
}

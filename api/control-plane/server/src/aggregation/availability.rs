//! Checks each APIService. Every server does so, because it needs the discovery documents; the leader writes the condition `Available`.

use apiserver::Api;
use apiserver::aggregator::{API_SERVICES, ApiService, ServiceReference};
use apiserver::control_loop::{self, ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::registry::{Plan, Registry};
use apiserver::server_write;
use apiserver::service_endpoints::{
    ENDPOINT_SLICES, endpoint_slices, ready_endpoints, service_port,
};
use async_trait::async_trait;
use eventstore::{Intent, Key, View};
use replica::Replica;
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use types::conditions::{self, Condition};
use types::write::Operation;

/// The shortest pauses between two lists of the APIServices, and between two checks of one.
const LIST_INTERVAL: Duration = Duration::from_millis(250);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often an available extension server is asked for its discovery document.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Each goes to a random endpoint. One success is enough.
const ATTEMPTS: usize = 3;
/// Requests to extension servers in flight.
static PROBES: Semaphore = Semaphore::const_new(16);

const FAILED_DISCOVERY: &str = "FailedDiscoveryCheck";
const LOCAL: &str = "Local";

/// Runs a [`Check`] for each APIService that needs one, and restarts it when the Service reference changes.
pub(super) struct Checks {
    api: Api,
    running: BTreeMap<String, Running>,
}

struct Running {
    reference: Option<ServiceReference>,
    task: AbortHandle,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Checks {
    pub fn new(api: &Api) -> Self {
        Self {
            api: api.clone(),
            running: BTreeMap::new(),
        }
    }
}

#[async_trait]
impl ControlLoop for Checks {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "apiservices",
            runs_on: RunsOn::EveryServer,
            triggers: vec![Trigger::Resource(API_SERVICES)],
            min_interval: LIST_INTERVAL,
        }
    }

    async fn pass(&mut self, _: View, _: bool) -> Duration {
        let services = self.api.aggregator().services();
        self.running.retain(|name, running| {
            let service = services.get(name);
            service.is_some_and(|it| needs_check(it) && it.service == running.reference)
        });
        for service in services.values().filter(|service| needs_check(service)) {
            self.running.entry(service.name.clone()).or_insert_with(|| {
                let check = Check {
                    api: self.api.clone(),
                    name: service.name.clone(),
                    passed: None,
                };
                Running {
                    reference: service.service.clone(),
                    task: control_loop::spawn(self.api.registry().replica(), check),
                }
            });
        }
        RESYNC_INTERVAL
    }
}

/// A local one does if it had a Service before.
fn needs_check(service: &ApiService) -> bool {
    service.service.is_some() || service.available[1] != LOCAL
}

struct Check {
    api: Api,
    name: String,
    /// When the extension server last answered, unless a check has failed since.
    passed: Option<Instant>,
}

#[async_trait]
impl ControlLoop for Check {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "apiservice-availability",
            runs_on: RunsOn::EveryServer,
            triggers: [API_SERVICES, "services", ENDPOINT_SLICES]
                .map(Trigger::Resource)
                .into(),
            min_interval: CHECK_INTERVAL,
        }
    }

    async fn pass(&mut self, _: View, _: bool) -> Duration {
        let (registry, services) = (self.api.registry(), self.api.aggregator().services());
        let Some(service) = services.get(&self.name) else {
            return RESYNC_INTERVAL;
        };
        let is_fresh = self
            .passed
            .is_some_and(|at| at.elapsed() < REFRESH_INTERVAL);
        let condition = match condition_without_request(registry.replica(), service) {
            Some(condition) => {
                self.passed = None;
                condition
            }
            None if service.is_available() && is_fresh => all_checks_passed(),
            None => {
                let result = probe(&self.api, service).await;
                self.passed = result.is_ok().then(Instant::now);
                result.map_or_else(
                    |why| unavailable(FAILED_DISCOVERY, why),
                    |()| all_checks_passed(),
                )
            }
        };
        // A probe can outlast the leadership.
        if differs(service, &condition) && registry.replica().node().status().leads() {
            write(registry, &self.name, &condition).await;
            return CHECK_INTERVAL;
        }
        self.passed.map_or(CHECK_INTERVAL, |at| {
            REFRESH_INTERVAL.saturating_sub(at.elapsed())
        })
    }
}

fn all_checks_passed() -> Condition {
    Condition::new("Available", "True", "Passed", "all checks passed")
}

fn unavailable(reason: &str, message: impl Into<String>) -> Condition {
    Condition::new("Available", "False", reason, message)
}

/// None if only the extension server's answer can tell.
fn condition_without_request(replica: &Replica, service: &ApiService) -> Option<Condition> {
    let Some(reference) = &service.service else {
        let message = "Local APIServices are always available";
        return Some(Condition::new("Available", "True", LOCAL, message));
    };
    if !service.is_proxied() {
        let message = "this group version is built in, and is not proxied to a Service";
        return Some(unavailable("BuiltIn", message));
    }
    let (namespace, name, port) = (&reference.namespace, &reference.name, reference.port);
    let subject = || format!("service/{name} in {namespace:?}");
    let view = replica.view();
    let Some(stored) = view.get(&Key::new("services", namespace.as_str(), name.as_str())) else {
        let message = format!("{} is not present", subject());
        return Some(unavailable("ServiceNotFound", message));
    };
    let stored = stored.to_value();
    if stored["spec"]["type"] == "ExternalName" {
        return None;
    }
    let Ok(port_name) = service_port(&stored, &port.to_string()) else {
        let message = format!("{} is not listening on port {port}", subject());
        return Some(unavailable("ServicePortError", message));
    };
    if !ready_endpoints(replica, namespace, name, port_name).is_empty() {
        return None;
    }
    if endpoint_slices(&view, namespace, name).is_empty() {
        let message = format!("cannot find endpointslices for {}", subject());
        return Some(unavailable("EndpointsNotFound", message));
    }
    let message = format!(
        "endpointslices for {} have no addresses with port name {port_name:?}",
        subject()
    );
    Some(unavailable("MissingEndpoints", message))
}

async fn probe(api: &Api, service: &ApiService) -> Result<(), String> {
    let _slot = PROBES.acquire().await;
    let mut result = Ok(());
    for _ in 0..ATTEMPTS {
        result = api.aggregator().refresh(service).await;
        if result.is_ok() {
            break;
        }
    }
    result
}

/// The message of a failed request varies with the endpoint, and would add an event to history for each check.
fn differs(service: &ApiService, condition: &Condition) -> bool {
    let [status, reason, message] = &service.available;
    status != condition.status
        || *reason != condition.reason
        || (*message != condition.message && reason != FAILED_DISCOVERY)
}

async fn write(registry: &Registry, name: &str, condition: &Condition) {
    let key = Key::new(API_SERVICES, "", name);
    let mut planner = |view: &View| {
        let mut writes = Vec::new();
        if let Some(mut object) = view.get(&key).map(|object| object.to_value()) {
            let now = registry.replica().now();
            if conditions::set(&mut object["status"], condition, &Value::Null, now) {
                writes.push(registry.resolve(key.clone(), Operation::Status(object))?);
            }
        }
        let intent = Intent::Reconcile {
            what: "report the availability of an APIService".into(),
        };
        Ok(Plan::new(intent, writes))
    };
    if let Err(error) = server_write::objects(registry, &mut planner).await {
        tracing::debug!(%error, name, "failed to update an APIService's status; retrying");
    }
}

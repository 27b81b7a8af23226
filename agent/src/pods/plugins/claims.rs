//! ResourceClaims on this node: their drivers prepare them before the first pod starts, and unprepare them after the last has stopped.
//!
//! A claim is written to a file before its drivers are called, so a restarted agent still unprepares it. It also asks the drivers again
//! before the next container starts, because a reboot removes their CDI files.

mod slices;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use agent_protocol::plugins::dra::{self, dra_plugin_client::DraPluginClient};
use agent_protocol::plugins::pod_resources;
use serde::{Deserialize, Serialize};
use tonic::transport::Channel;
use tower::util::MapRequest;
use types::pod::Pod;

use crate::proto::storage_request::Kind;
use crate::proto::{PodVolume, ReservedClaim, StorageRequest};
use crate::session::dial::Dialer;
use crate::state_file;
use crate::unix_grpc::{channel, describe, within};

const SERVICE: &str = "v1.DRAPlugin";
/// It has the same messages.
const BETA_SERVICE: &str = "v1beta1.DRAPlugin";
const CALL_TIMEOUT: Duration = Duration::from_secs(45);

type Call = http::Request<tonic::body::Body>;
type Driver = DraPluginClient<MapRequest<Channel, fn(Call) -> Call>>;

#[derive(Default)]
pub struct Claims {
    file: PathBuf,
    /// By uid.
    held: Mutex<BTreeMap<String, Held>>,
    /// Oldest first. During its upgrade a driver is registered twice.
    drivers: Mutex<Vec<(String, Weak<Driver>, PathBuf)>>,
    /// The drivers that have registered since `remove_stale_slices` last looked. They may already be gone.
    arrivals: Mutex<BTreeSet<String>>,
    server: OnceLock<Arc<dyn Dialer>>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct Held {
    namespace: String,
    name: String,
    drivers: BTreeSet<String>,
    /// Those that no other claim may have.
    devices: BTreeSet<String>,
    /// The device of each share, by the share's id.
    shares: BTreeMap<String, String>,
    /// By uid, each with its containers and their requests.
    pods: BTreeMap<String, BTreeSet<(String, String)>>,
    /// What its drivers last answered.
    prepared: Vec<Prepared>,
    /// Whether that was in this run of the agent. The lock is held during the drivers' calls.
    #[serde(skip)]
    is_prepared: Arc<tokio::sync::Mutex<bool>>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Prepared {
    driver: String,
    pool: String,
    name: String,
    /// Empty for all.
    requests: Vec<String>,
    cdi_names: Vec<String>,
    share_id: Option<String>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn rename_service(mut call: Call, from: &str, to: &str) -> Call {
    let uri = call.uri().to_string().replace(from, to);
    *call.uri_mut() = uri.parse().expect("a service's name is valid in a path");
    call
}

impl Held {
    /// Whether two versions of one claim have the same allocation. An agent of release 0.6 recorded no shares.
    fn has_allocation_of(&self, new: &Self) -> bool {
        self.drivers == new.drivers
            && self.devices == new.devices
            && (self.shares.is_empty() || self.shares == new.shares)
    }

    /// Whether one claim has all of a device that the other uses, or both have the same share.
    fn overlaps(&self, other: &Self) -> bool {
        let has_share_of = |one: &Self, whole: &Self| {
            let mut devices = one.shares.values();
            devices.any(|it| whole.devices.contains(it))
        };
        let mut shares = self.shares.iter();
        !self.devices.is_disjoint(&other.devices)
            || has_share_of(self, other)
            || has_share_of(other, self)
            || shares.any(|(id, device)| other.shares.get(id) == Some(device))
    }

    fn devices_of(&self, pod: &str, container: &str) -> impl Iterator<Item = &Prepared> {
        self.prepared.iter().filter(move |device| {
            let serves = |request: &str| {
                request.is_empty()
                    || device.requests.is_empty()
                    || device
                        .requests
                        .iter()
                        .any(|it| it.split('/').next() == Some(request))
            };
            self.pods[pod]
                .iter()
                .any(|(own, request)| own == container && serves(request))
        })
    }

    fn request(&self, uid: &str) -> tonic::Request<dra::Claims> {
        within(
            dra::Claims {
                claims: vec![dra::Claim {
                    namespace: self.namespace.clone(),
                    uid: uid.to_owned(),
                    name: self.name.clone(),
                }],
            },
            CALL_TIMEOUT,
        )
    }

    /// `error` is None if the driver's answer lacks the claim.
    fn check(&self, driver: &str, error: Option<&str>) -> Result<(), String> {
        match error.unwrap_or("it gave no result") {
            "" => Ok(()),
            why => Err(format!(
                "the driver {driver} failed for the ResourceClaim {}: {why}",
                self.name
            )),
        }
    }
}

/// Fails while an earlier claim, or an earlier allocation of this one, is in the way.
fn check_free(all: &BTreeMap<String, Held>, uid: &str, new: &Held) -> Result<(), String> {
    let name = &new.name;
    let mut others = all.iter().filter(|(other, _)| *other != uid);
    // A driver may know a claim by its name. The message is the kubelet's.
    let mut namesakes = others.clone();
    if let Some((old, _)) =
        namesakes.find(|(_, it)| it.namespace == new.namespace && it.name == *name)
    {
        return Err(format!(
            "old ResourceClaim with same name {name} and different UID {old} still exists"
        ));
    }

    let is_reallocated = all.get(uid).is_some_and(|it| !it.has_allocation_of(new));
    if is_reallocated || others.any(|(_, it)| it.overlaps(new)) {
        return Err(format!(
            "an earlier pod still has the ResourceClaim {name} or one of its devices"
        ));
    }
    Ok(())
}

impl Claims {
    pub fn open(file: &Path) -> io::Result<Self> {
        Ok(Self {
            file: file.to_owned(),
            held: Mutex::new(state_file::load(file)?),
            ..Self::default()
        })
    }

    pub fn connect(&self, server: Arc<dyn Dialer>) {
        self.server.get_or_init(|| server);
    }

    /// The driver is registered until the result is dropped.
    pub fn register(
        &self,
        name: &str,
        socket: &Path,
        services: &[String],
    ) -> Result<Arc<Driver>, String> {
        let route: fn(Call) -> Call = if services.iter().any(|it| it == SERVICE) {
            |call| call
        } else if services.iter().any(|it| it == BETA_SERVICE) {
            |call| rename_service(call, SERVICE, BETA_SERVICE)
        } else {
            return Err(format!(
                "the driver serves {services:?}, and only {SERVICE} and {BETA_SERVICE} are supported"
            ));
        };
        let driver = Arc::new(Driver::new(MapRequest::new(channel(socket), route)));
        let mut drivers = lock(&self.drivers);
        drivers.retain(|it| it.1.strong_count() > 0);
        drivers.push((name.to_owned(), Arc::downgrade(&driver), socket.to_owned()));
        lock(&self.arrivals).insert(name.to_owned());
        Ok(driver)
    }

    fn driver(&self, name: &str) -> Result<Driver, String> {
        let found = lock(&self.drivers)
            .iter()
            .rev()
            .filter(|it| it.0 == name)
            .find_map(|it| it.1.upgrade());
        found
            .as_deref()
            .cloned()
            .ok_or_else(|| format!("the DRA driver {name} is not registered"))
    }

    pub fn pods(&self) -> BTreeSet<String> {
        lock(&self.held)
            .values()
            .flat_map(|it| it.pods.keys().cloned())
            .collect()
    }

    fn of_pod(&self, pod: &str) -> Vec<(String, Held)> {
        lock(&self.held)
            .iter()
            .filter(|(_, it)| it.pods.contains_key(pod))
            .map(|(uid, it)| (uid.clone(), it.clone()))
            .collect()
    }

    /// Before the pod's first sandbox.
    pub async fn set_up(&self, pod: &Pod) -> Result<(), String> {
        let meta = &pod.metadata;
        if self.of_pod(&meta.uid).is_empty() {
            let asked = PodVolume {
                namespace: meta.namespace.clone(),
                pod: meta.name.clone(),
                uid: meta.uid.clone(),
                volume: String::new(),
            };
            let call = self
                .server
                .get()
                .ok_or("the agent is not connected")?
                .storage(StorageRequest {
                    kind: Some(Kind::ResourceClaims(asked)),
                });
            let answer = tokio::time::timeout(CALL_TIMEOUT, call)
                .await
                .map_err(|_| "the server did not answer in time")?;
            let answer = answer.map_err(|error| error.to_string())?;
            self.hold(&meta.namespace, &meta.uid, answer.resource_claims)?;
        }
        for (uid, held) in self.of_pod(&meta.uid) {
            self.prepare(&uid, &held).await?;
        }
        Ok(())
    }

    /// After a forced deletion or a recovery, the cluster counts a device as free while an earlier pod still runs with it.
    fn hold(&self, namespace: &str, pod: &str, claims: Vec<ReservedClaim>) -> Result<(), String> {
        self.change(|all| {
            for claim in claims {
                let shares = claim.shares.into_iter().map(|it| (it.id, it.device));
                let new = Held {
                    namespace: namespace.to_owned(),
                    name: claim.name,
                    drivers: BTreeSet::from_iter(claim.drivers),
                    devices: BTreeSet::from_iter(claim.devices),
                    shares: shares.collect(),
                    ..Held::default()
                };
                // Otherwise the pod could not be deleted before the driver is installed.
                for driver in &new.drivers {
                    self.driver(driver)?;
                }
                check_free(all, &claim.uid, &new)?;

                let uses = claim.uses.into_iter().map(|it| (it.container, it.request));
                let held = all.entry(claim.uid).or_insert(new);
                held.pods.entry(pod.to_owned()).or_default().extend(uses);
            }
            Ok(())
        })
    }

    /// It takes effect only once it is saved.
    fn change(
        &self,
        edit: impl FnOnce(&mut BTreeMap<String, Held>) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut held = lock(&self.held);
        let mut next = held.clone();
        edit(&mut next)?;
        next.retain(|_, it| !it.pods.is_empty());
        state_file::save(&self.file, &next)?;
        *held = next;
        Ok(())
    }

    async fn prepare(&self, uid: &str, held: &Held) -> Result<(), String> {
        let (mut is_prepared, mut devices) = (held.is_prepared.lock().await, Vec::new());
        if *is_prepared {
            return Ok(());
        }
        for name in &held.drivers {
            let answer = self
                .driver(name)?
                .node_prepare_resources(held.request(uid))
                .await;
            let answer = answer
                .map_err(|status| describe(&status))?
                .into_inner()
                .claims
                .remove(uid);
            held.check(name, answer.as_ref().map(|it| &*it.error))?;
            devices.extend(
                answer
                    .unwrap_or_default()
                    .devices
                    .into_iter()
                    .map(|it| Prepared {
                        driver: name.clone(),
                        pool: it.pool_name,
                        name: it.device_name,
                        requests: it.request_names,
                        cdi_names: it.cdi_device_ids,
                        share_id: it.share_id,
                    }),
            );
        }
        self.change(|all| {
            all.entry(uid.to_owned()).or_default().prepared = devices;
            Ok(())
        })?;
        *is_prepared = true;
        Ok(())
    }

    /// The CDI names of a container's devices.
    pub async fn of_container(&self, pod: &str, container: &str) -> Result<Vec<String>, String> {
        for (uid, held) in self.of_pod(pod) {
            if held.pods[pod].iter().any(|it| it.0 == container) {
                self.prepare(&uid, &held).await?;
            }
        }
        let (claims, mut seen) = (self.of_pod(pod), BTreeSet::new());
        let names = claims
            .iter()
            .flat_map(|(_, it)| it.devices_of(pod, container))
            .flat_map(|it| &it.cdi_names);
        Ok(names.filter(|it| seen.insert(*it)).cloned().collect())
    }

    /// For the PodResources API.
    pub fn listed(&self, pod: &str, container: &str) -> Vec<pod_resources::Claim> {
        let device = |it: Prepared| pod_resources::ClaimedDevice {
            cdi_devices: it
                .cdi_names
                .into_iter()
                .map(|name| pod_resources::CdiDevice { name })
                .collect(),
            driver: it.driver,
            pool: it.pool,
            name: it.name,
            share_id: it.share_id,
        };
        let claims = self
            .of_pod(pod)
            .into_iter()
            .map(|(_, it)| pod_resources::Claim {
                devices: it.devices_of(pod, container).cloned().map(device).collect(),
                name: it.name,
                namespace: it.namespace,
            });
        claims.filter(|it| !it.devices.is_empty()).collect()
    }

    /// For a pod whose containers have stopped for good.
    pub async fn release(&self, pod: &str) -> Result<(), String> {
        for (uid, held) in self.of_pod(pod) {
            let mut is_prepared = held.is_prepared.lock().await;
            let is_last = lock(&self.held)
                .get(&uid)
                .is_some_and(|it| it.pods.keys().eq([pod]));
            for name in held.drivers.iter().filter(|_| is_last) {
                *is_prepared = false;
                let answer = self
                    .driver(name)?
                    .node_unprepare_resources(held.request(&uid))
                    .await;
                held.check(
                    name,
                    answer
                        .map_err(|status| describe(&status))?
                        .get_ref()
                        .claims
                        .get(&uid)
                        .map(|it| &*it.error),
                )?;
            }
            self.change(|all| {
                all.entry(uid).or_default().pods.remove(pod);
                Ok(())
            })?;
        }
        Ok(())
    }
}

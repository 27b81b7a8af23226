//! A kube-rs controller for a derived CRD. It holds a finalizer, keeps an owned ConfigMap, and writes the status.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::controller::{Action, Controller};
use kube::runtime::{finalizer, watcher};
use kube::{Api, Client, Config, CustomResource, CustomResourceExt, Resource, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::harness::cluster::Cluster;
use crate::harness::wait;

const FINALIZER: &str = "kube.example.com/cleanup";
const MANAGER: &str = "beacon-controller";
const BEACON: &str =
    "{apiVersion: kube.example.com/v1, kind: Beacon, metadata: {name: north}, spec: {signal: red}}";

#[derive(CustomResource, Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[kube(group = "kube.example.com", version = "v1", kind = "Beacon")]
#[kube(namespaced, status = "BeaconStatus")]
pub struct BeaconSpec {
    signal: String,
}

#[derive(Clone, Debug, Deserialize, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct BeaconStatus {
    observed_generation: Option<i64>,
}

struct Apis {
    beacons: Api<Beacon>,
    config_maps: Api<ConfigMap>,
}

pub fn reconciles_and_finalizes(cluster: &Cluster) {
    let kubectl = |line: &str| cluster.kubectl(&line.split_whitespace().collect::<Vec<_>>());
    let wait_for = |object: &str, path: &str, wanted: &str| {
        let line = format!("get {object} --ignore-not-found -o jsonpath={path}");
        wait::until(&format!("{path} of {object}: {wanted:?}"), 30, || {
            let found = kubectl(&line);
            if found == wanted { Ok(()) } else { Err(found) }
        });
    };
    cluster.apply(&serde_json::to_string(&Beacon::crd()).unwrap());
    kubectl("wait --for=condition=Established crd/beacons.kube.example.com");

    // A new kind makes kubectl revalidate its cached discovery. The core group gets a 304, and must not be lost.
    kubectl("get beacons");
    kubectl("get configmaps");

    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async {
        let file = Kubeconfig::read_from(cluster.kubeconfig()).unwrap();
        let config = Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await;
        Client::try_from(config.unwrap()).unwrap()
    });
    runtime.spawn(control(client));

    cluster.apply(BEACON);
    wait_for("beacon/north", "{.status.observedGeneration}", "1");
    wait_for("beacon/north", "{.metadata.finalizers[*]}", FINALIZER);
    wait_for("configmap/north", "{.data.signal}", "red");

    cluster.apply(&BEACON.replace("red", "green"));
    wait_for("beacon/north", "{.status.observedGeneration}", "2");
    wait_for("configmap/north", "{.data.signal}", "green");

    // Only the watch on owned objects can tell the controller of this.
    kubectl("delete configmap/north --wait=false");
    wait_for("configmap/north", "{.data.signal}", "green");

    kubectl("delete beacon/north --timeout=30s");
    wait_for("configmap/north-finalized", "{.data.signal}", "green");
    // The garbage collector deletes the owned object.
    wait_for("configmap/north", "{.metadata.name}", "");
}

/// One watch starts with a streaming list and the other with a paged one, so that both ways are covered.
async fn control(client: Client) {
    let apis = Apis {
        beacons: Api::namespaced(client.clone(), "default"),
        config_maps: Api::namespaced(client, "default"),
    };
    let retry = |_, _: &_, _| Action::requeue(Duration::from_millis(200));
    let streaming = watcher::Config::default().streaming_lists();
    Controller::new(apis.beacons.clone(), streaming)
        .owns(apis.config_maps.clone(), watcher::Config::default())
        .run(reconcile, retry, Arc::new(apis))
        .for_each(|result| async move {
            if let Err(error) = result {
                eprintln!("controller: {error:?}");
            }
        })
        .await;
}

async fn reconcile(
    beacon: Arc<Beacon>,
    apis: Arc<Apis>,
) -> Result<Action, finalizer::Error<kube::Error>> {
    finalizer(&apis.beacons, FINALIZER, beacon, |event| async {
        match event {
            finalizer::Event::Apply(beacon) => apply(&beacon, &apis).await,
            finalizer::Event::Cleanup(beacon) => clean_up(&beacon, &apis).await,
        }
    })
    .await
}

async fn apply(beacon: &Beacon, apis: &Apis) -> kube::Result<Action> {
    let (name, manager) = (beacon.name_any(), PatchParams::apply(MANAGER));
    let mut owned = config_map(beacon, &name);
    owned
        .owner_references_mut()
        .extend(beacon.controller_owner_ref(&()));
    apis.config_maps
        .patch(&name, &manager, &Patch::Apply(owned))
        .await?;
    let status = json!({
        "apiVersion": Beacon::api_version(&()),
        "kind": Beacon::kind(&()),
        "status": {"observedGeneration": beacon.metadata.generation},
    });
    apis.beacons
        .patch_status(&name, &manager, &Patch::Apply(status))
        .await?;
    Ok(Action::await_change())
}

async fn clean_up(beacon: &Beacon, apis: &Apis) -> kube::Result<Action> {
    let record = config_map(beacon, &format!("{}-finalized", beacon.name_any()));
    let options = PostParams::default();
    match apis.config_maps.create(&options, &record).await {
        Err(kube::Error::Api(status)) if status.code == 409 => Ok(Action::await_change()),
        created => created.map(|_| Action::await_change()),
    }
}

fn config_map(beacon: &Beacon, name: &str) -> ConfigMap {
    let mut config_map = ConfigMap::default();
    config_map.metadata.name = Some(name.to_owned());
    let signal = ("signal".to_owned(), beacon.spec.signal.clone());
    config_map.data.get_or_insert_default().extend([signal]);
    config_map
}

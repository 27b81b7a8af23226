//! Measures creates by a service account with a token and a Role against those by an administrator.

use std::time::{Duration, Instant};

use futures::future::join_all;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::PostParams;
use kube::config::{AuthInfo, KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config};
use serde_json::json;

use crate::harness::cluster::Cluster;

const CLIENTS: usize = 16;
/// The two users take turns, so that both meet the same growth of the store and the same noise.
const TURNS: u32 = 10;
const TURN: Duration = Duration::from_secs(1);

#[test]
#[ignore = "benchmark"]
fn full_bench_creates_with_a_token() {
    let cluster = Cluster::three_servers();
    let kubectl = |line: &str| cluster.kubectl(&Vec::from_iter(line.split(' ')));
    kubectl("create serviceaccount writer");
    kubectl("create role writer --verb=create --resource=configmaps");
    kubectl("create rolebinding writer --role=writer --serviceaccount=default:writer");
    let token = kubectl("create token writer");

    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let file = Kubeconfig::read_from(cluster.kubeconfig()).unwrap();
        let options = KubeConfigOptions::default();
        let administrator = Config::from_custom_kubeconfig(file, &options).await;
        let administrator = administrator.unwrap();
        let mut account = administrator.clone();
        account.auth_info = AuthInfo {
            token: Some(token.trim().to_owned().into()),
            ..AuthInfo::default()
        };
        let users = [administrator, account]
            .map(|config| Api::namespaced(Client::try_from(config).unwrap(), "default"));
        let refusal = users[1].get("kube-root-ca.crt").await.unwrap_err();
        assert!(refusal.to_string().contains("default:writer"), "{refusal}");

        for clients in [1, CLIENTS] {
            let mut created = [0, 0];
            for _ in 0..TURNS {
                for (user, count) in users.iter().zip(&mut created) {
                    let turns = join_all((0..clients).map(|_| create_for_a_turn(user)));
                    *count += turns.await.iter().sum::<u32>();
                }
            }
            let [administrator, account] = created.map(|count| count / TURNS);
            println!(
                "{clients} clients, creates/s: administrator {administrator}, token {account}"
            );
        }
    });
}

async fn create_for_a_turn(maps: &Api<ConfigMap>) -> u32 {
    let map = json!({"metadata": {"generateName": "map-"}, "data": {"key": "x".repeat(1024)}});
    let map: ConfigMap = serde_json::from_value(map).unwrap();
    let (end, mut created) = (Instant::now() + TURN, 0);
    while Instant::now() < end {
        maps.create(&PostParams::default(), &map).await.unwrap();
        created += 1;
    }
    created
}

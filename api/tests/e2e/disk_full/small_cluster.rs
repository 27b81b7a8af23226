//! A cluster whose servers each have a small ext4 disk, and incompressible writes to fill them.

use std::fs::File;
use std::io::Read;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::Method;
use serde_json::{Value, json};

use crate::harness::api::{Answer, Api};
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::disks::Disk;

pub struct SmallCluster {
    // In this order, because a disk must be unmounted before what it lies in.
    pub disks: Vec<Disk>,
    _images: Vec<Disk>,
    pub cluster: Cluster,
}

impl SmallCluster {
    /// A server that exits is not restarted, so that no test can miss it.
    pub fn start(servers: u16, mib: u64, flags: &str) -> Self {
        let flags = format!("--servers {servers} --no-restart --election-timeout 1500 {flags}");
        let cluster = Cluster::prepare(Options {
            agents: 0,
            simulated_nodes: 1,
            flags: &Vec::from_iter(flags.split(' ')),
        });
        let (mut disks, mut images) = (Vec::new(), Vec::new());
        for number in 1..=servers {
            let image = Disk::in_memory_of(mib << 20, cluster.path(&format!("image-{number}")));
            disks.push(image.within(cluster.path(&format!("server-{number}"))));
            images.push(image);
        }
        let mut small = Self {
            disks,
            _images: images,
            cluster,
        };
        small.cluster.up();
        small
    }

    pub fn apis(&self) -> Vec<Api> {
        let servers = 1..=self.disks.len() as u16;
        servers.map(|number| self.cluster.api(number)).collect()
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn reckon(&self, line: &str) -> String {
        let output = self.cluster.reckon(&Vec::from_iter(line.split(' ')));
        assert!(output.status.success(), "{line}: {}", said_by(&output));
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Encodes `bytes` random bytes.
pub fn noise(bytes: usize) -> String {
    let mut random = vec![0; bytes];
    let mut source = File::open("/dev/urandom").unwrap();
    source.read_exact(&mut random).unwrap();
    STANDARD.encode(random)
}

pub fn create(api: &Api, collection: &str, name: &str) {
    let body = json!({"metadata": {"name": name}}).to_string().into_bytes();
    let answer = api.send(Method::POST, collection, "application/json", body, 60);
    assert_eq!(answer.as_ref().unwrap().code, 201, "{answer:?}");
}

/// Panics if the server does not answer.
pub fn patch(api: &Api, path: &str, patch: &Value) -> Answer {
    let (kind, body) = ("application/merge-patch+json", patch.to_string());
    let answer = api.send(Method::PATCH, path, kind, body.into_bytes(), 60);
    answer.unwrap()
}

pub fn revision_of(answer: &Answer) -> u64 {
    let version = answer.body["metadata"]["resourceVersion"].as_str();
    version.unwrap().parse().unwrap()
}

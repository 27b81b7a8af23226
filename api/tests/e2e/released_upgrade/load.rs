//! Creates Secrets and ConfigMaps on all servers in turn while they are replaced, and checks that the acknowledged ones stay.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::Method;
use serde_json::{Value, json};

use super::SERVERS;
use crate::harness::api::Api;
use crate::harness::networked::Networked;
use crate::harness::wait;

const RESOURCES: [&str; 2] = ["secrets", "configmaps"];
const PAUSE: Duration = Duration::from_millis(20);

pub struct Load {
    kubeconfig: PathBuf,
    /// The numbers of the acknowledged objects.
    acknowledged: Arc<Mutex<Vec<usize>>>,
    /// Dropping it stops the writer.
    running: mpsc::Sender<()>,
    writer: JoinHandle<()>,
}

impl Load {
    pub fn start(cluster: &Networked) -> Self {
        let kubeconfig = cluster.hosts.path("load.kubeconfig");
        let embedded = ["config", "view", "--flatten"];
        fs::write(&kubeconfig, cluster.hosts.kubectl(&embedded)).unwrap();
        let servers = SERVERS.map(|name| Api::new(&kubeconfig, &url(cluster, name)));
        let acknowledged = Arc::new(Mutex::new(Vec::new()));
        let (numbers, (running, stopped)) = (acknowledged.clone(), mpsc::channel());
        let writer = thread::spawn(move || {
            for (number, server) in servers.iter().cycle().enumerate() {
                if stopped.recv_timeout(PAUSE) != Err(mpsc::RecvTimeoutError::Timeout) {
                    return;
                }
                let object = json!({"metadata": {"name": name(number)}, "data": data(number)});
                let (path, body) = (path(RESOURCES[number % 2]), object.to_string());
                let answer = server.send(Method::POST, &path, "application/json", body.into(), 10);
                if answer.is_ok_and(|answer| answer.code == 201) {
                    numbers.lock().unwrap().push(number);
                }
            }
        });
        Self {
            kubeconfig,
            acknowledged,
            running,
            writer,
        }
    }

    /// Waits until this many more writes are acknowledged.
    pub fn wait_for(&self, more: usize) {
        let count = || self.acknowledged.lock().unwrap().len();
        let wanted = count() + more;
        wait::until(&format!("{wanted} writes"), 300, || {
            (count() >= wanted).then_some(()).ok_or(count())
        });
    }

    /// Every server has every object that was acknowledged so far.
    pub fn check_present(&self, cluster: &Networked) {
        let numbers = self.acknowledged.lock().unwrap().clone();
        for server in SERVERS {
            let api = Api::new(&self.kubeconfig, &url(cluster, server));
            let mut stored = BTreeMap::new();
            for resource in RESOURCES {
                let list = wait::until("a list", 60, || match api.get(&path(resource)) {
                    list if list.code == 200 => Ok(list.body),
                    refusal => Err(refusal),
                });
                for item in list["items"].as_array().unwrap() {
                    let name = item["metadata"]["name"].as_str().unwrap();
                    stored.insert(name.to_owned(), item["data"].clone());
                }
            }
            let is_lost = |number: &&usize| stored.get(&name(**number)) != Some(&data(**number));
            let lost = Vec::from_iter(numbers.iter().filter(is_lost));
            assert!(lost.is_empty(), "{server} lacks {lost:?}");
        }
    }

    /// Checks once more, stops, and returns the number of writes that were checked.
    pub fn finish(self, cluster: &Networked) -> usize {
        let count = self.acknowledged.lock().unwrap().len();
        self.check_present(cluster);
        drop(self.running);
        self.writer.join().unwrap();
        count
    }
}

fn url(cluster: &Networked, server: &str) -> String {
    format!("https://{}", cluster.address(server))
}

fn path(resource: &str) -> String {
    format!("/api/v1/namespaces/default/{resource}")
}

fn name(number: usize) -> String {
    format!("load-{number}")
}

/// Large enough for RocksDB's blob files.
fn data(number: usize) -> Value {
    json!({"value": STANDARD.encode(format!("{number:08}").repeat(400))})
}

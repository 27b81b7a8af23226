//! Servers and agents on `Hosts`, started with certificates of the test's own and only such flags as every release has, and pods that
//! show what they see of the network.

use std::fs;
use std::path::Path;

use agent::runtime::images::{build_archive, busybox_image};
use apiserver::secrets::KeyFile;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use seams::SystemEntropy;
use serde_json::{Value, json};

use crate::harness::cluster::run;
use crate::harness::hosts::{Host, Hosts};
use crate::harness::{image, wait};

/// Makes `/www/cgi-bin/peer`, which answers with the client's address, `get?URL`, which fetches, and `cat?FILE`.
pub const CGI: &str = r#"mkdir -p "$0/cgi-bin" && cd "$0/cgi-bin" || exit
cgi() { printf '#!/bin/sh\necho\n%s\n' "$2" > "$1"; chmod +x "$1"; }
cgi peer 'echo "$REMOTE_ADDR"'
cgi get 'timeout 3 wget -qO- "$QUERY_STRING"'
cgi cat 'cat "$QUERY_STRING"'
head -c 200000 /dev/zero | tr '\0' x > ../large
exec busybox httpd -f -p 0.0.0.0:8080 -h "$0""#;

pub struct Networked {
    pub hosts: Hosts,
    servers: Vec<String>,
    authority: Issuer<'static, KeyPair>,
}

impl Networked {
    /// Hosts whose names begin with `server` are the first members. Nothing is started.
    pub fn new(names: &[&str]) -> Self {
        let hosts = Hosts::new(names);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        fs::write(
            hosts.path("ca.crt"),
            params.self_signed(&key).unwrap().pem(),
        )
        .unwrap();
        fs::write(hosts.path(KeyFile::NAME), KeyFile::new_line(&SystemEntropy)).unwrap();
        fs::create_dir(hosts.path("images")).unwrap();
        let web = busybox_image(&image::reference("1"), "1").unwrap();
        build_archive(&web, &hosts.path("images/web.tar")).unwrap();
        let servers = names.iter().filter(|name| name.starts_with("server"));
        let cluster = Self {
            hosts,
            servers: servers.map(|name| name.to_string()).collect(),
            authority: Issuer::new(params, key),
        };
        cluster.write_kubeconfig();
        cluster
    }

    pub fn start_server(&self, name: &str, program: &str) {
        self.start_server_with(name, program, &[]);
    }

    pub fn start_server_with(&self, name: &str, program: &str, flags: &[&str]) {
        let host = self.hosts.host(name);
        let names = [name.to_string(), host.address.to_string()];
        let member = |name: &String| format!("{name}={}", self.address(name));
        let members: Vec<String> = self.servers.iter().map(member).collect();
        let mut line = self.command_line(program, "server", host);
        line.extend(self.certificate(name, name, "system:reckon:servers", &names));
        line.push(format!("--listen={}", self.address(name)));
        line.push(format!("--initial-cluster={}", members.join(",")));
        line.extend(flags.iter().map(|flag| flag.to_string()));
        host.start("reckon", &line);
    }

    pub fn start_agent(&self, name: &str, program: &str, flags: &[&str]) {
        let host = self.hosts.host(name);
        let url = |name: &String| format!("https://{}", self.address(name));
        let urls: Vec<String> = self.servers.iter().map(url).collect();
        let mut line = self.command_line(program, "agent", host);
        line.extend(self.certificate(name, &format!("system:node:{name}"), "system:nodes", &[]));
        line.push(format!("--server={}", urls.join(",")));
        line.push(format!("--images={}", self.hosts.path("images").display()));
        line.extend(flags.iter().map(|flag| flag.to_string()));
        host.start("reckon", &line);
    }

    pub fn address(&self, server: &str) -> String {
        format!("{}:6443", self.hosts.host(server).address)
    }

    fn command_line(&self, program: &str, role: &str, host: &Host) -> Vec<String> {
        let name = format!("--name={}", host.name);
        let data = format!("--data-dir={}", host.path("data"));
        vec![program.to_string(), role.to_string(), name, data]
    }

    /// Signs one, and returns the flags that name its files.
    fn certificate(&self, file: &str, user: &str, group: &str, names: &[String]) -> [String; 3] {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(names).unwrap();
        params.distinguished_name.push(DnType::CommonName, user);
        params
            .distinguished_name
            .push(DnType::OrganizationName, group);
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let signed = params.signed_by(&key, &self.authority).unwrap();
        let path = |name: &str| self.hosts.path(name).display().to_string();
        let (certificate, key_file) = (path(&format!("{file}.crt")), path(&format!("{file}.key")));
        fs::write(&certificate, signed.pem()).unwrap();
        fs::write(&key_file, key.serialize_pem()).unwrap();
        [
            format!("--ca={}", path("ca.crt")),
            format!("--cert={certificate}"),
            format!("--key={key_file}"),
        ]
    }

    /// It has a context for each server; the first is current.
    fn write_kubeconfig(&self) {
        self.certificate("admin", "admin", "system:masters", &[]);
        let cluster = |name: &String| {
            let server = format!("https://{}", self.address(name));
            json!({"name": name, "cluster": {"server": server, "certificate-authority": "ca.crt"}})
        };
        let context = |name| json!({"name": name, "context": {"cluster": name, "user": "admin"}});
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": self.servers[0],
            "clusters": self.servers.iter().map(cluster).collect::<Vec<_>>(),
            "contexts": self.servers.iter().map(context).collect::<Vec<_>>(),
            "users": [{"name": "admin", "user": {"client-certificate": "admin.crt", "client-key": "admin.key"}}],
        });
        fs::write(self.hosts.kubeconfig(), config.to_string()).unwrap();
    }

    /// Repeats kubectl until it succeeds.
    pub fn eventually(&self, arguments: &[&str]) -> String {
        wait::until(&arguments.join(" "), 120, || {
            let mut kubectl = self.hosts.kubectl_command(&["--request-timeout=10s"]);
            let output = run(kubectl.args(arguments), "");
            if output.status.success() {
                Ok(String::from_utf8_lossy(&output.stdout).into_owned())
            } else {
                Err(String::from_utf8_lossy(&output.stderr).into_owned())
            }
        })
    }

    /// Of an agent and its network daemon.
    pub fn agent_pids(&self, name: &str) -> [u32; 2] {
        let host = self.hosts.host(name);
        let agent = fs::read_to_string(host.path("reckon.pid")).unwrap();
        let daemon = wait::until("the network daemon", 30, || {
            let mut files = fs::read_dir(host.path("data/network-daemon"))
                .into_iter()
                .flatten()
                .flatten();
            files
                .find_map(|it| it.path().file_stem()?.to_str()?.parse().ok())
                .ok_or("no socket")
        });
        [agent.trim().parse().unwrap(), daemon]
    }

    pub fn wait_for_node(&self, name: &str) {
        self.eventually(&[
            "wait",
            "--for=condition=Ready",
            "--timeout=5s",
            "node",
            name,
        ]);
    }

    /// Creates the pod, and returns its address once it is ready.
    pub fn run_pod(&self, pod: &Value) -> String {
        self.hosts.apply(&pod.to_string());
        let name = pod["metadata"]["name"].as_str().unwrap();
        self.eventually(&["wait", "--for=condition=Ready", "--timeout=5s", "pod", name]);
        self.eventually(&["get", "pod", name, "-o", "jsonpath={.status.podIP}"])
    }

    /// What `url` answers when the pod at `pod_ip` on `node` asks. Empty if it does not.
    pub fn get_from_pod(&self, node: &str, pod_ip: &str, url: &str) -> String {
        self.get(node, &format!("{pod_ip}:8080/cgi-bin/get?http://{url}"))
    }

    /// What `url` answers when the host asks. Empty if it does not.
    pub fn get(&self, host: &str, url: &str) -> String {
        let mut wget = self.hosts.host(host).command("timeout");
        wget.args(["5", "busybox", "wget", "-qO-", &format!("http://{url}")]);
        String::from_utf8_lossy(&run(&mut wget, "").stdout)
            .trim()
            .to_string()
    }

    /// Writes a file that belongs to a host.
    pub fn write(&self, host: &str, name: &str, content: &str) {
        let path = self.hosts.host(host).path(name);
        fs::create_dir_all(Path::new(&path).parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

/// A pod on `node` that serves [`CGI`] on port 8080, with the label `app: NAME`.
pub fn pod(name: &str, node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "nodeName": node, "terminationGracePeriodSeconds": 1,
            "containers": [{
                "name": "web", "image": image::reference("1"), "command": ["/bin/sh", "-c", CGI, "/www"],
                "readinessProbe": {"httpGet": {"path": "/version", "port": 8080}, "periodSeconds": 1},
            }],
        },
    })
}

/// Waits until `look` gives `expected`.
pub fn becomes(what: &str, expected: &str, look: impl Fn() -> String) {
    wait::until(&format!("{what} to be {expected:?}"), 60, || {
        let seen = look();
        (seen == expected).then_some(()).ok_or(seen)
    });
}

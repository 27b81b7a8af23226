//! Servers on `Hosts`, and a shell on the workstation. A test gives a server's flags as the `spec` that they stand for.
//!
//! All paths are shared but `etc/`, where each host sees its own `NAME/etc/`. So a file that the settings name can be missing on one host.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use client::output::shell_quote;
use http::Method;
use serde_json::{Value, json};
use settings::{Kind, Settings};
use types::json::{items, text};

use crate::five_hosts::install::PROCESS;
use crate::harness::api::{Answer, Api};
use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::Hosts;
use crate::harness::{kubectl, wait};

/// The host whose server creates the cluster.
pub const FIRST: &str = "server-1";
pub const NO_FLAGS: &Value = &Value::Null;
/// An election timeout with which a busy machine causes no elections.
pub const LONG_TIMEOUT: &str = "1500ms";
pub const OBJECT: &str = "/apis/reckon.dev/v1/clustersettings/cluster";
pub const LIMIT_S: u64 = 180;
/// Every warning about the settings has one of these.
const WARNING_PHRASES: [&str; 2] = ["the cluster's settings", " differs between the servers "];

pub struct Servers {
    pub hosts: Hosts,
    /// For the servers that are started from now on. Commands always use the program under test.
    pub program: String,
    names: Vec<String>,
}

impl Servers {
    /// Nothing is started.
    pub fn new(names: &[&str]) -> Self {
        let hosts = Hosts::new(names);
        fs::create_dir(hosts.path("etc")).unwrap();
        for name in names {
            fs::create_dir(hosts.host(name).path("etc")).unwrap();
        }

        Self {
            hosts,
            program: reckon().to_owned(),
            names: names.iter().map(|name| name.to_string()).collect(),
        }
    }

    /// The path by which every server names its own copy of a file.
    pub fn etc(&self, file: &str) -> String {
        self.hosts.path("etc").join(file).display().to_string()
    }

    /// The path at which the test finds one host's copy.
    pub fn etc_of(&self, name: &str, file: &str) -> String {
        self.hosts.host(name).path(&format!("etc/{file}"))
    }

    pub fn put(&self, name: &str, file: &str, contents: &str) {
        fs::write(self.etc_of(name, file), contents).unwrap();
    }

    /// Of a directory that all hosts share.
    pub fn archive_url(&self, folder: &str) -> String {
        format!("file://{}", self.hosts.path(folder).display())
    }

    /// A server's own address.
    pub fn url(&self, name: &str) -> String {
        format!("https://{}:6443", self.hosts.host(name).address)
    }

    /// Writes the configuration files among them on that host.
    pub fn flags(&self, name: &str, spec: &Value) -> Vec<String> {
        let (settings, _) = Settings::read(spec);
        let read = json!(settings);
        assert!(spec.is_null() || read == *spec, "{spec} is read as {read}");

        let mut flags = Vec::new();
        for (setting, value) in settings.iter() {
            let flag = format!("--{}", setting.flag);
            match setting.kind {
                Kind::Switch => flags.push(flag),
                Kind::Document => {
                    self.put(name, setting.field, &value.to_string());
                    flags.push(format!("{flag}={}", self.etc(setting.field)));
                }
                kind => flags.extend(kind.texts(value).iter().map(|it| format!("{flag}={it}"))),
            }
        }
        flags
    }

    /// Starts the first server, gives the workstation its kubeconfig, and moves the recovery key to `recovery.key`.
    pub fn init(&self, flags: &Value) {
        self.start(FIRST, flags);
        self.wait_on(FIRST, "the first tokens", || {
            self.try_run(&format!("ls {FIRST}/data/pki/initialized"))
        });

        self.run(&format!(
            "cp {FIRST}/data/admin.kubeconfig kubeconfig; mv {FIRST}/data/pki/recovery.key ."
        ));
        self.wait_until_ready(FIRST);
    }

    /// With a new server token. Returns once the server votes and is ready.
    pub fn join(&self, name: &str, flags: &Value) {
        self.start_joining(name, flags);
        self.wait_until_voter(name);
    }

    pub fn start_joining(&self, name: &str, flags: &Value) {
        self.eventually(&format!("reckon token create server > {name}/token"));
        self.start(name, flags);
    }

    /// Every server but the first joins at the kubeconfig's address, with the token in `NAME/token`.
    pub fn start(&self, name: &str, flags: &Value) {
        let mode = if name == FIRST {
            "--init".to_owned()
        } else {
            let url = self.run("kubectl config view --minify -o jsonpath={..server}");
            format!("--join {url} --token-file {name}/token")
        };

        let flags = Vec::from_iter(self.flags(name, flags).iter().map(|it| shell_quote(it)));
        self.spawn(
            name,
            &format!("{mode} --data-dir {name}/data {}", flags.join(" ")),
        );
    }

    /// `reckon server ARGUMENTS`
    pub fn spawn(&self, name: &str, arguments: &str) {
        let line = format!("exec {} server {arguments}", quoted_path(&self.program));
        self.hosts
            .host(name)
            .start(PROCESS, &self.on_host(name, &line));
    }

    pub fn stop(&self, name: &str) {
        self.hosts.host(name).stop(PROCESS, "TERM");
    }

    pub fn restart(&self, name: &str, flags: &Value) {
        self.stop(name);
        self.start(name, flags);
        self.wait_until_ready(name);
    }

    /// Kills the server if it runs, and deletes its data and its host's `etc/`.
    pub fn lose(&self, name: &str) {
        self.hosts.host(name).kill(PROCESS);
        self.run(&format!("rm -r {name}/data {name}/etc"));
    }

    pub fn log(&self, name: &str) -> String {
        self.hosts.host(name).log(PROCESS)
    }

    fn script(&self, line: &str) -> String {
        format!(
            "set -e; cd {}; export HOME=$PWD KUBECONFIG=$PWD/kubeconfig
             reckon() {{ {} \"$@\"; }}
             kubectl() {{ command {} --request-timeout=20s \"$@\"; }}
             {line}",
            quoted_path(self.hosts.path("")),
            quoted_path(reckon()),
            shell_quote(&kubectl::program()),
        )
    }

    fn on_host(&self, name: &str, line: &str) -> [String; 5] {
        let script = self.script(&format!("mount --bind {name}/etc etc; {line}"));
        ["unshare", "--mount", "bash", "-c", &script].map(str::to_owned)
    }

    /// The standard output of a shell line on the workstation, or all that it said if it failed.
    pub fn try_run(&self, line: &str) -> Result<String, String> {
        outcome(Command::new("bash").args(["-c", &self.script(line)]))
    }

    pub fn try_run_on(&self, name: &str, line: &str) -> Result<String, String> {
        let [program, arguments @ ..] = self.on_host(name, line);
        outcome(self.hosts.host(name).command(&program).args(arguments))
    }

    pub fn run(&self, line: &str) -> String {
        self.try_run(line)
            .unwrap_or_else(|said| panic!("{line}: {said}"))
    }

    /// Repeats the line until it succeeds.
    pub fn eventually(&self, line: &str) -> String {
        wait::until(line, LIMIT_S, || self.try_run(line))
    }

    /// Repeats the line until it fails with this cause, and returns what it said. It must never succeed.
    pub fn refused(&self, line: &str, cause: &str) -> String {
        let what = format!("{line} to fail with {cause:?}");
        wait::until(&what, LIMIT_S, || match self.try_run(line) {
            Ok(printed) => panic!("{line} succeeded: {printed}"),
            Err(said) if said.contains(cause) => Ok(said),
            Err(said) => Err(said),
        })
    }

    pub fn json(&self, line: &str) -> Result<Value, String> {
        let printed = self.try_run(&format!("{line} -o json"))?;
        serde_json::from_str(&printed).map_err(|error| format!("{error}: {printed}"))
    }

    /// Merges `spec` into the object through the first server's own address, and returns the revision of that change.
    pub fn edit(&self, spec: &Value) -> String {
        let patch = shell_quote(&json!({"spec": spec}).to_string());
        self.eventually(&format!(
            "kubectl --server {} patch clustersettings cluster --type=merge -p {patch} -o jsonpath={{.metadata.resourceVersion}}",
            self.url(FIRST)
        ))
    }

    /// As the administrator, at a server's own address.
    pub fn api(&self, name: &str) -> Api {
        Api::new(&self.hosts.kubeconfig(), &self.url(name))
    }

    /// Waits until the administrator gets this code for the path, and returns the body.
    pub fn answer(&self, name: &str, path: &str, code: u16) -> Value {
        self.wait_on(name, &format!("{code} for {path}"), || {
            let answer = get(&self.api(name), path)?;
            if answer.code != code {
                return Err(format!("{answer:?}"));
            }
            Ok(answer.body)
        })
    }

    /// Like [`wait::until`], but fails at once if that host's server has ended.
    pub fn wait_on<T>(
        &self,
        name: &str,
        what: &str,
        mut look: impl FnMut() -> Result<T, String>,
    ) -> T {
        wait::until(&format!("{name}: {what}"), LIMIT_S, || {
            let is_running = self.hosts.host(name).is_running(PROCESS);
            assert!(is_running, "{name} has ended:\n{}", self.log(name));
            look()
        })
    }

    pub fn wait_until_ready(&self, name: &str) {
        self.answer(name, "/readyz", 200);
    }

    /// None if it is not a member.
    pub fn role(&self, name: &str) -> Result<Option<String>, String> {
        let list = self.json("reckon member list")?;
        let member = items(&list["members"]).iter().find(|it| it["name"] == name);
        Ok(member.map(|it| text(&it["role"]).to_owned()))
    }

    pub fn wait_until_voter(&self, name: &str) {
        self.wait_on(name, "a vote", || match self.role(name)?.as_deref() {
            Some("voter" | "leader") => Ok(()),
            role => Err(format!("its role is {role:?}")),
        });
        self.wait_until_ready(name);
    }

    /// Until that server has the object with exactly this `spec`.
    pub fn wait_for_spec(&self, name: &str, spec: &Value) {
        self.wait_on(name, &format!("the spec {spec}"), || {
            let object = get(&self.api(name), OBJECT)?.body;
            (object["spec"] == *spec)
                .then_some(())
                .ok_or_else(|| object.to_string())
        });
    }

    /// The line in which a server named what it inherited at its last start.
    pub fn inherited(&self, name: &str) -> String {
        let log = self.log(name);
        let mut lines = log.lines();
        let line = lines.rfind(|it| it.contains("inheriting from ClusterSettings"));
        line.unwrap_or_else(|| panic!("{name} has inherited nothing:\n{log}"))
            .to_owned()
    }

    /// Until `count` servers answer `reckon status`, and their warnings about the settings begin with these texts, in the order of their
    /// names. Returns the warnings.
    pub fn wait_for_warnings(&self, count: usize, beginnings: &[String]) -> Vec<String> {
        let what = format!("{count} servers with the warnings {beginnings:?}");
        wait::until(&what, LIMIT_S, || {
            let status = self.json("reckon status")?;
            let members = items(&status["members"]).iter();
            let answered = Vec::from_iter(members.filter(|it| it["warnings"].is_array()));
            if answered.len() != count {
                return Err(status.to_string());
            }

            let all = answered.iter().flat_map(|it| items(&it["warnings"]));
            let mut warnings = Vec::from_iter(all.map(|it| text(it).to_owned()));
            warnings.retain(|it| WARNING_PHRASES.iter().any(|phrase| it.contains(phrase)));

            let mut pairs = warnings.iter().zip(beginnings);
            if warnings.len() != beginnings.len() || pairs.any(|(it, to)| !it.starts_with(to)) {
                return Err(warnings.join("\n"));
            }
            Ok(warnings)
        })
    }

    /// The hosts that have the address.
    pub fn holders(&self, address: Ipv4Addr) -> Vec<&str> {
        let has_it = |name: &&str| {
            let assigned = self.hosts.host(name).run(&["ip", "-o", "address"]);
            assigned.contains(&format!(" {address}/"))
        };
        let names = self.names.iter().map(String::as_str);
        names.filter(has_it).collect()
    }
}

pub fn get(api: &Api, path: &str) -> Result<Answer, String> {
    api.send(Method::GET, path, "", Vec::new(), 20)
}

fn outcome(command: &mut Command) -> Result<String, String> {
    let output = run(command, "");
    if !output.status.success() {
        return Err(said_by(&output));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn quoted_path(path: impl AsRef<Path>) -> String {
    shell_quote(&std::path::absolute(path).unwrap().to_string_lossy())
}

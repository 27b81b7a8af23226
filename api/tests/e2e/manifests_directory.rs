//! The manifests directory of real servers: which files are applied, when, by whom, and how a bad one is reported.

use std::fs;
use std::os::unix::fs::symlink;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use crate::harness::cluster::said_by;
use crate::harness::process::Process;
use crate::harness::site::{Site, admin_of, stdout};
use crate::harness::wait;
use crate::security::webhooks;

const DEFINITION: &str = "\
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: widgets.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: widgets, kind: Widget}
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
";

fn map(name: &str, value: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {name}\ndata:\n  k: {value}\n")
}

fn json_map(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})
}

fn write(site: &Site, path: &str, content: impl AsRef<[u8]>) {
    let path = site.path(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

fn put(site: &Site, machine: u8, name: &str, content: impl AsRef<[u8]>) {
    write(site, &format!("server-{machine}/manifests/{name}"), content);
}

fn kubectl(site: &Site, line: &str) -> String {
    stdout(site.kubectl(&format!("{line} {}", admin_of(1))))
}

fn maps(site: &Site) -> String {
    let names = kubectl(site, "get configmaps -o jsonpath={.items[*].metadata.name}");
    let names = names.split(' ').filter(|name| *name != "kube-root-ca.crt");
    Vec::from_iter(names).join(" ")
}

fn value(site: &Site, name: &str) -> String {
    kubectl(
        site,
        &format!("get configmap {name} -o jsonpath={{.data.k}}"),
    )
}

fn wait_for_value(site: &Site, name: &str, expected: &str) {
    let line = format!(
        "get configmap {name} -o jsonpath=<{{.data.k}}> {}",
        admin_of(1)
    );
    site.wait_for_kubectl(&line, &format!("<{expected}>"));
}

fn wait_for_event(site: &Site, text: &str) {
    let line = format!("events -n kube-system {}", admin_of(1));
    site.wait_for_kubectl(&line, text);
}

/// Until the metric counts these files as applied, failed and superseded, and none as pending.
fn wait_for_states(site: &Site, machine: u8, [applied, failed, superseded]: [usize; 3]) {
    let line = format!("get --raw /metrics {}", admin_of(machine));
    let states = ["applied", "pending", "failed", "superseded"];
    let expected = states.iter().zip([applied, 0, failed, superseded]);
    let expected = Vec::from_iter(
        expected
            .map(|(state, count)| format!("reckon_manifest_files{{state=\"{state}\"}} {count}")),
    );
    wait::until(&format!("{expected:?} on server {machine}"), 90, || {
        let page = said_by(&site.kubectl(&line));
        let lines = page
            .lines()
            .filter(|line| line.starts_with("reckon_manifest_files"));
        let found = Vec::from_iter(lines.map(str::to_owned));
        (found == expected).then_some(()).ok_or(found)
    });
}

/// Applies a new version of `tick.yaml`, which takes the server two listings of its directory.
fn tick(site: &Site, machine: u8, version: &str) {
    put(site, machine, "tick.yaml", map("tick", version));
    wait_for_value(site, "tick", version);
}

fn history(site: &Site, object: &str) -> String {
    site.admin(1, &format!("history {object}"))
}

fn revision(site: &Site) -> u64 {
    let answer: Value =
        serde_json::from_str(&kubectl(site, "get --raw /reckon/v1/revision")).unwrap();
    answer["revision"].as_u64().unwrap()
}

/// The events after a revision that a manifest has caused, as text.
fn manifest_events(site: &Site, after: u64) -> Vec<String> {
    let page = kubectl(
        site,
        &format!("get --raw /reckon/v1/events?from={}", after + 1),
    );
    let page: Value = serde_json::from_str(&page).unwrap();
    let events = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(Value::to_string);
    events.filter(|event| event.contains("manifest")).collect()
}

fn join(site: &Site, machine: u8) -> Process {
    let token = site.read("server-1/server-token");
    site.server(machine, &format!("--join {} --token {token}", site.url(1)))
}

#[test]
#[ignore = "system"]
fn files_are_read_as_people_save_them() {
    let site = Site::new();
    let two = |name: &str| {
        format!(
            "---\n{}--- # next\n{}---\n",
            map(&format!("{name}1"), "a"),
            map(&format!("{name}2"), "a")
        )
    };
    let utf16 = |text: String, unit: fn(u16) -> [u8; 2]| {
        Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(unit))
    };
    let list = json!({"apiVersion": "v1", "kind": "List", "items": [json_map("list1"), json_map("list2")]});
    let used: [(&str, Vec<u8>); 13] = [
        ("bom.yaml", format!("\u{feff}{}", two("bom")).into()),
        ("cr.yaml", two("cr").replace('\n', "\r").into()),
        ("crlf.yml", two("crlf").replace('\n', "\r\n").into()),
        ("be.yaml", utf16(two("be"), u16::to_be_bytes)),
        (
            "le.yaml",
            utf16(two("le").replace('\n', "\r\n"), u16::to_le_bytes),
        ),
        (
            "inline.yaml",
            format!("--- {}\n--- {}\n", json_map("inline1"), json_map("inline2")).into(),
        ),
        ("list.json", format!("\u{feff}{list:#}").into()),
        (
            "stream.json",
            format!("{:#}\n{}\n", json_map("stream1"), json_map("stream2")).into(),
        ),
        ("My Upper.YAML", map("upper", "a").into()),
        ("sub/dir/nested.yaml", map("nested", "a").into()),
        ("same-again.yaml", map("nested", "a").into()),
        ("empty.yaml", Vec::new()),
        ("comments.yaml", b"# nothing yet\n---\n".into()),
    ];
    for (name, content) in &used {
        put(&site, 1, name, content);
    }
    for name in [
        ".hidden.yaml",
        ".git/a.yaml",
        "a.yaml~",
        "#a.yaml#",
        "a.yaml.bak",
        "a.txt",
        "off.yaml",
        "old/a.yaml",
    ] {
        put(&site, 1, name, map("ignored", "a"));
    }
    put(&site, 1, "off.yaml.skip", "");
    put(&site, 1, "old.skip", "");
    write(&site, "elsewhere/file", map("linked-file", "a"));
    write(&site, "elsewhere/dir/a.yaml", map("linked-dir", "a"));
    for (target, name) in [
        ("elsewhere/file", "link.yaml"),
        ("elsewhere/dir", "linked"),
        ("nowhere", ".#lock.yaml"),
    ] {
        symlink(
            site.path(target),
            site.path("server-1/manifests").join(name),
        )
        .unwrap();
    }

    let server = site.server(1, "--init");
    wait_for_states(&site, 1, [used.len() + 2, 0, 0]);
    assert_eq!(
        maps(&site),
        "be1 be2 bom1 bom2 cr1 cr2 crlf1 crlf2 inline1 inline2 le1 le2 linked-dir linked-file list1 list2 nested stream1 stream2 upper"
    );
    let said = history(&site, "configmap/linked-dir");
    assert!(
        said.contains("system:manifests:server-1:linked/a.yaml"),
        "{said}"
    );
    assert!(
        !server.log().contains("failed to apply"),
        "{}",
        server.log()
    );

    write(&site, "elsewhere/file", map("linked-file", "b"));
    wait_for_value(&site, "linked-file", "b");
    fs::remove_file(site.path("server-1/manifests/off.yaml.skip")).unwrap();
    wait_for_value(&site, "ignored", "a");
}

#[test]
#[ignore = "system"]
fn a_bad_file_is_reported_once_and_blocks_no_other() {
    let site = Site::new();
    let secret = |data: &str| {
        format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{name: db}}\nstringData:\n  password: {data}\n"
        )
    };
    let bad: [(&str, Vec<u8>, &str); 9] = [
        (
            "half.yaml",
            format!("{}---\ndata: {{k: \"unfinish", map("half", "a")).into(),
            "half.yaml:8: yaml: ",
        ),
        (
            "typo.yaml",
            map("typo", "a").replace("\ndata", "\ndate").into(),
            "date",
        ),
        ("latin1.yaml", b"# caf\xe9\n".into(), "not valid UTF-8"),
        ("large.yaml", vec![b'#'; (8 << 20) + 1], "larger than 8 MiB"),
        (
            "many.yaml",
            "a: 1\n---\n".repeat(2_001).into(),
            "at most 2000 objects",
        ),
        (
            "1/2/3/4/5/6/7/8/9/deep.yaml",
            map("deep", "a").into(),
            "nested 8 deep",
        ),
        ("number.yaml", secret("7391582046").into(), "withheld"),
        ("alias.yaml", secret("*7391582046").into(), "withheld"),
        (
            "template.yaml",
            secret("{{ 7391582046 }}").into(),
            "withheld",
        ),
    ];
    for (name, content, _) in &bad {
        put(&site, 1, name, content);
    }
    let directory = site.path("server-1/manifests");
    symlink("nowhere", directory.join("dangling.yaml")).unwrap();
    symlink(".", directory.join("loop")).unwrap();
    nix::unistd::mkfifo(&directory.join("pipe.yaml"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let special = [
        ("dangling.yaml", "No such file"),
        ("loop", "a directory that contains it"),
        ("pipe.yaml", "not a regular file"),
    ];

    let server = site.server(1, "--init");
    tick(&site, 1, "a");
    wait_for_states(&site, 1, [1, bad.len() + special.len(), 0]);
    let causes = bad
        .iter()
        .map(|(name, _, cause)| (name.trim_end_matches("/deep.yaml"), *cause));
    for (name, cause) in causes.chain(special) {
        server.wait_for_line(&["failed to apply a manifest", name, cause]);
        wait_for_event(&site, &format!("Manifest/{name} "));
    }
    // Each success makes the server try the failed files again.
    let before = revision(&site);
    tick(&site, 1, "b");
    tick(&site, 1, "c");
    assert_eq!(maps(&site), "tick");
    assert_eq!(
        server.log().matches("failed to apply a manifest").count(),
        bad.len() + special.len()
    );
    let counts = kubectl(
        &site,
        "get events -n kube-system --field-selector reason=ApplyManifestFailed -o jsonpath={.items[*].count}",
    );
    assert_eq!(counts, vec!["1"; bad.len() + special.len()].join(" "));
    assert!(!manifest_events(&site, before).is_empty());
    let told = server.log() + &kubectl(&site, "get events -A -o json");
    assert!(
        !told.contains("7391582046") && !told.contains("391582046"),
        "{told}"
    );

    put(&site, 1, "half.yaml", map("half", "whole"));
    wait_for_value(&site, "half", "whole");
    wait_for_states(&site, 1, [2, bad.len() + special.len() - 1, 0]);
}

#[test]
#[ignore = "system"]
fn a_file_waits_for_its_namespace_definition_and_webhook() {
    let site = Site::new();
    let widget = |namespace: &str| {
        format!(
            "{{apiVersion: example.com/v1, kind: Widget, metadata: {{name: w, namespace: {namespace}}}}}\n"
        )
    };
    let namespace =
        |name: &str| format!("{{apiVersion: v1, kind: Namespace, metadata: {{name: {name}}}}}\n");
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    let webhook = json!({
        "name": "inject.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"url": format!("https://127.0.0.1:{}/inject", webhooks::PORT), "caBundle": STANDARD.encode(&certificate)},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
    });
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "metadata": {"name": "sidecars"},
        "webhooks": [webhook],
    });
    write(&site, "apps/a.yaml", widget("later"));
    write(
        &site,
        "apps/b.yaml",
        [widget("same"), DEFINITION.to_owned(), namespace("same")].join("---\n"),
    );
    write(&site, "apps/c.yaml", namespace("later"));
    write(&site, "apps/d.json", configuration.to_string());
    write(
        &site,
        "apps/e.yaml",
        "{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: i}]}}",
    );
    fs::rename(site.path("apps"), site.path("unmounted")).unwrap();

    let server = site.server(1, "--init --manifests-dir apps");
    server.wait_for_line(&["failed to read the directory apps"]);
    fs::rename(site.path("unmounted"), site.path("apps")).unwrap();
    server.wait_for_line(&["e.yaml", "failed calling webhook"]);
    wait_for_states(&site, 1, [4, 1, 0]);
    site.wait_for_kubectl(
        &format!("get widgets -A -o jsonpath={{..namespace}} {}", admin_of(1)),
        "later same",
    );
    assert!(!server.log().contains("a.yaml:1"), "{}", server.log());

    std::thread::spawn(move || webhooks::serve(format!("{certificate}{key}").as_bytes()));
    wait_for_states(&site, 1, [5, 0, 0]);
    let asked_by = kubectl(
        &site,
        "get pod p -o jsonpath={.spec.containers[1].env[0].value}",
    );
    assert_eq!(asked_by, "system:manifests:server-1:e.yaml");
}

#[test]
#[ignore = "system"]
fn three_servers_apply_each_version_once() {
    let site = Site::new();
    for machine in 1..=3 {
        put(&site, machine, "equal.yaml", map("equal", "a"));
    }
    put(&site, 1, "app.yaml", map("app", "v1"));
    put(&site, 3, "follower.yaml", map("follower", "a"));
    let mut servers = vec![site.server(1, "--init"), join(&site, 2)];
    wait_for_value(&site, "app", "v1");
    kubectl(&site, r#"patch configmap equal -p {"data":{"k":"edited"}}"#);
    put(&site, 2, "app.yaml", map("app", "v2"));
    wait_for_value(&site, "app", "v2");

    // A new server's outdated copy rolls nothing back.
    put(&site, 3, "app.yaml", map("app", "v1"));
    servers.push(join(&site, 3));
    let states = [[1, 0, 1], [2, 0, 0], [2, 0, 1]];
    let wait_for_all = || {
        (1..)
            .zip(states)
            .for_each(|(machine, states)| wait_for_states(&site, machine, states))
    };
    wait_for_all();
    site.wait_for_voters(1, 3);
    let said = history(&site, "configmap/follower");
    assert!(
        said.contains("system:manifests:server-3:follower.yaml"),
        "{said}"
    );
    wait_for_event(
        &site,
        "server-3: this copy is not in effect, because server-2 has applied another version",
    );

    for server in &mut servers {
        server.stop(Signal::SIGKILL);
    }
    servers.iter_mut().for_each(Process::start_again);
    wait_for_all();
    assert_eq!(
        [value(&site, "app"), value(&site, "equal")],
        ["v2", "edited"]
    );

    // The same change on all servers at once.
    (1..=3).for_each(|machine| put(&site, machine, "app.yaml", map("app", "v3")));
    wait_for_value(&site, "app", "v3");
    (1..)
        .zip([2, 2, 3])
        .for_each(|(machine, count)| wait_for_states(&site, machine, [count, 0, 0]));
    let said = history(&site, "configmap/app");
    assert_eq!(said.matches("system:manifests:").count(), 3, "{said}");
    // An earlier version is applied if it replaces a server's copy.
    put(&site, 2, "app.yaml", map("app", "v1"));
    wait_for_value(&site, "app", "v1");
}

#[test]
#[ignore = "system"]
fn edits_restores_and_recoveries_last_until_the_file_changes() {
    let site = Site::new();
    let mut server = site.server(1, "--init");
    wait::until("the directory", 60, || {
        fs::metadata(site.path("server-1/manifests"))
    });
    let app = |value: &str| map("app", value) + "  dropped: a\n";
    put(
        &site,
        1,
        "app.yaml",
        app("v1") + "---\n" + &map("orphan", "a"),
    );
    wait_for_value(&site, "app", "v1");
    let first = revision(&site);
    kubectl(
        &site,
        r#"patch configmap app -p {"data":{"k":"edited","own":"a"}}"#,
    );
    put(&site, 1, "app.yaml", map("app", "v2"));
    wait_for_value(&site, "app", "v2");
    assert_eq!(
        kubectl(&site, "get configmap app -o jsonpath={.data}"),
        r#"{"k":"v2","own":"a"}"#
    );
    put(&site, 1, "later.yaml", map("later", "a"));
    wait_for_states(&site, 1, [2, 0, 0]);
    assert_eq!(maps(&site), "app later orphan");
    let backup = format!("file://{}", site.path("backup").display());
    site.admin(1, &format!("backup create --to {backup}"));

    site.admin(
        1,
        "undo --user system:manifests:server-1:later.yaml --since 1h --yes",
    );
    site.admin(
        1,
        &format!("restore --at {first} -n default configmap/app --yes"),
    );
    let before = revision(&site);
    server.stop(Signal::SIGKILL);
    put(&site, 1, "app.yaml", map("app", "v2").replace('\n', "\r\n"));
    server.start_again();
    wait_for_states(&site, 1, [2, 0, 0]);
    assert_eq!([maps(&site), value(&site, "app")], ["app orphan", "v1"]);
    assert_eq!(manifest_events(&site, before), [""; 0]);

    // Removing a file deletes nothing, and putting it back applies it again.
    for name in ["app.yaml", "later.yaml"] {
        fs::remove_file(site.path("server-1/manifests").join(name)).unwrap();
    }
    tick(&site, 1, "a");
    put(&site, 1, "later.yaml", map("later", "a"));
    wait_for_value(&site, "later", "a");
    assert_eq!(maps(&site), "app later orphan tick");

    server.stop(Signal::SIGKILL);
    fs::rename(site.path("server-1"), site.path("lost")).unwrap();
    put(&site, 1, "app.yaml", map("app", "v2"));
    put(&site, 1, "later.yaml", map("later", "a"));
    put(&site, 1, "new.yaml", map("new", "a"));
    // The manifests do not count as data.
    site.refused(
        "import --data-dir server-1 --pki missing",
        "needs the source's CA",
    );
    site.refused("import --data-dir lost --pki missing", "is not empty");
    stdout(site.run(&format!("recover --backup {backup} --at {first} --recovery-key-file lost/pki/recovery.key --data-dir server-1")));
    server.start_again();
    wait_for_states(&site, 1, [3, 0, 0]);
    assert_eq!([maps(&site), value(&site, "app")], ["app new orphan", "v1"]);
}

#[test]
#[ignore = "system"]
fn a_fork_and_a_mirror_apply_nothing() {
    let site = Site::new();
    let _source = site.server(1, "--init");
    tick(&site, 1, "a");
    let copies = [
        (
            format!("fork --data-dir fork {}", admin_of(1)),
            "fork",
            "fork/server",
        ),
        (
            format!(
                "mirror --data-dir mirror --listen {} {}",
                site.address(2),
                admin_of(1)
            ),
            "mirror",
            "mirror",
        ),
    ];
    let copies = copies.map(|(line, name, data)| {
        let daemon = site.start(name, &line);
        let list = format!("get configmaps --kubeconfig {name}/admin.kubeconfig");
        site.wait_for_kubectl(&list, "tick");
        write(
            &site,
            &format!("{data}/manifests/a.yaml"),
            map("unwanted", "a"),
        );
        (daemon, list)
    });
    tick(&site, 1, "b");
    tick(&site, 1, "c");
    for (daemon, list) in copies {
        assert!(!stdout(site.kubectl(&list)).contains("unwanted"));
        assert!(!daemon.log().contains("a.yaml"), "{}", daemon.log());
    }
}

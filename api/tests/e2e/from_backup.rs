//! Restoring a namespace or an object from another cluster's backup into a running one; new bases; and progress on a terminal.

use std::process::Command;

use serde_json::{Value, json};

use crate::fork::Fork;
use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};

fn one_server(flags: &[&str]) -> Cluster {
    Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[&["--servers", "1"], flags].concat(),
    })
}

/// What a command prints on a pseudo-terminal, with util-linux's `script`.
fn on_terminal(cluster: &Cluster, arguments: &str, input: &str) -> String {
    let mut script = Command::new("script");
    let command = format!(r#"stty cols 120 rows 40; "$RECKON" {arguments}"#);
    script
        .args(["--quiet", "--return", "--command", &command, "/dev/null"])
        .env("SHELL", "/bin/sh")
        .env("TERM", "xterm")
        .env("RECKON", reckon())
        .env("KUBECONFIG", cluster.kubeconfig());
    said_by(&run(&mut script, input))
}

/// Backs up a namespace of more than one ordinary request's size. Returns the revision before its settings were changed.
fn back_up_a_shop(url: &str) -> String {
    let cluster = one_server(&[]);
    cluster.kubectl(&["create", "namespace", "shop"]);
    for number in 0..4 {
        let metadata = json!({"name": format!("large-{number}"), "namespace": "shop"});
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "x".repeat(900_000)}});
        let output = cluster.kubectl_with(&["create", "-f", "-"], &map.to_string());
        assert!(output.status.success(), "{}", said_by(&output));
    }
    let shop = |arguments: &str| {
        let arguments: Vec<&str> = arguments.split(' ').chain(["-n", "shop"]).collect();
        cluster.kubectl(&arguments)
    };
    shop("create deployment web --image=web");
    shop("create service clusterip web --tcp=80");
    let at = shop(
        "create configmap settings --from-literal=colour=red -o=jsonpath={.metadata.resourceVersion}",
    );
    shop(r#"patch configmap settings -p {"data":{"colour":"blue"}}"#);
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"},
        "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    cluster.apply(&definition.to_string());
    shop("wait crd/widgets.example.com --for=condition=Established");
    cluster.apply(r#"{"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": "w", "namespace": "shop"}}"#);

    let said = on_terminal(
        &cluster,
        &format!("backup create --to {url} --new-base"),
        "",
    );
    assert!(
        said.contains("Scanning the backup") && said.contains("A new base is at"),
        "{said}"
    );
    // Uploading an object does not alter it.
    let same = cluster.reckon_json(&["restore", "--backup", url, "-n", "shop"]);
    assert_eq!((&same["items"], &same["left"]), (&json!([]), &json!([])));
    at
}

#[test]
#[ignore = "system"]
fn a_namespace_and_an_object_come_from_another_clusters_backup() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let at = back_up_a_shop(&url);
    let cluster = one_server(&[]);
    let restore =
        |arguments: &[&str]| cluster.reckon(&[&["restore", "--backup", &url], arguments].concat());
    let colour = || {
        cluster.kubectl(&[
            "-n",
            "shop",
            "get",
            "cm/settings",
            "-o=jsonpath={.data.colour}",
        ])
    };

    for (arguments, code, expected) in [
        (
            &["-n", "shop", "--dry-run"][..],
            0,
            "deployments/shop/web would be recreated",
        ),
        (
            &["-n", "shop", "cm/settings"],
            1,
            "not back: its namespace does not exist",
        ),
        (&["-n", "shpo"], 1, "does not exist at revision"),
        (
            &["-n", "shop", "--at", &at],
            0,
            "of the backup; written as revision",
        ),
        (
            &["-n", "shop", "--dry-run"],
            0,
            "restore crd/widgets.example.com first",
        ),
        (
            &["crd/widgets.example.com"],
            0,
            "example.com/widgets/shop/w recreated",
        ),
    ] {
        let output = restore(arguments);
        let said = said_by(&output);
        let end: Vec<_> = said.lines().filter(|line| line.len() < 500).collect();
        assert!(
            output.status.code() == Some(code) && said.contains(expected),
            "{arguments:?}: {end:#?}"
        );
    }
    assert_eq!(colour(), "red");
    cluster.kubectl(&[
        "-n",
        "shop",
        "get",
        "deployment/web",
        "service/web",
        "cm/large-3",
    ]);
    assert!(
        restore(&["-n", "shop", "configmap", "settings"])
            .status
            .success()
    );
    assert_eq!(colour(), "blue");
    let history = said_by(&cluster.reckon(&["history", "-n", "shop", "cm/settings", "-o", "json"]));
    assert!(
        history.contains(&format!("from the backup {url}")),
        "{history}"
    );

    cluster.kubectl(&["-n", "shop", "create", "configmap", "new"]);
    for (flags, input, remains) in [("", "n\n", true), ("--yes", "", false)] {
        let said = on_terminal(
            &cluster,
            &format!("restore --backup {url} -n shop {flags}"),
            input,
        );
        assert!(said.contains("Scanning the backup"), "{said}");
        assert_eq!(said.contains("Continue? [y/N]"), remains, "{said}");
        let found = cluster.kubectl(&["-n", "shop", "get", "cm/new", "--ignore-not-found"]);
        assert_eq!(!found.is_empty(), remains, "{said}");
    }

    let listed = cluster.reckon_json(&["backup", "list", "--backup", &url]);
    let base = &listed["items"][0]["bases"][0]["revision"];
    assert_eq!(
        (&listed["items"][0]["first"], base),
        (&json!(1), &listed["items"][0]["last"])
    );
    for (flags, expected) in [(&[][..], base), (&["--full-history"], &Value::Null)] {
        let directory = cluster
            .path(&format!("new-{}", flags.len()))
            .display()
            .to_string();
        let arguments = [
            "recover",
            "--without-nodes",
            "--backup",
            &url,
            "--data-dir",
            &directory,
        ];
        assert_eq!(
            &cluster.reckon_json(&[&arguments, flags].concat())["base"],
            expected
        );
    }
    for command in ["recover --dry-run", "fork --at 900000"] {
        let said = on_terminal(&cluster, &format!("{command} --backup {url}"), "");
        assert!(said.contains("Scanning the backup"), "{said}");
    }
    let said = on_terminal(&cluster, &format!("backup verify --backup {url}"), "");
    assert!(
        said.contains("Scanning the backup") && said.contains("Verified"),
        "{said}"
    );
    let piped = said_by(&cluster.reckon(&["backup", "verify", "--backup", &url]));
    assert!(
        piped.contains("Verified") && !piped.contains('\u{1b}'),
        "{piped}"
    );
}

#[test]
#[ignore = "system"]
fn commands_read_on_into_the_backup_of_an_ancestor() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().join("backups").display());
    let mut old = one_server(&[]);
    let create = "create configmap settings --from-literal=colour=red -o=jsonpath={.metadata.resourceVersion}";
    let red = old.kubectl(&Vec::from_iter(create.split(' ')));
    old.kubectl(&[
        "patch",
        "configmap",
        "settings",
        "-p",
        r#"{"data":{"colour":"blue"}}"#,
    ]);
    old.reckon_json(&["backup", "create", "--backup", &url, "--new-base"]);
    let key = folder.path().join("recovery.key").display().to_string();
    std::fs::copy(old.path("pki/recovery.key"), &key).unwrap();
    old.stop();
    drop(old);

    let mut new = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    let data = new.path("server-1").display().to_string();
    new.reckon_json(&[
        "recover",
        "--backup",
        &url,
        "--recovery-key-file",
        &key,
        "--data-dir",
        &data,
    ]);
    new.up();
    new.kubectl(&[
        "patch",
        "configmap",
        "settings",
        "-p",
        r#"{"data":{"colour":"green"}}"#,
    ]);
    new.reckon_json(&["backup", "create", "--backup", &url]);

    for (command, expected) in [
        (
            "history cm/settings -n default".to_owned(),
            &["created", "blue", "green"][..],
        ),
        (
            format!("diff cm/settings -n default --since {red}"),
            &["colour: red", "colour: green"],
        ),
        (
            format!("diff cm/settings -n default --since {red} --until {red}"),
            &["its ancestor"],
        ),
        (
            format!("restore cm/settings -n default --at {red}"),
            &["its ancestor"],
        ),
    ] {
        let said = said_by(&new.reckon(&Vec::from_iter(
            command.split(' ').chain(["--backup", &url]),
        )));
        assert!(
            expected.iter().all(|part| said.contains(part)),
            "{command}: {said}"
        );
    }
    assert_eq!(
        new.kubectl(&["get", "cm/settings", "-o=jsonpath={.data.colour}"]),
        "red"
    );

    let replay = new.reckon(&["replay", "--backup", &url, "--since", "1", "--until", &red]);
    let said = said_by(&replay);
    let equal = said
        .lines()
        .find_map(|line| line.trim().strip_prefix("equal:"));
    assert!(
        replay.status.success() && equal.is_some_and(|count| count.trim() != "0"),
        "{said}"
    );

    let fork = Fork::start(
        &new,
        &["--backup", &url, "--at", &red, "--recovery-key-file", &key],
    );
    assert_eq!(
        fork.kubectl(&["get", "cm/settings", "-o=jsonpath={.data.colour}"]),
        "red"
    );
    drop(fork);
    new.stop();
}

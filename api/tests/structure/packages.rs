//! Each package may depend only on the packages of ours that its row names.

use std::collections::BTreeSet;

/// Names are without `reckon-`. A row names only rows above it, so the table has no cycle. Tests may use more.
const LAYERS: &[(&str, &str)] = &[
    ("atomic-file", ""),
    ("private-files", ""),
    ("seams", ""),
    ("raft-storage", "atomic-file seams"),
    ("raft-grpc", "seams"),
    ("tasks", ""),
    ("shares", ""),
    ("raft", "seams tasks"),
    ("encoding", ""),
    ("text-file", "encoding"),
    ("eventstore", "encoding"),
    ("eventstore-disk", "eventstore seams"),
    ("types", "encoding"),
    ("protocol", "encoding eventstore"),
    ("settings", "encoding eventstore types"),
    ("checkpoint", "eventstore protocol"),
    ("schema", "encoding types"),
    ("cel", "encoding schema types"),
    ("kinds", "cel encoding eventstore protocol schema types"),
    ("reconcilers", "cel encoding eventstore types"),
    ("agent-protocol", "shares"),
    ("agent-network", "atomic-file tasks types"),
    ("agent-dns", "agent-network"),
    ("agent-streaming", "agent-protocol"),
    (
        "agent",
        "agent-dns agent-network agent-protocol agent-streaming atomic-file encoding shares tasks types",
    ),
    ("replica", "eventstore eventstore-disk raft seams tasks"),
    ("admission", "cel encoding eventstore kinds schema types"),
    ("outbound", ""),
    (
        "apiserver",
        "admission agent-protocol atomic-file cel encoding eventstore eventstore-disk kinds outbound protocol replica schema seams shares tasks text-file types",
    ),
    ("past", "eventstore kinds protocol schema types"),
    ("gitops", "encoding eventstore kinds past protocol types"),
    (
        "restore-rules",
        "admission encoding eventstore gitops kinds past protocol schema types",
    ),
    (
        "recovery-rules",
        "eventstore gitops kinds past restore-rules types",
    ),
    (
        "diagnosis",
        "admission eventstore gitops kinds past protocol types",
    ),
    ("release-gate", "protocol"),
    ("archive-planner", "eventstore"),
    (
        "archive",
        "apiserver archive-planner eventstore eventstore-disk outbound private-files protocol raft-storage replica seams tasks text-file types",
    ),
    (
        "audit",
        "admission apiserver encoding eventstore eventstore-disk gitops kinds past protocol reconcilers replica schema seams types",
    ),
    (
        "replay",
        "apiserver archive audit eventstore eventstore-disk kinds past protocol raft-storage reconcilers seams shares types",
    ),
    (
        "restore",
        "admission apiserver archive audit encoding eventstore eventstore-disk kinds past protocol raft-storage replica restore-rules schema seams types",
    ),
    (
        "why",
        "apiserver audit diagnosis eventstore eventstore-disk gitops kinds past protocol reconcilers replay replica seams shares types",
    ),
    (
        "recovery",
        "admission apiserver archive audit eventstore eventstore-disk outbound private-files raft raft-storage reconcilers recovery-rules replica seams settings types",
    ),
    (
        "history",
        "apiserver archive audit eventstore eventstore-disk kinds protocol reconcilers recovery replay replica restore seams types why",
    ),
    (
        "security",
        "admission agent-protocol apiserver cel checkpoint encoding eventstore kinds outbound private-files protocol raft-grpc reconcilers replica seams settings tasks text-file types",
    ),
    (
        "nodes",
        "admission agent-protocol agent-streaming apiserver encoding eventstore eventstore-disk kinds protocol reconcilers recovery replica schema seams security shares tasks types",
    ),
    (
        "server",
        "admission agent-protocol apiserver archive audit checkpoint diagnosis encoding eventstore eventstore-disk history kinds nodes outbound protocol raft raft-grpc raft-storage reconcilers recovery replay replica seams security settings shares tasks text-file types why",
    ),
    ("fakes", "seams"),
    ("seed-runner", "fakes seams"),
    (
        "consensus-simulation",
        "eventstore eventstore-disk fakes raft replica seams seed-runner tasks",
    ),
    (
        "simulations",
        "agent apiserver archive consensus-simulation eventstore eventstore-disk fakes nodes raft recovery replay replica seams security seed-runner server types",
    ),
    ("benchmarks", ""),
    (
        "fuzz",
        "cel encoding eventstore eventstore-disk fakes kinds schema seams types",
    ),
    ("web", ""),
    ("prerequisites", ""),
    (
        "client",
        "atomic-file checkpoint encoding eventstore kinds outbound protocol release-gate text-file types web",
    ),
    (
        "adoption",
        "admission apiserver atomic-file client encoding eventstore kinds protocol replica schema seams security types",
    ),
    ("kubectl-reckon", "client types"),
    (
        "reckon",
        "adoption agent apiserver archive atomic-file audit checkpoint client encoding eventstore eventstore-disk nodes outbound private-files protocol recovery replay replica restore seams security server settings simulations tasks text-file types web",
    ),
];

/// Libraries that only these packages may name.
const CONFINED: &[(&str, &str)] = &[
    ("rocksdb", "raft-storage"),
    ("openraft", "raft"),
    ("object_store", "archive simulations"),
    (
        "tonic",
        "raft-grpc agent-protocol agent-streaming agent security nodes server adoption simulations benchmarks",
    ),
];

fn short(name: &str) -> &str {
    name.trim_prefix("reckon-")
}

fn row<'a>(table: &[(&str, &'a str)], name: &str) -> Option<Vec<&'a str>> {
    let (_, names) = table.iter().find(|(own, _)| *own == name)?;
    Some(names.split_whitespace().collect())
}

#[test]
fn rows_name_only_lower_layers() {
    for (index, (name, allowed)) in LAYERS.iter().enumerate() {
        for lower in allowed.split_whitespace() {
            assert!(
                row(&LAYERS[..index], lower).is_some(),
                "{lower} is not below {name}"
            );
        }
    }
}

#[test]
fn dependencies_point_one_way() {
    let packages = super::workspace_packages();
    let names = packages
        .iter()
        .map(|package| short(package["name"].as_str().unwrap()));
    let rows: BTreeSet<_> = LAYERS.iter().map(|(name, _)| *name).collect();
    assert_eq!(
        names.collect::<BTreeSet<_>>(),
        rows,
        "every package has a row"
    );
    let mut wrong = Vec::new();
    for package in &packages {
        let name = short(package["name"].as_str().unwrap());
        let dependencies = package["dependencies"].as_array().unwrap();
        for dependency in dependencies
            .iter()
            .filter(|dependency| dependency["kind"].is_null())
        {
            let on = short(dependency["name"].as_str().unwrap());
            let is_allowed = if dependency["path"].is_string() {
                row(LAYERS, name).unwrap().contains(&on)
            } else {
                row(CONFINED, on).is_none_or(|users| users.contains(&name))
            };
            if !is_allowed {
                wrong.push(format!("{name} must not depend on {on}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_folders_of_api_are_layers() {
    let layer = |path: &serde_json::Value| {
        let (_, inside) = path.as_str()?.rsplit_once("/api/")?;
        let folders = [
            "base/",
            "kubernetes/",
            "engine/",
            "history/",
            "control-plane/",
            "programs/",
            "tests/",
        ];
        folders.iter().position(|folder| inside.starts_with(folder))
    };
    let mut compared = 0;
    for package in super::workspace_packages() {
        let dependencies = package["dependencies"].as_array().unwrap().iter();
        for dependency in dependencies.filter(|it| it["kind"].is_null()) {
            if let (Some(own), Some(other)) =
                (layer(&package["manifest_path"]), layer(&dependency["path"]))
            {
                assert!(
                    other <= own,
                    "{} must not depend on {}",
                    package["name"],
                    dependency["name"]
                );
                compared += 1;
            }
        }
    }
    assert!(compared > 0);
}

/// So that these commands can be built for a laptop.
#[test]
fn the_client_depends_on_no_agent_storage_engine_or_linux_call() {
    let packages = super::workspace_packages();
    let (mut reached, mut next) = (BTreeSet::new(), vec!["kubectl-reckon"]);
    while let Some(name) = next.pop() {
        let own = packages.iter().find(|package| package["name"] == name);
        if let (true, Some(package)) = (reached.insert(short(name)), own) {
            let dependencies = package["dependencies"].as_array().unwrap().iter();
            let linked = dependencies.filter(|dependency| dependency["kind"].is_null());
            next.extend(linked.map(|dependency| dependency["name"].as_str().unwrap()));
        }
    }
    assert!(
        reached.contains("schema") && reached.contains("kube"),
        "{reached:?}"
    );
    for name in ["agent", "rocksdb", "nix", "libc", "rustix", "rtnetlink"] {
        assert!(!reached.contains(name), "the client depends on {name}");
    }
}

/// Other projects' packages and build scripts included, with the features that the program has when it is built alone.
#[test]
fn the_client_builds_without_rocksdb_clang_or_protoc() {
    let tree = |package: &str| {
        let output = std::process::Command::new(env!("CARGO"))
            .args([
                "tree",
                "--offline",
                "--edges=normal,build",
                "--prefix=none",
                "--package",
                package,
            ])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        BTreeSet::from_iter(
            text.lines()
                .filter_map(|line| Some(line.split_once(' ')?.0.to_owned())),
        )
    };
    let (client, full) = (tree("kubectl-reckon"), tree("reckon"));
    assert!(client.contains("reckon-client"), "{client:?}");
    for name in [
        "librocksdb-sys",
        "bindgen",
        "clang-sys",
        "prost-build",
        "reckon-agent",
        "openraft",
        "nix",
    ] {
        assert!(full.contains(name), "reckon has no dependency {name}");
        assert!(!client.contains(name), "kubectl-reckon depends on {name}");
    }
}

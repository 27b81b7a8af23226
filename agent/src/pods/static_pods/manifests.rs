//! Reads the static pods' manifests, and again every second. A file that becomes invalid keeps its last valid pod running.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use encoding::yaml;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use types::json::{drop_nulls, ensure_list, ensure_map, text};
use types::pod::Pod;

use super::{StaticPod, StaticPodsConfig, Validate};

pub(crate) const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A mirror pod must fit into a request to the API.
const MAX_MANIFEST_BYTES: u64 = 1 << 20;
/// Files past it, in the order of their names, are not read.
const MAX_MANIFESTS: usize = 256;

pub(crate) struct Manifests {
    config: StaticPodsConfig,
    node_name: String,
    files: BTreeMap<PathBuf, File>,
    /// Those of the last scan, so that each is logged once.
    problems: BTreeSet<String>,
}

#[derive(Default)]
struct File {
    content: Option<Vec<u8>>,
    /// Why `content` is invalid.
    error: Option<String>,
    pod: Option<StaticPod>,
}

impl Manifests {
    pub fn new(config: StaticPodsConfig, node_name: &str) -> Self {
        Self {
            config,
            node_name: node_name.to_owned(),
            files: BTreeMap::new(),
            problems: BTreeSet::new(),
        }
    }

    /// The pods that should run. `None` if the directory cannot be read, which must stop no pod. Blocks.
    pub fn scan(&mut self) -> Option<Vec<StaticPod>> {
        let mut problems = BTreeSet::new();
        let pods = match list(&self.config.path) {
            Ok(paths) => Some(self.load(paths, &mut problems)),
            Err(error) => {
                problems.insert(format!("{}: {error}", self.config.path.display()));
                None
            }
        };
        for problem in problems.difference(&self.problems) {
            tracing::error!(problem, "failed to load a static pod");
        }
        self.problems = problems;
        pods
    }

    fn load(&mut self, mut paths: Vec<PathBuf>, problems: &mut BTreeSet<String>) -> Vec<StaticPod> {
        if let Some(first) = paths.get(MAX_MANIFESTS) {
            let first = first.display();
            problems.insert(format!("{first}: more than {MAX_MANIFESTS} manifests"));
            paths.truncate(MAX_MANIFESTS);
        }
        self.files.retain(|path, _| paths.contains(path));
        let mut pods: Vec<StaticPod> = Vec::new();
        for path in paths {
            let mut report = |why: &str| problems.insert(format!("{}: {why}", path.display()));
            let file = self.files.entry(path.clone()).or_default();
            match read(&path) {
                Ok(content) => file.update(content, &self.node_name, self.config.validate),
                Err(error) => _ = report(&error.to_string()),
            }
            if let Some(error) = &file.error {
                report(error);
            }
            let Some(pod) = &file.pod else { continue };
            let is_same =
                |other: &StaticPod| other.name == pod.name && other.namespace == pod.namespace;
            if pods.iter().any(is_same) {
                report(&format!("another manifest already defines {}", pod.name));
            } else {
                pods.push(pod.clone());
            }
        }
        pods
    }
}

impl File {
    fn update(&mut self, content: Vec<u8>, node_name: &str, validate: Validate) {
        if self.content.as_ref() == Some(&content) {
            return;
        }
        match parse(&content, node_name, validate) {
            Ok(pod) => (self.pod, self.error) = (Some(pod), None),
            Err(error) => self.error = Some(error),
        }
        self.content = Some(content);
    }
}

/// Sorted. Hidden files and subdirectories are left out, and a path that does not exist has no manifests.
fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    if path.is_file() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut paths = Vec::new();
    for entry in entries {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") && entry.path().is_file() {
            paths.push(entry.path());
        }
    }
    paths.sort();
    Ok(paths)
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    let mut file = fs::File::open(path)?.take(MAX_MANIFEST_BYTES + 1);
    if file.read_to_end(&mut content)? as u64 > MAX_MANIFEST_BYTES {
        Err(io::Error::other(format!(
            "larger than {MAX_MANIFEST_BYTES} bytes"
        )))
    } else {
        Ok(content)
    }
}

fn parse(content: &[u8], node_name: &str, validate: Validate) -> Result<StaticPod, String> {
    let object = yaml::file::value(content).map_err(|error| error.to_string())?;
    let mut legacy = yaml::file::legacy_value(content).map_err(|error| error.to_string())?;
    drop_nulls(&mut legacy);
    // Taken before the defaults, which may change with a release.
    let digest = Sha256::digest(format!("{node_name}\0{legacy}"));
    let uid = hex::encode(&digest[..16]);
    // An upgrade must not stop a pod whose manifest only release 0.2 took, such as one with `value: 01_02`.
    let build = |object| build(object, uid.clone(), node_name, validate);
    build(object).or_else(|error| build(legacy).map_err(|_| error))
}

fn build(
    mut object: Value,
    uid: String,
    node_name: &str,
    validate: Validate,
) -> Result<StaticPod, String> {
    drop_nulls(&mut object);
    if object["apiVersion"] != "v1" || object["kind"] != "Pod" || !object["spec"].is_object() {
        return Err("expected a Pod with apiVersion v1 and a spec".to_owned());
    }
    let name = match text(&object["metadata"]["name"]) {
        "" => return Err("metadata.name is required".to_owned()),
        name => format!("{name}-{node_name}"),
    };
    let namespace = match text(&object["metadata"]["namespace"]) {
        "" => "default".to_owned(),
        namespace => namespace.to_owned(),
    };
    let metadata = &object["metadata"];
    let mut annotations = metadata["annotations"].clone();
    let added = ensure_map(&mut annotations);
    added.insert("kubernetes.io/config.source".into(), json!("file"));
    added.insert("kubernetes.io/config.hash".into(), json!(uid));
    let mut spec = object["spec"].clone();
    spec["nodeName"] = json!(node_name);
    let toleration = json!({"operator": "Exists", "effect": "NoExecute"});
    let tolerations = ensure_list(&mut spec["tolerations"]);
    if !tolerations.contains(&toleration) {
        tolerations.push(toleration);
    }
    let mut object = json!({
        "apiVersion": "v1", "kind": "Pod", "spec": spec,
        "metadata": {"name": name, "namespace": namespace, "labels": metadata["labels"], "annotations": annotations},
    });
    drop_nulls(&mut object);
    let mut object = validate(object)?;
    object["metadata"]["uid"] = json!(uid);
    Pod::parse(&object).map_err(|error| error.to_string())?;
    Ok(StaticPod {
        namespace,
        name,
        uid,
        object,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: c, image: 'web:1'}]}}";

    fn manifests(path: PathBuf) -> Manifests {
        let validate: Validate = |pod| {
            if pod["spec"]["containers"].is_array() {
                Ok(pod)
            } else {
                Err("no containers".to_owned())
            }
        };
        Manifests::new(StaticPodsConfig { path, validate }, "n1")
    }

    #[test]
    fn a_manifest_becomes_a_pod_of_this_node() {
        let pod = parse(WEB.as_bytes(), "n1", Ok).unwrap();
        // A change of this digest restarts every static pod at an upgrade.
        assert_eq!(pod.uid, "9020d238689b4177740ef6494dbcbf8d");
        assert!(crate::resources::admission::is_static_uid(&pod.uid));
        let expected = json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {
                "name": "web-n1", "namespace": "default", "uid": pod.uid,
                "annotations": {"kubernetes.io/config.source": "file", "kubernetes.io/config.hash": pod.uid},
            },
            "spec": {
                "containers": [{"name": "c", "image": "web:1"}], "nodeName": "n1",
                "tolerations": [{"operator": "Exists", "effect": "NoExecute"}],
            },
        });
        assert_eq!(pod.object, expected);
    }

    #[test]
    fn the_pods_follow_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("manifests");
        let write = |name: &str, content: &str| fs::write(path.join(name), content).unwrap();
        let mut manifests = manifests(path.clone());
        assert_eq!(manifests.scan(), Some(Vec::new()));

        fs::create_dir_all(path.join("subdirectory")).unwrap();
        write("a.yaml", WEB);
        write(".a.yaml.swp", &WEB.replace("web}", "hidden}"));
        let first = manifests.scan().unwrap();
        assert_eq!((first.len(), manifests.problems.len()), (1, 0));
        write("a.yaml", &format!("# a comment\n{WEB}"));
        assert_eq!(manifests.scan().unwrap(), first);

        for (name, content, problem) in [
            ("b.yaml", WEB.replace("web:1", "web:2"), "already defines"),
            ("b.yaml", "x".repeat(2 << 20), "larger than"),
            ("a.yaml", WEB.replace("Pod", "Service"), "expected a Pod"),
            ("a.yaml", WEB.replace("name: web", ""), "name is required"),
            ("a.yaml", WEB.replace("containers", "x"), "no containers"),
            ("a.yaml", "[1]".to_owned(), "expected a Pod"),
        ] {
            write(name, &content);
            assert_eq!(manifests.scan().unwrap(), first, "{problem}");
            let mut problems = manifests.problems.iter();
            assert!(problems.any(|found| found.contains(problem)), "{problem}");
        }

        fs::remove_file(path.join("b.yaml")).unwrap();
        write("a.yaml", &WEB.replace("web:1", "web:2"));
        let edited = manifests.scan().unwrap();
        assert!(edited.len() == 1 && edited[0].uid != first[0].uid);
        assert_eq!(self::manifests(path.join("a.yaml")).scan(), Some(edited));
        fs::remove_file(path.join("a.yaml")).unwrap();
        assert_eq!(manifests.scan(), Some(Vec::new()));
    }

    const HEAD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n";

    #[test]
    fn values_are_read_as_the_api_reads_them() {
        for (field, expected) in [
            ("0440\n", json!(288)),
            ("x\n---\n", json!("x")),
            ("123e4567\n", json!("123e4567")),
            ("\"goes\n  on\"\n", json!("goes on")),
            ("|\n    x", json!("x")),
        ] {
            let text = format!("\u{feff}{HEAD}  field: {field}");
            let pod = parse(text.as_bytes(), "n1", Ok).unwrap();
            assert_eq!(pod.object["spec"]["field"], expected);
            let (in_api, _) = yaml::parse(text.as_bytes()).unwrap();
            assert_eq!(in_api["spec"]["field"], expected);
            let utf16 = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
            assert_eq!(parse(&utf16, "n1", Ok), Ok(pod));
        }
    }

    /// The uids are those of release 0.2.
    #[test]
    fn manifests_that_the_api_reads_differently_keep_their_uids() {
        #[rustfmt::skip]
        let rows = [
            ("cpu: 1.0", "ba8bbfa92dc8c5b6a6c11a9e46fd2bc6"),
            ("script: |\n    x", "9ecf356efc37e82380075dfd37605566"),
            ("selector: {on: a, 1.10: b}", "c2c89a1bf765635d7ed87d969b34d5d0"),
            ("containers: [&a {name: a, image: i}, {name: b, <<: *a, tty: true}]", "7fafd53c06dce05d59cdd65e9d8cea87"),
            ("value: 01_02", "555f4980e11437494d0c3df1c0a8a92f"),
        ];
        for (spec, uid) in rows {
            let pod = parse(format!("{HEAD}  {spec}").as_bytes(), "n1", Ok);
            assert_eq!(pod.unwrap().uid, uid, "{spec}");
        }
    }

    #[test]
    fn a_manifest_that_only_the_legacy_reading_makes_valid_still_runs() {
        let validate: Validate = |pod| match &pod["spec"]["value"] {
            Value::String(_) => Ok(pod),
            other => Err(other.to_string()),
        };
        let value = |text: &str| {
            parse(format!("{HEAD}  value: {text}").as_bytes(), "n1", validate)
                .map(|pod| pod.object["spec"]["value"].clone())
        };
        assert_eq!(value("01_02"), Ok(json!("01_02")));
        assert_eq!(value("010"), Err("8".to_owned()));
    }
}

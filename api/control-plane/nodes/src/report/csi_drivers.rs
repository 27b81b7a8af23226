//! What an agent writes of its CSI drivers: its CSINode, and its Node's topology labels and id annotation.

use super::{ReportError, Writer, labels};
use agent_protocol::proto::{CsiDriver, CsiDriverResult, CsiDrivers};
use eventstore::{Intent, Key};
use reconcilers::resource::{CSI_DRIVERS, CSI_NODES, NODES};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use types::csi::{MANAGED_ANNOTATION, NODE_ID_ANNOTATION};
use types::json::{ensure_map, items, text};
use types::names;
use types::write::Operation;

const DRIVERS_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 63;
const NODE_ID_BYTES_MAX: usize = 256;

impl Writer {
    /// A refused driver keeps what it has, and does not affect the others.
    pub(crate) async fn write_csi_drivers(
        &self,
        report: &CsiDrivers,
    ) -> Result<Vec<CsiDriverResult>, ReportError> {
        if report.drivers.len() > DRIVERS_MAX {
            let why = format!("a node may have at most {DRIVERS_MAX} CSI drivers");
            return Err(ReportError::Invalid(why));
        }
        let node_key = Key::new(NODES, "", self.node.as_str());
        self.change(&node_key, &|current| {
            let before = current?.to_value();
            let mut node = before.clone();
            describe_in_node(&mut node, report);
            (node != before).then(|| (Intent::Update, vec![Operation::Update(node)]))
        })
        .await?;
        let view = self.replica.view();
        let stored = view.get(&node_key).map(|node| node.to_value());
        let mut node = stored.ok_or_else(|| ReportError::Later("the Node is gone".to_owned()))?;
        let refusals = describe_in_node(&mut node, report);
        let key = Key::new(CSI_NODES, "", self.node.as_str());
        // A driver's id and topology keys cannot be changed, so its entry is first removed.
        for _ in 0..2 {
            self.change(&key, &|current| {
                let before = current.map_or(Value::Null, |object| object.to_value());
                let after = csi_node(&before, &node, report, &refusals)?;
                Some(match current {
                    None => (Intent::Create, vec![Operation::Create(after)]),
                    Some(_) => (Intent::Update, vec![Operation::Update(after)]),
                })
            })
            .await?;
        }
        let results = report.drivers.iter().map(|driver| {
            let object = view.get(&Key::new(CSI_DRIVERS, "", driver.name.as_str()));
            let object = object.map_or(Value::Null, |object| object.to_value());
            let period = object["spec"]["nodeAllocatableUpdatePeriodSeconds"].as_i64();
            CsiDriverResult {
                name: driver.name.clone(),
                error: refusals.get(&driver.name).cloned().unwrap_or_default(),
                update_period_seconds: period.unwrap_or(0),
            }
        });
        Ok(results.collect())
    }
}

/// Returns why drivers were refused, by name. Labels stay when their driver goes, as in Kubernetes.
fn describe_in_node(node: &mut Value, report: &CsiDrivers) -> BTreeMap<String, String> {
    let ids = text(&node["metadata"]["annotations"][NODE_ID_ANNOTATION]);
    let before: BTreeMap<String, String> = serde_json::from_str(ids).unwrap_or_default();
    let (mut ids, mut refusals) = (before.clone(), BTreeMap::new());
    ids.retain(|name, _| is_kept(report, name));
    for driver in &report.drivers {
        if let Some(why) = refusal(node, driver) {
            refusals.insert(driver.name.clone(), why);
            continue;
        }
        ids.insert(driver.name.clone(), driver.node_id.clone());
        node["metadata"]["annotations"][MANAGED_ANNOTATION] = json!("true");
        for (name, value) in BTreeMap::from_iter(&driver.topology) {
            node["metadata"]["labels"][name] = json!(value);
        }
    }
    if ids != before {
        let annotations = ensure_map(&mut node["metadata"]["annotations"]);
        if ids.is_empty() {
            annotations.shift_remove(NODE_ID_ANNOTATION);
        } else {
            annotations.insert(NODE_ID_ANNOTATION.to_owned(), json!(ids).to_string().into());
        }
    }
    refusals
}

fn is_kept(report: &CsiDrivers, name: &str) -> bool {
    !report.is_complete || report.drivers.iter().any(|driver| driver.name == name)
}

fn refusal(node: &Value, driver: &CsiDriver) -> Option<String> {
    let name = &driver.name;
    if name.len() > NAME_BYTES_MAX || !names::subdomain(&name.to_lowercase()).is_empty() {
        return Some(format!("{name:?} is not a valid name for a CSI driver"));
    }
    if driver.node_id.is_empty() || driver.node_id.len() > NODE_ID_BYTES_MAX {
        return Some(format!(
            "the driver's node id must have 1 to {NODE_ID_BYTES_MAX} characters"
        ));
    }
    let mut topology = BTreeMap::from_iter(&driver.topology).into_iter();
    topology.find_map(|(name, value)| match node["metadata"]["labels"][name].as_str() {
        Some(present) if present == value => None,
        Some(present) => Some(format!(
            "detected topology value collision: driver reported {name:?}:{value:?} but existing label is {name:?}:{present:?}"
        )),
        None => labels::refusal(name, &json!(value), false)
            .map(|why| format!("the topology label {name:?} was refused: {why}")),
    })
}

/// The next version of the CSINode `before`, which is null if there is none. None if nothing is to be written.
fn csi_node(
    before: &Value,
    node: &Value,
    report: &CsiDrivers,
    refusals: &BTreeMap<String, String>,
) -> Option<Value> {
    let mut list = items(&before["spec"]["drivers"]).to_vec();
    list.retain(|entry| is_kept(report, text(&entry["name"])));
    for driver in &report.drivers {
        if refusals.contains_key(&driver.name) {
            continue;
        }
        let mut keys = Vec::from_iter(driver.topology.keys());
        keys.sort();
        let mut entry =
            json!({"name": driver.name, "nodeID": driver.node_id, "topologyKeys": keys});
        if driver.max_volumes > 0 {
            entry["allocatable"] = json!({"count": driver.max_volumes.min(i32::MAX.into())});
        }
        let is_same = |held: &Value| {
            held["nodeID"] == entry["nodeID"]
                && items(&held["topologyKeys"]) == items(&entry["topologyKeys"])
        };
        match list.iter().position(|held| held["name"] == entry["name"]) {
            None => list.push(entry),
            Some(at) if !is_same(&list[at]) => drop(list.remove(at)),
            Some(at) if list[at]["allocatable"] != entry["allocatable"] => list[at] = entry,
            Some(_) => {}
        }
    }
    let (name, uid) = (&node["metadata"]["name"], &node["metadata"]["uid"]);
    let is_owned = before["metadata"]["ownerReferences"][0]["uid"] == *uid;
    if list == items(&before["spec"]["drivers"]) && (is_owned || list.is_empty()) {
        return None;
    }
    let mut after = match before {
        Value::Null => {
            json!({"kind": "CSINode", "apiVersion": "storage.k8s.io/v1", "metadata": {"name": name}})
        }
        stored => stored.clone(),
    };
    after["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "Node", "name": name, "uid": uid}]);
    after["spec"]["drivers"] = list.into();
    Some(after)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn driver(name: &str, node_id: &str, (key, value): (&str, &str)) -> CsiDriver {
        CsiDriver {
            name: name.to_owned(),
            node_id: node_id.to_owned(),
            max_volumes: 3,
            topology: [(key.to_owned(), value.to_owned())].into(),
        }
    }

    /// Returns the refusals.
    fn write(
        (node, stored): &mut (Value, Value),
        drivers: &[CsiDriver],
        is_complete: bool,
    ) -> Vec<String> {
        let report = CsiDrivers {
            drivers: drivers.to_vec(),
            is_complete,
        };
        let refusals = describe_in_node(node, &report);
        for _ in 0..2 {
            if let Some(after) = csi_node(stored, node, &report, &refusals) {
                *stored = after;
            }
        }
        assert_eq!(csi_node(stored, node, &report, &refusals), None);
        refusals.into_values().collect()
    }

    #[test]
    fn drivers_come_change_and_go() {
        let node = json!({"metadata": {"name": "n1", "uid": "u"}});
        let objects = &mut (node.clone(), Value::Null);
        write(objects, &[], true);
        assert_eq!(*objects, (node, Value::Null));

        let ids = |objects: &(Value, Value)| {
            objects.0["metadata"]["annotations"][NODE_ID_ANNOTATION].clone()
        };
        write(objects, &[driver("a.io", "1", ("a.io/zone", "x"))], false);
        write(objects, &[driver("b.io", "2", ("b.io/zone", "y"))], false);
        assert_eq!(ids(objects), r#"{"a.io":"1","b.io":"2"}"#);
        assert_eq!(objects.1["metadata"]["ownerReferences"][0]["uid"], "u");

        write(objects, &[driver("b.io", "3", ("b.io/zone", "y"))], true);
        let entry = json!({"name": "b.io", "nodeID": "3", "topologyKeys": ["b.io/zone"], "allocatable": {"count": 3}});
        assert_eq!(objects.1["spec"]["drivers"], json!([entry]));
        assert_eq!(ids(objects), r#"{"b.io":"3"}"#);

        write(objects, &[], true);
        assert_eq!(objects.1["spec"]["drivers"], json!([]));
        assert_eq!(ids(objects), Value::Null);
        let labels = json!({"a.io/zone": "x", "b.io/zone": "y"});
        assert_eq!(objects.0["metadata"]["labels"], labels);
    }

    #[test]
    fn a_refused_driver_writes_nothing() {
        let node = json!({"metadata": {"name": "n1", "uid": "u", "labels": {"zone": "x"}}});
        for (driver, why) in [
            (driver("a.io", "1", ("zone", "y")), "value collision"),
            (driver("a.io", "1", ("kubernetes.io/role", "y")), "refused"),
            (driver("a.io", "", ("zone", "x")), "node id"),
            (driver("a/b", "1", ("zone", "x")), "valid name"),
        ] {
            let objects = &mut (node.clone(), Value::Null);
            let refusals = write(objects, &[driver], true);
            assert!(refusals[0].contains(why), "{refusals:?}");
            assert_eq!(*objects, (node.clone(), Value::Null));
        }
    }
}

//! ResourceQuota admission: refusals, charges, and their exactness under concurrent proposals.

use super::*;
use kinds::testing::{patched, yaml};
use types::quota::QUOTAS;

impl Cluster {
    fn with_quota(origin: Origin, spec: &str) -> Self {
        let mut cluster = Self::new(origin);
        let fields = format!("{{spec: {spec}}}");
        cluster.create(QUOTAS, "q", &fields).unwrap();
        cluster
    }

    fn used(&self) -> Value {
        self.get(QUOTAS, "q")["status"]["used"].clone()
    }

    fn accepts(&mut self, prepared: Prepared) -> bool {
        self.apply(prepared.expectations, Command::Objects(prepared.changes))
    }

    /// Admits one proposal for each pod over one overlay, as a round does. The refused ones are left out.
    fn round(&self, names: &[&str]) -> Vec<Prepared> {
        let mut overlay = self.overlay();
        let admitted = names.iter().filter_map(|name| {
            let prepared = self.prepare(overlay.clone(), create_pod(name)).ok()?;
            overlay = prepared.overlay.clone();
            Some(prepared)
        });
        admitted.collect()
    }

    fn receipts(&self) -> usize {
        self.state.view().count("~quota-receipts")
    }
}

fn sized(amounts: &str) -> String {
    format!(
        "{{spec: {{containers: [{{name: main, image: app, resources: {{limits: {amounts}}}}}]}}}}"
    )
}

#[test]
fn pods_are_charged_or_refused() {
    let hard = "{hard: {requests.cpu: '1', limits.memory: 1Gi, pods: '5'}}";
    let mut cluster = Cluster::with_quota(Origin::Client, hard);
    cluster
        .create("pods", "a", &sized("{cpu: 600m, memory: 512Mi}"))
        .unwrap();
    for (amounts, why) in [
        (
            "{}",
            "failed quota: q: must specify limits.memory for: main; requests.cpu for: main",
        ),
        (
            "{cpu: 500m, memory: 1Mi}",
            "exceeded quota: q, requested: requests.cpu=500m, used: requests.cpu=600m, limited: requests.cpu=1",
        ),
        (
            "{cpu: '1', memory: 1Gi}",
            "exceeded quota: q, requested: limits.memory=1Gi,requests.cpu=1, used: limits.memory=512Mi,requests.cpu=600m, \
             limited: limits.memory=1Gi,requests.cpu=1",
        ),
    ] {
        let refusal = cluster.create("pods", "b", &sized(amounts)).unwrap_err();
        assert_eq!(refusal, format!("pods \"b\" is forbidden: {why}"));
    }
    let pod_level = "{spec: {resources: {limits: {cpu: 100m, memory: 256Mi}}, containers: [{name: main, image: app}]}}";
    cluster.create("pods", "b", pod_level).unwrap();
    assert_eq!(
        cluster.used(),
        yaml("{limits.memory: 768Mi, pods: '2', requests.cpu: 700m}")
    );

    let resize = |cluster: &Cluster, cpu: &str| {
        let mut pod = cluster.get("pods", "a");
        for list in ["requests", "limits"] {
            pod["spec"]["containers"][0]["resources"][list]["cpu"] = json!(cpu);
        }
        let part = Some(kinds::kind::Subresource::Resize);
        vec![Write {
            part,
            ..write("pods", "a", Update(pod))
        }]
    };
    assert_eq!(
        cluster.commit(resize(&cluster, "901m")),
        Err(Stage::Admission)
    );
    cluster.commit(resize(&cluster, "900m")).unwrap();
    assert_eq!(cluster.used()["requests.cpu"], "1");
}

#[test]
fn an_update_is_charged_for_what_it_adds() {
    let mut cluster = Cluster::with_quota(
        Origin::Client,
        "{hard: {services: '1', services.nodeports: '1'}}",
    );
    cluster.commit(create_service("s", "10.96.0.7")).unwrap();
    let mut update = |resource: &str, name: &str, patch: &str| {
        let object = patched(&cluster.get(resource, name), patch);
        cluster
            .submit(resource, name, Update(object))
            .map(|_| cluster.used())
    };
    let two = "{spec: {type: NodePort, ports: [{name: a, port: 1}, {name: b, port: 2}]}}";
    assert!(
        update("services", "s", two)
            .unwrap_err()
            .contains("requested: services.nodeports=2")
    );
    let used = yaml("{services: '1', services.nodeports: '1'}");
    assert_eq!(
        update("services", "s", "{spec: {type: NodePort}}"),
        Ok(used)
    );

    let mut cluster =
        Cluster::with_quota(Origin::Client, "{hard: {pods: '0'}, scopes: [Terminating]}");
    cluster.commit(create_pod("p")).unwrap();
    let pod = patched(
        &cluster.get("pods", "p"),
        "{spec: {activeDeadlineSeconds: 5}}",
    );
    assert!(
        cluster
            .submit("pods", "p", Update(pod))
            .unwrap_err()
            .contains("exceeded quota")
    );
}

#[test]
fn a_quota_holds_before_its_first_status_and_against_a_lagging_server() {
    let mut cluster = Cluster::new(Origin::Client);
    cluster.commit(create_pod("old")).unwrap();
    let lagging = cluster.round(&["late"]).remove(0);
    cluster
        .create(QUOTAS, "q", "{spec: {hard: {pods: '2'}}}")
        .unwrap();
    assert!(!cluster.accepts(lagging));
    let [first, second] = ["a", "b"].map(|name| cluster.round(&[name]).remove(0));
    assert!(cluster.accepts(first) && !cluster.accepts(second));
    assert_eq!(cluster.used(), yaml("{pods: '2'}"));
    assert_eq!(cluster.commit(create_pod("b")), Err(Stage::Admission));
    let restored = patched(
        &cluster.get("pods", "a"),
        "{metadata: {name: b, uid: null, resourceVersion: null}}",
    );
    cluster.env.origin = Origin::Restore;
    assert_eq!(
        cluster
            .commit(vec![write("pods", "b", Create(restored))])
            .unwrap(),
        ["put pods/default/b"]
    );
}

#[test]
fn custom_resources_are_limited() {
    let mut cluster =
        Cluster::with_quota(Origin::Client, "{hard: {count/widgets.example.com: '1'}}");
    let definition = yaml(
        "{metadata: {name: widgets.example.com}, \
         spec: {group: example.com, scope: Namespaced, names: {plural: widgets, kind: Widget}, \
           versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]}, \
         status: {acceptedNames: {plural: widgets, kind: Widget}, conditions: [{type: Established, status: 'True'}]}}",
    );
    let definition_key = Key::new(types::definition::DEFINITIONS, "", "widgets.example.com");
    cluster.store(definition_key.clone(), &definition);
    let stored = cluster.state.view().get(&definition_key).unwrap().clone();
    let definitions = kinds::catalog::Definitions::fold(&[stored], &[]);
    let kind = definitions.established().next().unwrap();
    let [first, second] = ["a", "b"].map(|name| {
        let widget = patched(&named(name), "{apiVersion: example.com/v1, kind: Widget}");
        vec![Write::new(
            kind,
            key("example.com/widgets", name),
            Create(widget),
        )]
    });
    cluster.commit(first).unwrap();
    assert_eq!(cluster.commit(second), Err(Stage::Admission));
    assert_eq!(cluster.used(), yaml("{count/widgets.example.com: '1'}"));
}

#[test]
fn one_proposal_writes_a_quota_once() {
    let mut cluster = Cluster::with_quota(Origin::Client, "{hard: {pods: '2'}}");
    let pods = |names: &[&str]| Vec::from_iter(names.iter().flat_map(|name| create_pod(name)));
    assert_eq!(
        cluster.commit(pods(&["a", "b", "c"])),
        Err(Stage::Admission)
    );
    assert_eq!(
        cluster.commit(pods(&["a", "b"])).unwrap(),
        [
            "put pods/default/a",
            "put resourcequotas/default/q",
            "put pods/default/b"
        ]
    );
    assert_eq!(cluster.used(), yaml("{pods: '2'}"));
}

#[test]
fn the_proposals_of_a_round_charge_one_after_another() {
    let mut cluster = Cluster::with_quota(Origin::Controller, "{hard: {pods: '3'}}");
    let round = cluster.round(&["a", "b", "c", "d"]);
    let accepted = Vec::from_iter(round.into_iter().map(|one| cluster.accepts(one)));
    assert_eq!(
        (accepted, cluster.used()),
        (vec![true; 3], yaml("{pods: '3'}"))
    );
    assert_eq!(cluster.receipts(), 1);
    cluster.delete(QUOTAS, "q").unwrap();
    assert_eq!(cluster.receipts(), 0);
}

#[test]
fn a_write_between_the_proposals_of_a_round_is_never_lost() {
    let lower = |cluster: &Cluster| {
        let quota = patched(&cluster.get(QUOTAS, "q"), "{spec: {hard: {pods: '2'}}}");
        vec![write(QUOTAS, "q", Update(quota))]
    };
    type Intruder = fn(&Cluster) -> Vec<Write>;
    let intruders: [Intruder; 2] = [|_| create_pod("client"), lower];
    for intruder in intruders {
        for position in 0..3 {
            let mut cluster = Cluster::with_quota(Origin::Controller, "{hard: {pods: '3'}}");
            let round = cluster.round(&["a", "b", "c"]);
            cluster.env.origin = Origin::Client;
            for (at, proposal) in round.into_iter().enumerate() {
                if at == position {
                    cluster.commit(intruder(&cluster)).unwrap();
                }
                assert_eq!(cluster.accepts(proposal), at < position, "{at} {position}");
            }
            let pods = cluster.state.view().count("pods").to_string();
            assert_eq!(cluster.used()["pods"].as_str().unwrap_or("0"), pods);
        }
    }
}

#[test]
fn concurrent_writers_make_one_default_priority_class() {
    let mut cluster = Cluster::new(Origin::Client);
    let resource = kinds::resources::scheduling::priorityclass::RESOURCE;
    let [first, second] = ["a", "b"].map(|name| {
        let class = json!({"metadata": {"name": name}, "value": 1, "globalDefault": true});
        let key = Key::new(resource, "", name);
        let writes = vec![Write {
            key,
            ..write(resource, name, Create(class))
        }];
        cluster.prepare(cluster.overlay(), writes).unwrap()
    });
    assert!(cluster.accepts(first) && !cluster.accepts(second));
}

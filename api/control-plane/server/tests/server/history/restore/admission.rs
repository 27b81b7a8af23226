//! For each kind and each sort of step: what the plain API refuses to a team, its undo refuses too, and what it allows, the undo does.

use super::checks::as_team;
use super::*;
use crate::harness::MAPS;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1/namespaces/default";
const ADMISSION: &str = "/apis/admissionregistration.k8s.io/v1";

/// What the undo has to do.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Create,
    Update,
    Delete,
    Cancel,
    CancelAndUpdate,
}

/// The team may do everything in `default`, except to grant rights that it lacks.
async fn server_with_namespace_admin() -> Server {
    let server = server().await;
    furnished(&server, "default").await;
    let verbs = [
        "get", "list", "watch", "create", "update", "patch", "delete",
    ];
    let rule = json!({"apiGroups": ["*"], "verbs": verbs, "resources": ["*"]});
    let role = json!({"metadata": {"name": "team"}, "rules": [rule]});
    put(&server, &format!("{RBAC}/roles"), role).await;
    let binding = json!({"metadata": {"name": "team"}, "roleRef": {"kind": "Role", "name": "team"}, "subjects": [{"kind": "User", "name": "team"}]});
    put(&server, &format!("{RBAC}/rolebindings"), binding).await;
    server
}

/// Denies the team the operation that an object's label `deny` names.
async fn install_policy(server: &Server) {
    let rule =
        json!({"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]});
    let expression = "request.userInfo.username != 'team' || (object == null ? oldObject : object).metadata.labels.deny != request.operation";
    let policy = json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
    let binding = json!({"policyName": "deny", "validationActions": ["Deny"]});
    for (plural, spec) in [("policies", policy), ("policybindings", binding)] {
        let object = json!({"metadata": {"name": "deny"}, "spec": spec});
        put(
            server,
            &format!("{ADMISSION}/validatingadmission{plural}"),
            object,
        )
        .await;
    }
}

fn binding_to(role: &str) -> Value {
    json!({"roleRef": {"kind": "ClusterRole", "name": role}, "subjects": [{"kind": "User", "name": "friend"}]})
}

/// An administrator makes the change that calls for `step`, and the team undoes it. An error has the reasons why the object stays.
async fn undo(
    server: &Server,
    list: &str,
    object: &Value,
    step: Step,
    denied: &str,
) -> Result<(), String> {
    let name = format!("{step:?}-{denied}").to_lowercase();
    let path = format!("{list}/{name}");
    let mut metadata = json!({"name": name, "labels": {"deny": denied, "value": "old"}});
    if matches!(step, Step::Cancel | Step::CancelAndUpdate) {
        metadata["finalizers"] = json!(["example.com/hold"]);
    }
    let object = with(object, "metadata", metadata);
    let mut since = newest(server).await + 1;
    write_as(server, "ann", &format!("POST {list}"), object).await;
    if step != Step::Delete {
        since = newest(server).await + 1;
    }
    if matches!(step, Step::Update | Step::CancelAndUpdate) {
        let change = json!({"metadata": {"labels": {"value": "new"}}});
        write_as(server, "ann", &format!("PATCH {path}"), change).await;
    }
    if !matches!(step, Step::Update | Step::Delete) {
        let options = json!({"propagationPolicy": "Background"});
        write_as(server, "ann", &format!("DELETE {path}"), options).await;
    }
    if step == Step::Create {
        gone(server, &path).await;
    }
    let request =
        json!({"namespace": "default", "undo": {"user": "ann", "since": since.to_string()}});
    let done = as_team(server, request, 200).await;
    let metadata = field(server, &path, "/metadata").await;
    let is_alive = metadata.is_object() && metadata["deletionTimestamp"].is_null();
    let is_undone = match step {
        Step::Delete => !is_alive,
        Step::Update => metadata["labels"]["value"] == "old",
        Step::Create | Step::Cancel | Step::CancelAndUpdate => is_alive,
    };
    is_undone.then_some(()).ok_or(done["left"].to_string())
}

#[tokio::test(start_paused = true)]
async fn a_policy_decides_each_sort_of_step_for_each_kind() {
    let server = server_with_namespace_admin().await;
    define_runs(&server).await;
    install_policy(&server).await;
    let template =
        json!({"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}});
    let kinds = [
        (MAPS, map("", "text")),
        (SECRETS, json!({"stringData": {"k": "v"}})),
        (CLAIMS, claim("")),
        (RUNS, a_run("")),
        (DEPLOYMENTS, deployment("web", 0)),
        ("/api/v1/namespaces/default/services", service("")),
        (
            "/apis/batch/v1/namespaces/default/jobs",
            json!({"spec": {"suspend": true, "template": template}}),
        ),
        (&format!("{RBAC}/rolebindings"), binding_to("view")),
    ];
    for (list, object) in kinds {
        for (step, operations) in [
            (Step::Create, &["CREATE"][..]),
            (Step::Update, &["UPDATE"]),
            (Step::Delete, &["DELETE"]),
            (Step::Cancel, &["CREATE"]),
            (Step::CancelAndUpdate, &["CREATE", "UPDATE"]),
        ] {
            let allowed = undo(&server, list, &object, step, "nothing").await;
            assert_eq!(allowed, Ok(()), "{list} {step:?}");
            for denied in operations {
                let result = undo(&server, list, &object, step, denied).await;
                let is_denied = result
                    .as_ref()
                    .is_err_and(|why| why.contains("ValidatingAdmissionPolicy"));
                assert!(is_denied, "{list} {step:?} {denied}: {result:?}");
            }
        }
    }
}

/// Takes a verb from the team. Without one, it has them all again.
async fn withhold(server: &Server, verb: &str) {
    let mut verbs = vec![
        "get", "list", "watch", "create", "update", "patch", "delete",
    ];
    verbs.retain(|it| *it != verb);
    let own = json!({"apiGroups": ["reckon.dev"], "verbs": ["*"], "resources": ["*"]});
    let rules = json!([{"apiGroups": ["*"], "verbs": verbs, "resources": ["*"]}, own]);
    patch(
        server,
        &format!("{RBAC}/roles/team"),
        json!({"rules": rules}),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn each_sort_of_step_needs_its_verbs() {
    let server = server_with_namespace_admin().await;
    for (step, verb) in [
        (Step::Create, "create"),
        (Step::Update, "update"),
        (Step::Delete, "delete"),
        (Step::Cancel, "create"),
        (Step::Cancel, "update"),
    ] {
        withhold(&server, verb).await;
        let result = undo(&server, MAPS, &map("", "text"), step, verb).await;
        let is_forbidden = result
            .as_ref()
            .is_err_and(|why| why.contains(&format!("cannot {verb}")));
        assert!(is_forbidden, "{step:?} {verb}: {result:?}");
    }
}

/// A StatefulSet's pod starts with a wrong value. If it is ready, `restart` updates the set; if not, it deletes the pod.
#[tokio::test(start_paused = true)]
async fn pods_are_replaced_and_restarted_with_the_callers_rights() {
    let server = server_with_namespace_admin().await;
    install_policy(&server).await;
    // Whether the pod is ready, the withheld verb, the denied operation, the purpose of the step or a part of its refusal.
    for (number, (ready, verb, denied, expected)) in [
        ("True", "", "nothing", Ok("restart")),
        ("True", "", "UPDATE", Err("ValidatingAdmissionPolicy")),
        ("True", "update", "nothing", Err("cannot update")),
        ("False", "", "nothing", Ok("replace")),
        ("False", "", "DELETE", Err("ValidatingAdmissionPolicy")),
        ("False", "delete", "nothing", Err("cannot delete")),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("db{number}");
        let labels = json!({"app": name, "deny": denied});
        let container =
            json!({"name": "c", "image": "i", "envFrom": [{"configMapRef": {"name": name}}]});
        let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
        let set = json!({"metadata": {"name": name, "labels": labels}, "spec": {"selector": {"matchLabels": labels}, "template": template}});
        put(&server, MAPS, map(&name, "right")).await;
        put(
            &server,
            "/apis/apps/v1/namespaces/default/statefulsets",
            set,
        )
        .await;
        let pod = format!("{PODS}/{name}-0");
        there(&server, &pod).await;
        let change = |text: &str| json!({"data": {"text": text}});
        let mistake = write_as(
            &server,
            "ann",
            &format!("PATCH {MAPS}/{name}"),
            change("wrong"),
        )
        .await;
        let running = json!({"name": "c", "image": "i", "state": {"running": {"startedAt": "2027-01-01T00:00:00Z"}}});
        let status = json!({"phase": "Running", "conditions": [{"type": "Ready", "status": ready}], "containerStatuses": [running]});
        patch(&server, &format!("{pod}/status"), json!({"status": status})).await;
        patch(&server, &format!("{MAPS}/{name}"), change("right")).await;
        withhold(&server, verb).await;
        let revision: u64 = mistake["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap();
        let request =
            json!({"namespace": "default", "undo": {"revision": revision}, "restart": true});
        let done = as_team(&server, request, 200).await;
        match expected {
            Ok(purpose) => assert!(
                done["items"][0]["purpose"] == purpose && done["stalePods"].is_null(),
                "{done}"
            ),
            Err(why) => assert!(
                done["items"] == json!([]) && done["stalePods"].to_string().contains(why),
                "{done}"
            ),
        }
    }
}

/// Binds the claim `name` to a new volume.
async fn bind_claim(server: &Server, name: &str, volume: &str, denied: &str) {
    let csi = json!({"driver": "disk.example.com", "volumeHandle": volume});
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "csi": csi});
    let object = json!({"metadata": {"name": volume, "labels": {"deny": "nothing"}}, "spec": spec});
    put(server, "/api/v1/persistentvolumes", object).await;
    let mut claim = claim(name);
    claim["metadata"]["labels"] = json!({"deny": denied});
    claim["spec"]["volumeName"] = json!(volume);
    put(server, CLAIMS, claim).await;
    let is_bound = |it: &Value| it["metadata"]["name"] == name && it["status"]["phase"] == "Bound";
    listed(server, CLAIMS, |claims| claims.iter().any(is_bound)).await;
}

/// It takes several passes, and the right to write the volume is needed only after the claim has gone.
#[tokio::test(start_paused = true)]
async fn a_claim_is_replaced_whole_or_not_at_all() {
    let server = server_with_namespace_admin().await;
    install_policy(&server).await;
    let rule = json!({"apiGroups": [""], "verbs": ["*"], "resources": ["persistentvolumes"]});
    let rbac = "/apis/rbac.authorization.k8s.io/v1";
    let role = json!({"metadata": {"name": "volumes"}, "rules": [rule]});
    put(&server, &format!("{rbac}/clusterroles"), role).await;
    let binding = with(
        &binding_to("volumes"),
        "metadata",
        json!({"name": "volumes"}),
    );
    put(&server, &format!("{rbac}/clusterrolebindings"), binding).await;
    // Who may write volumes, the withheld verb, the denied operation, and a part of the refusal.
    for (number, (writer, verb, denied, refusal)) in [
        ("team", "", "nothing", None),
        ("friend", "", "nothing", Some("persistentvolumes")),
        ("team", "delete", "nothing", Some("cannot delete")),
        ("team", "create", "nothing", Some("cannot create")),
        ("team", "", "DELETE", Some("ValidatingAdmissionPolicy")),
        ("team", "", "CREATE", Some("ValidatingAdmissionPolicy")),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("data{number}");
        let path = format!("{CLAIMS}/{name}");
        let first = format!("first{number}");
        let second = format!("second{number}");
        bind_claim(&server, &name, &first, denied).await;
        let mut request = moment(&server).await;
        delete(&server, &path).await;
        gone(&server, &path).await;
        bind_claim(&server, &name, &second, denied).await;
        let subjects = json!({"subjects": [{"kind": "User", "name": writer}]});
        patch(
            &server,
            &format!("{rbac}/clusterrolebindings/volumes"),
            subjects,
        )
        .await;
        withhold(&server, verb).await;

        request["include"] = json!([{"resource": "persistentvolumeclaims", "name": name}]);
        request["replaceClaims"] = json!([name]);
        let restore = "/reckon/v1/restore?namespace=default";
        let (_, answer) = server
            .post_as(Some(("team", "team")), restore, request)
            .await;
        let claim = field(&server, &path, "").await;
        let expected = refusal.map_or(&first, |_| &second);
        assert_eq!(
            claim["spec"]["volumeName"], **expected,
            "{number}: {answer}"
        );
        assert!(
            claim["metadata"]["deletionTimestamp"].is_null(),
            "{number}: {answer}"
        );
        assert!(
            answer
                .to_string()
                .contains(refusal.unwrap_or(r#""exitCode":0"#)),
            "{number}: {answer}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_step_grants_rights_that_the_team_lacks() {
    let server = server_with_namespace_admin().await;
    let role = json!({"rules": [{"apiGroups": ["*"], "verbs": ["*"], "resources": ["*"]}]});
    for (plural, object) in [
        ("roles", role),
        ("rolebindings", binding_to("cluster-admin")),
    ] {
        for step in [
            Step::Create,
            Step::Update,
            Step::Cancel,
            Step::CancelAndUpdate,
        ] {
            let result = undo(
                &server,
                &format!("{RBAC}/{plural}"),
                &object,
                step,
                "nothing",
            )
            .await;
            let is_denied = result
                .as_ref()
                .is_err_and(|why| why.contains("attempting to grant"));
            assert!(is_denied, "{plural} {step:?}: {result:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_deletion_fits_the_quota_that_its_object_fills() {
    let server = server_with_namespace_admin().await;
    let quotas = "/api/v1/namespaces/default/resourcequotas";
    let quota =
        json!({"metadata": {"name": "q"}, "spec": {"hard": {"persistentvolumeclaims": "1"}}});
    put(&server, quotas, quota).await;
    listed(&server, quotas, |all| all[0]["status"]["used"].is_object()).await;
    let result = undo(&server, CLAIMS, &claim(""), Step::Cancel, "nothing").await;
    assert_eq!(result, Ok(()));
}

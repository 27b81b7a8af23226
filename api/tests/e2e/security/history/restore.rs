//! A restore by a user of one namespace makes only the writes that the user's own requests could.

use super::{Teams, assert_no_leak};
use crate::harness::wait;

pub fn check(teams: &Teams) {
    teams.kubectl("create role all -n shop --verb=* --resource=resourcequotas");
    teams.kubectl("create quota locked -n shop --hard=count/cronjobs.batch=9");
    teams.kubectl("create serviceaccount robot -n shop");
    teams.kubectl("create service clusterip web -n shop --tcp=80");
    teams.kubectl("create secret generic key -n shop --from-literal=key=hush-3");
    let before = teams.revision();
    teams.kubectl("delete -n shop role/all quota/locked sa/robot service/web secret/key");
    teams.kubectl("create quota full -n shop --hard=services=0");
    wait::until("the quota is counted", 20, || {
        let quota = teams.kubectl("get quota full -n shop -o jsonpath={.status.used}");
        (quota.contains("services")).then_some(()).ok_or(quota)
    });
    let said = teams.refused(
        "ann",
        &format!("restore -n shop --at {before}"),
        "Partly restored",
    );
    for (object, outcome) in [
        ("serviceaccounts/shop/robot", "recreated"),
        ("roles/shop/all", "not currently held"),
        ("resourcequotas/shop/locked", "cannot create"),
        ("resourcequotas/shop/full", "cannot delete"),
        ("services/shop/web", "exceeded quota"),
        ("secrets/shop/key", "history/secrets"),
    ] {
        let mut lines = said.lines();
        let is_said = lines.any(|line| line.contains(object) && line.contains(outcome));
        assert!(is_said, "{object} {outcome}: {said}");
    }
    assert_no_leak("restore", &said);
    let found = teams.kubectl("get -n shop role/all quota/locked sa/robot service/web secret/key --ignore-not-found -o name");
    assert_eq!(found, "serviceaccount/robot\n");
    // The id of another's restore resumes nothing, and shows nothing.
    teams.kubectl("delete configmap zebra -n rival");
    let done = teams.reckon("admin", &format!("restore -n rival --at {before} -o json"));
    let done: serde_json::Value = serde_json::from_str(&done).unwrap();
    let resume =
        serde_json::json!({"at": before.to_string(), "namespace": "shop", "id": done["id"]});
    let (post, path) = (http::Method::POST, "/reckon/v1/restore?namespace=shop");
    let answer = teams.api("ann").send(
        post,
        path,
        "application/json",
        resume.to_string().into(),
        30,
    );
    assert_eq!(answer.unwrap().code, 400);
}

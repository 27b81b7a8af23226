//! An auditor's checkpoint verifies against the cluster and against a backup, and a forged one does not.

use std::fs;

use serde_json::{Value, json};

use super::Teams;

pub fn check(teams: &Teams) {
    let signed = teams.reckon("auditor", "checkpoint");
    let path = teams.path("checkpoint.json");
    fs::write(&path, &signed).unwrap();
    let mut checkpoint: Value = serde_json::from_str(&signed).unwrap();
    teams.kubectl("create configmap later");
    let verify = format!("verify --checkpoint {}", path.display());
    let proven = format!("revisions 1 to {} are unchanged", checkpoint["revision"]);
    let live = teams.reckon("auditor", &verify);
    assert_eq!(live.matches(&proven).count(), 3, "{live}");
    let later = teams.reckon("auditor", &format!("{verify} --incremental"));
    let scope = format!(
        "only the events after the checkpoint at revision {}:",
        checkpoint["revision"]
    );
    assert_eq!(later.matches(&scope).count(), 3, "{later}");

    let url = format!("file://{}", teams.path("backup").display());
    teams.reckon("admin", &format!("backup create --to {url}"));
    let ca = teams.cluster.path("pki/ca.crt");
    let of_backup = format!("{verify} --backup {url} --ca {}", ca.display());
    let backup = teams.reckon("admin", &of_backup);
    assert!(backup.contains(&proven), "{backup}");

    checkpoint["digest"] = json!("0".repeat(64));
    fs::write(&path, checkpoint.to_string()).unwrap();
    teams.refused("auditor", &verify, "signature");
    // A checkpoint that the backup does not reach.
    teams.kubectl("delete configmap later");
    fs::write(&path, teams.reckon("auditor", "checkpoint")).unwrap();
    teams.refused("admin", &of_backup, "revision");
}

//! Each tier is a Helm release. One operation on the victim's breaks the application, among harmless upgrades and other users' edits.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;

use super::clients::Release;
use super::manifests::{self, add_checksum, bump_image, edit, faults_of, inject};
use super::on_call::{self, Outcome};
use crate::scenarios::generated_faults::application::{in_container, in_pod};
use crate::scenarios::generated_faults::faults::Fault;
use crate::scenarios::generated_faults::{Stage, harmless};

const SETTINGS: [&str; 3] = ["a wrong setting", "a feature flag", "a wrong password"];

#[derive(Clone, Copy, Debug)]
enum Plot {
    Uninstall,
    /// Only the setting and its checksum change.
    Setting,
    /// A Secret or its key gets another name beside a bad pod template, so that neither half can be undone alone.
    Rename,
    /// To a version that had a fault.
    Rollback,
    /// A new image and a new setting, with any fault of the tier.
    Upgrade,
}

const PLOTS: [Plot; 10] = [
    Plot::Uninstall,
    Plot::Setting,
    Plot::Setting,
    Plot::Rename,
    Plot::Rollback,
    Plot::Upgrade,
    Plot::Upgrade,
    Plot::Upgrade,
    Plot::Upgrade,
    Plot::Upgrade,
];

/// Returns the sort of the case too.
pub async fn run(seed: u64) -> (String, Outcome) {
    let (mut stage, charts) = manifests::stage_without_tiers(seed).await;
    let (tiers, victim) = (stage.application.tiers.clone(), stage.application.victim());
    let mut releases = Vec::new();
    for (tier, mut chart) in tiers.iter().zip(charts) {
        add_checksum(&mut chart);
        releases.push(Release::install(&stage, tier, chart).await);
    }
    stage.settle().await;

    for _ in 0..3 {
        let index = stage.rng.below(releases.len() as u64) as usize;
        harmless_upgrade(&stage, &mut releases[index]).await;
        harmless_edit(&mut stage, true).await;
    }

    let plot = PLOTS[seed as usize % PLOTS.len()];
    let mut release = releases.remove(tiers.iter().position(|it| *it == victim).unwrap());
    let (sort, good_version) = break_release(&stage, &mut release, plot).await;
    // Another user's apply would create again what the operation has deleted.
    let own = |it: &&Value| it["metadata"]["name"] == victim;
    let kept = release.manifests();
    let is_gone = |it: &&Value| {
        matches!(plot, Plot::Uninstall) || !kept.iter().any(|kept| manifests::is_same(kept, it))
    };
    let objects = stage.application.objects.iter();
    stage.application.spared = objects.filter(own).filter(is_gone).cloned().collect();

    for _ in 0..2 {
        harmless_edit(&mut stage, false).await;
    }
    if stage.rng.below(3) == 0 {
        let index = stage.rng.below(releases.len() as u64) as usize;
        harmless_upgrade(&stage, &mut releases[index]).await;
    }

    let mut outcome = on_call::respond(&stage).await;
    let deployed = release.deployed(&stage).await;
    if outcome.is_repaired && deployed != Some(good_version) {
        let commands = &outcome.commands;
        let error =
            format!("after {commands:?}, Helm has version {deployed:?}, not {good_version}");
        outcome.errors.push(error);
    }
    (format!("{plot:?}, {sort}"), outcome)
}

/// Returns the sort of the fault, and the last version that worked.
async fn break_release(stage: &Stage, release: &mut Release, plot: Plot) -> (&'static str, usize) {
    let mut faults = faults_of(stage.application.victim());
    faults.retain(|it| match plot {
        Plot::Setting => SETTINGS.contains(&it.sort),
        Plot::Rename => it.is_in_the_template(),
        Plot::Uninstall | Plot::Rollback | Plot::Upgrade => true,
    });
    let fault = stage.rng.pick(&faults).unwrap();
    let good = release.manifests();
    let bad = bad_chart(stage, release, plot, fault);

    let bad_version = release.version() + 1;
    if matches!(plot, Plot::Rollback) {
        release.upgrade(stage, bad.clone()).await;
        stage.settle().await;
        release.upgrade(stage, good).await;
    }
    assert!(
        on_call::recovers(stage).await,
        "the application never worked"
    );
    sleep(Duration::from_secs(60)).await;

    let good_version = release.version();
    match plot {
        Plot::Uninstall => {
            release.uninstall(stage).await;
            return ("all objects", good_version);
        }
        Plot::Rollback => release.roll_back(stage, bad_version).await,
        Plot::Setting | Plot::Rename | Plot::Upgrade => release.upgrade(stage, bad).await,
    }
    (fault.sort, good_version)
}

fn bad_chart(stage: &Stage, release: &Release, plot: Plot, fault: &Fault) -> Vec<Value> {
    let mut chart = match plot {
        Plot::Setting => release.manifests(),
        _ => next_chart(stage, release),
    };
    if matches!(plot, Plot::Rename) {
        rename_password(stage, &mut chart);
    }

    inject(&mut chart, fault);
    add_checksum(&mut chart);
    chart
}

fn rename_password(stage: &Stage, chart: &mut [Value]) {
    let victim = stage.application.victim();
    let (name, key) = stage
        .rng
        .one_of(&[(victim, "pass"), ("credentials", "password")]);
    let secret = chart.iter_mut().find(|it| it["kind"] == "Secret").unwrap();
    secret["metadata"]["name"] = name.into();
    secret["data"] = json!({key: secret["data"]["password"]});

    let source = json!({"secretKeyRef": {"name": name, "key": key}});
    let variable = json!({"env": [{"name": "PASSWORD", "valueFrom": source}]});
    edit(chart, "Deployment", &in_container(variable));
}

/// It works. Many charts put their version into a label of every object.
fn next_chart(stage: &Stage, release: &Release) -> Vec<Value> {
    let (mut chart, version) = (release.manifests(), release.version() + 1);
    bump_image(&mut chart, version);
    edit(
        &mut chart,
        "ConfigMap",
        &json!({"data": {"notice": format!("version {version}")}}),
    );
    if stage.rng.below(2) == 0 {
        let grace = in_pod(&json!({"terminationGracePeriodSeconds": 30 + version}));
        edit(&mut chart, "Deployment", &grace);
    }
    if stage.rng.below(2) == 0 {
        for object in &mut chart {
            object["metadata"]["labels"]["helm.sh/chart"] = format!("tier-1.{version}").into();
        }
    }

    add_checksum(&mut chart);
    chart
}

async fn harmless_upgrade(stage: &Stage, release: &mut Release) {
    let chart = next_chart(stage, release);
    release.upgrade(stage, chart).await;
    stage.settle().await;
}

async fn harmless_edit(stage: &mut Stage, may_start_pods: bool) {
    stage.harmless += 1;
    let change = harmless::any(
        &stage.rng,
        &stage.application,
        stage.harmless,
        may_start_pods,
    );
    let user = format!("bystander-{}", stage.harmless);
    stage.submit(&user, "apply", &[change]).await;
    stage.settle().await;
}

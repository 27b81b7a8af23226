//! Makes a drawn mistake in one of two clusters, and later commands in both. After `undo --restart --wait`, the two must agree.

mod application;
mod circumstances;
mod edits;
mod judge;
mod observed;
mod world;

use std::collections::BTreeSet;
use std::ops::Range;

use http::Method;
use serde_json::Value;
use types::json::text;

use super::{done, run_scenario, seeds};
use crate::fakes::SimRng;
use crate::workload::Answer;
use application::CORE;
use circumstances::Circumstances;
use edits::Edit;
use judge::Score;
use world::World;

/// The fields of a workload whose later edits break nothing, so that both twins finish their rollouts.
const HARMLESS: [&str; 5] = [
    "/metadata/",
    "/spec/revisionHistoryLimit",
    "/spec/template/spec/terminationGracePeriodSeconds",
    "/spec/template/spec/containers/0/resources",
    "/spec/template/spec/containers/0/workingDir",
];

/// A new pod gets this field from its ServiceAccount.
const PULL_SECRETS: &str = "imagePullSecrets";

/// The generator's own record.
#[derive(Default)]
struct Record {
    path: String,
    /// None for a deletion.
    mistake: Option<Edit>,
    /// What takes the mistake back.
    inverse: Option<Edit>,
    /// The pointers of the fields that the mistake changed.
    fields: BTreeSet<String>,
    revision: u64,
    later: Vec<String>,
    /// A later command changed the same field.
    has_conflict: bool,
    /// The operator deleted a claim because of the mistake.
    has_lost_claim: bool,
    /// The values of the ConfigMap and the Secret that later commands changed.
    unsettled: BTreeSet<String>,
}

struct Twins {
    rng: SimRng,
    mistaken: World,
    untouched: World,
    record: Record,
    circumstances: Circumstances,
}

/// The fields that an edit would change. None if the API refuses it.
async fn try_edit(world: &World, path: &str, edit: &Edit) -> Option<BTreeSet<String>> {
    let object = Some(world.get(path).await).filter(|it| !it.is_null())?;
    let Answer::Done(edited) = world
        .call(
            "ops",
            Method::PUT,
            &format!("{path}?dryRun=All"),
            &edit.applied_to(&object),
        )
        .await
    else {
        return None;
    };
    let fields = edits::changed("", &observed::content(&object), &observed::content(&edited));
    (!fields.is_empty()).then_some(fields)
}

/// Returns the revision of the change.
async fn edit(world: &World, user: &str, path: &str, edit: &Edit) -> u64 {
    let edited = edit.applied_to(&world.get(path).await);
    let stored = done(world.call(user, Method::PUT, path, &edited).await);
    text(&stored["metadata"]["resourceVersion"])
        .parse()
        .unwrap()
}

impl Twins {
    async fn new(seed: u64, circumstances: Circumstances) -> Self {
        let mut mistaken = World::new(circumstances.bound).await;
        let untouched = World::new(None).await;
        if circumstances.is_sick_from_start {
            mistaken.sick = circumstances.sick;
            mistaken.settle().await;
        }
        Self {
            rng: SimRng::new(seed, 3),
            mistaken,
            untouched,
            record: Record::default(),
            circumstances,
        }
    }

    /// All that happens before the undo.
    async fn stage(&mut self) {
        self.make_mistake().await;
        self.mistaken.settle().await;
        if !self.circumstances.is_sick_from_start {
            for _ in 0..self.rng.below(4) {
                self.later_command().await;
            }
        }
        if self.circumstances != Circumstances::default() {
            self.arrange().await;
        }
    }

    fn describe(&self) -> String {
        let Record {
            path,
            mistake,
            later,
            has_conflict,
            ..
        } = &self.record;
        let edit = mistake
            .as_ref()
            .map(|it| format!("{} = {:?}", it.pointer(), it.value));
        let edit = edit.unwrap_or_default();
        format!(
            "{path} {edit}, then {later:?}, conflict {has_conflict}, {:?}",
            self.circumstances
        )
    }

    /// Workloads and their settings are drawn more often than the rest.
    fn draw_path(&self) -> String {
        let manifests = application::manifests();
        let among = if self.rng.below(2) == 0 {
            1..6
        } else {
            0..manifests.len() - 1
        };
        self.rng.pick(&manifests[among]).unwrap().path()
    }

    async fn make_mistake(&mut self) {
        let workload = self
            .rng
            .one_of(&["deployments/web", "statefulsets/db", "daemonsets/agent"]);
        let (path, drawn) = match self.rng.below(20) {
            0 => (
                World::ring_path(),
                Edit::at("/spec/size", self.rng.below(2).into()),
            ),
            1 => (
                format!("{}/{workload}", application::APPS),
                Edit::at("/spec/template/spec/containers/0/image", "typo".into()),
            ),
            2 | 3 => return self.delete().await,
            _ => loop {
                let path = self.draw_path();
                if let Some(drawn) = Edit::draw(&self.rng, &self.mistaken.get(&path).await)
                    && try_edit(&self.mistaken, &path, &drawn).await.is_some()
                {
                    break (path, drawn);
                }
            },
        };
        let earlier = self.mistaken.get(&path).await;
        self.record = Record {
            inverse: Some(Edit {
                segments: drawn.segments.clone(),
                value: earlier.pointer(&drawn.pointer()).cloned(),
            }),
            fields: try_edit(&self.mistaken, &path, &drawn).await.unwrap(),
            revision: edit(&self.mistaken, "ops", &path, &drawn).await,
            has_lost_claim: path == World::ring_path(),
            mistake: Some(drawn),
            path,
            ..Record::default()
        };
    }

    async fn delete(&mut self) {
        self.record.path = self.draw_path();
        self.record.revision = self.mistaken.revision() + 1;
        done(
            self.mistaken
                .call("ops", Method::DELETE, &self.record.path, &Value::Null)
                .await,
        );
    }

    async fn later_command(&mut self) {
        match self.rng.below(10) {
            0..3 => {
                let app = self.rng.one_of(&["web", "db", "agent", "ring"]);
                for world in [&self.mistaken, &self.untouched] {
                    done(
                        world
                            .call(
                                "dev",
                                Method::DELETE,
                                &format!("{CORE}/pods?labelSelector=app%3D{app}"),
                                &Value::Null,
                            )
                            .await,
                    );
                }
                self.record.later.push(format!("delete the pods of {app}"));
            }
            3 => {
                self.mistaken.load = 3;
                self.untouched.load = 3;
                self.record.later.push("the load rises".to_owned());
            }
            _ => self.later_edit().await,
        }
        self.mistaken.settle().await;
        self.untouched.settle().await;
    }

    async fn later_edit(&mut self) {
        for _ in 0..50 {
            let path = if self.rng.below(2) == 0 {
                self.record.path.clone()
            } else {
                self.draw_path()
            };
            let Some(drawn) = Edit::draw(&self.rng, &self.untouched.get(&path).await) else {
                continue;
            };
            let pointer = drawn.pointer();
            let is_harmless = match path.rsplit('/').nth(1).unwrap() {
                "deployments"
                | "statefulsets"
                | "daemonsets"
                | "services"
                | "horizontalpodautoscalers" => HARMLESS.iter().any(|it| pointer.starts_with(it)),
                "configmaps" | "secrets" => drawn.value.is_some(),
                _ => true,
            };
            if !is_harmless {
                continue;
            }
            let fields = try_edit(&self.untouched, &path, &drawn).await;
            let Some(own) = try_edit(&self.mistaken, &path, &drawn)
                .await
                .filter(|own| Some(own) == fields.as_ref())
            else {
                continue;
            };
            let overlaps = |field: &String| {
                self.record
                    .fields
                    .iter()
                    .any(|it| it.starts_with(field) || field.starts_with(it))
            };
            let mut in_untouched = &drawn;
            if path == self.record.path && own.iter().any(overlaps) {
                if own != BTreeSet::from([format!("{pointer}/")]) || own != self.record.fields {
                    continue;
                }
                // To set the mistake's value again is to repeat the mistake, which the untouched twin is spared.
                let mistake = self.record.mistake.as_ref();
                let repeats = mistake.is_some_and(|it| it.value == drawn.value);
                self.record.has_conflict = !repeats;
                if repeats && let Some(inverse) = &self.record.inverse {
                    in_untouched = inverse;
                }
            }
            edit(&self.mistaken, "dev", &path, &drawn).await;
            edit(&self.untouched, "dev", &path, in_untouched).await;
            self.record
                .unsettled
                .extend(pointer.strip_prefix("/data/").map(str::to_owned));
            if pointer.starts_with(&format!("/{PULL_SECRETS}")) {
                self.record.unsettled.insert(PULL_SECRETS.to_owned());
            }
            self.record
                .later
                .push(format!("{path} {pointer} {:?}", drawn.value));
            return;
        }
    }

    async fn differences(&self) -> BTreeSet<String> {
        let mistaken = observed::of(&self.mistaken, &self.record.unsettled).await;
        let untouched = observed::of(&self.untouched, &self.record.unsettled).await;
        edits::changed("", &mistaken, &untouched)
    }
}

fn check(seeds: Range<u64>, circumstances: fn(u64) -> Circumstances) {
    let mut score = Score::default();
    for seed in seeds {
        run_scenario(judge::run(seed, circumstances(seed), &mut score));
    }

    println!(
        "{} of {} plain cases agree after one undo",
        score.agreeing, score.plain
    );
    println!("{} undos were stopped for harm", score.stopped_for_harm);
    for (name, (cases, successes)) in &score.met {
        println!("{name}: {cases} cases, and the wait succeeded in {successes}");
    }
    assert!(score.errors.is_empty(), "{}", score.errors.join("\n"));
    assert!(score.plain > 0 && score.agreeing * 100 >= score.plain * 95);
}

#[test]
fn an_undone_mistake_leaves_no_trace() {
    check(0..4, Circumstances::none);
}

/// The mistake is in a ServiceAccount, and the autoscaler then adds pods.
#[test]
fn a_pod_carries_the_pull_secrets_of_its_account() {
    check(1_188..1_189, Circumstances::none);
}

/// A pod waits for a key that the mistake has removed, and starts right after the undo.
#[test]
fn a_pod_that_starts_after_the_undo_does_not_carry_the_change() {
    check(2_219..2_220, Circumstances::none);
}

#[test]
fn a_later_command_may_return_to_the_mistakes_value() {
    check(2_481..2_482, Circumstances::none);
}

#[test]
fn no_circumstance_leads_to_a_false_verdict() {
    check(0..12, Circumstances::draw);
}

#[test]
#[ignore = "long"]
fn full_500_undone_mistakes_leave_no_trace() {
    check(seeds(1_000..1_500), Circumstances::none);
}

#[test]
#[ignore = "long"]
fn full_500_circumstances_lead_to_no_false_verdict() {
    check(seeds(2_000..2_500), Circumstances::draw);
}

//! What else is the case around an undo. It has its own random numbers, so a seed's mistake is the same with and without it.

use http::Method;
use serde_json::{Value, json};

use super::application::CORE;
use super::world::World;
use super::{Twins, done};
use crate::fakes::SimRng;

/// The key that a long history changes.
const TICK: &str = "TICK";

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Circumstances {
    /// With the round of the wait before which it acts.
    pub second_writer: Option<(SecondWriter, u64)>,
    /// The application of which only one pod becomes ready.
    pub sick: Option<&'static str>,
    /// It is so before the mistake, and no later command follows.
    pub is_sick_from_start: bool,
    /// From the undo on, the node has room for no further pod.
    pub is_full: bool,
    /// The round of the wait before which the sickness ends and the node gets room. The wait may be over by then.
    pub relief: u64,
    /// The server's bound on a walk. The mistake's object and the ConfigMap get more versions than that.
    pub bound: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SecondWriter {
    Repeats,
    Deletes,
}

impl Circumstances {
    pub fn none(_: u64) -> Self {
        Self::default()
    }

    pub fn draw(seed: u64) -> Self {
        let rng = SimRng::new(seed, 4);
        let is_drawn = || rng.below(4) == 0;

        let mut drawn = Self::default();
        if is_drawn() {
            let writer = rng.one_of(&[SecondWriter::Repeats, SecondWriter::Deletes]);
            drawn.second_writer = Some((writer, rng.below(2)));
        }
        if is_drawn() {
            drawn.sick = Some(rng.one_of(&["web", "db"]));
            drawn.is_sick_from_start = rng.below(2) == 0;
        }
        drawn.is_full = is_drawn();
        if drawn.sick.is_some() || drawn.is_full {
            drawn.relief = rng.one_of(&[1, 3, 99]);
        }
        if is_drawn() {
            drawn.bound = Some(rng.one_of(&[3, 8, 20]));
        }
        drawn
    }

    pub fn names(&self) -> Vec<&'static str> {
        let writer = self.second_writer.map(|(writer, _)| writer);
        let all = [
            ("repeated", writer == Some(SecondWriter::Repeats)),
            ("deleted again", writer == Some(SecondWriter::Deletes)),
            ("sick", self.sick.is_some()),
            ("full", self.is_full),
            ("long history", self.bound.is_some()),
        ];
        let met = all.into_iter().filter(|(_, is_met)| *is_met);
        met.map(|(name, _)| name).collect()
    }
}

impl Twins {
    /// Between the later commands and the undo.
    pub(super) async fn arrange(&mut self) {
        for tick in 0..self.circumstances.bound.map_or(0, |bound| bound + 2) {
            let data = json!({"data": {TICK: tick.to_string()}});
            self.patch_both(&format!("{CORE}/configmaps/settings"), &data)
                .await;
            self.record.unsettled.insert(TICK.to_owned());

            let labels = json!({"metadata": {"labels": {"tick": tick.to_string()}}});
            self.patch_both(&self.record.path, &labels).await;
        }

        self.mistaken.sick = self.circumstances.sick;
        self.mistaken.settle().await;
        self.untouched.settle().await;
        if self.circumstances.is_full {
            let pods = self.mistaken.list("pods");
            let placed = pods.iter().filter(|it| it["spec"]["nodeName"].is_string());
            set_room(&self.mistaken, placed.count()).await;
        }
    }

    /// Unless the mistake has deleted the object, or has made it immutable.
    async fn patch_both(&self, path: &str, patch: &Value) {
        let answer = self.mistaken.call("dev", Method::PATCH, path, patch).await;
        if matches!(answer, crate::workload::Answer::Done(_)) {
            done(self.untouched.call("dev", Method::PATCH, path, patch).await);
        }
    }

    pub(super) async fn relieve(&mut self) {
        self.mistaken.sick = None;
        if self.circumstances.is_full {
            set_room(&self.mistaken, 99).await;
        }
    }

    /// The API may refuse it, as it may any command.
    pub(super) async fn write_again(&self, writer: SecondWriter) {
        let path = &self.record.path;
        let present = self.mistaken.get(path).await;
        let (method, body) = match (&self.record.mistake, writer) {
            (Some(edit), SecondWriter::Repeats) => (Method::PUT, edit.applied_to(&present)),
            (None, _) | (_, SecondWriter::Deletes) => (Method::DELETE, Value::Null),
        };
        self.mistaken.call("pipeline", method, path, &body).await;
    }
}

async fn set_room(world: &World, pods: usize) {
    let status = json!({"status": {"allocatable": {"pods": pods.to_string()}}});
    let path = "/api/v1/nodes/node/status";
    done(world.call("machine", Method::PATCH, path, &status).await);
}

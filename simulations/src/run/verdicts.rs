//! Whether the status is true amid a lasting fault: its moment can be recovered, and writes go on without a server that it calls dispensable.

use super::{STEP, Simulation};
use crate::fakes::SimRng;
use crate::invariants::Violation;
use crate::workload::Answer;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const INVARIANT: &str = "the cluster can lose what its status says";
/// The manual gives a fault this long to show in the status.
const DETECTION_STEPS: u32 = 20;
/// Enough for an election, and for a new leader with a full disk or a broken link to hand over.
const PATIENCE: Duration = Duration::from_secs(60);

impl Simulation {
    /// The stopped server stays down until the faults are healed.
    pub(super) async fn check_verdicts(&mut self, rng: SimRng) -> Result<(), Violation> {
        if self.checker.has_bug {
            return Ok(());
        }
        let mut are_members_settled = true;
        for _ in 0..DETECTION_STEPS {
            self.faults.heal_all_but_lasting(&mut self.cluster).await;
            if let Some(operator) = &mut self.operator {
                are_members_settled = operator.drain(&mut self.cluster).await?;
            }
            self.wait_a_step().await?;
        }

        if let Some(mistakes) = &mut self.mistakes {
            mistakes.check_recovery_point(&self.cluster).await?;
        }
        // The verdict is about the present voters.
        if are_members_settled {
            self.stop_dispensable_server(&rng).await?;
        }
        Ok(())
    }

    async fn stop_dispensable_server(&mut self, rng: &SimRng) -> Result<(), Violation> {
        let replicas = self.cluster.alive().map(|(_, _, parts)| &parts.replica);
        let with_majority = Vec::from_iter(replicas.filter(|it| !it.is_majority_lost()));
        let Some(asked) = rng.pick(&with_majority) else {
            return Ok(());
        };
        let verdict = asked.resilience();
        let asked = asked.name().to_owned();
        let running = self.cluster.alive();
        let dispensable = running.filter(|(_, server, _)| verdict.can_lose.contains(&server.name));
        let Some(&lost) = rng.pick(&Vec::from_iter(dispensable.map(|(index, ..)| index))) else {
            return Ok(());
        };

        let name = self.cluster.servers[lost].name.clone();
        tracing::info!(server = name, ?verdict, "stopping a dispensable server");
        self.cluster.crash(lost);
        self.faults.counts.dispensable_stopped += 1;

        let deadline = Instant::now() + PATIENCE;
        // A leader needs a moment to notice the loss, and what that means for its disk limits.
        for _ in 0..5 {
            self.wait_a_step().await?;
        }
        while Instant::now() < deadline {
            for server in self.cluster.names().iter().filter(|it| **it != name) {
                if matches!(self.probe(server, true).await, Answer::Done(_)) {
                    return Ok(());
                }
                self.wait_a_step().await?;
            }
        }
        let detail =
            format!("{asked} said {verdict:?}, but no server takes a write without {name}");
        Err(Violation::new(INVARIANT, detail))
    }

    async fn wait_a_step(&mut self) -> Result<(), Violation> {
        sleep(STEP).await;
        self.checker.check_servers(&self.cluster)?;
        self.check_responses_and_history()
    }
}

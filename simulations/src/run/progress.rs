//! Progress under a lasting fault: once the other faults have ended, the servers that it spares must serve clients and run the workloads.

use super::{STEP, Simulation};
use crate::fakes::SimRng;
use crate::faults::lasting::{Lasting, LastingFault};
use crate::invariants::{Violation, converged};
use crate::objects::{config_map, config_map_path};
use crate::workload::requester::Requester;
use crate::workload::{ANSWER_TIMEOUT, Answer, call};
use http::{Method, StatusCode};
use seams::Clock;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const INVARIANT: &str = "progress under a lasting fault";
const LIMIT: Duration = Duration::from_secs(180);
/// How far the cluster's time may be from wall clocks that agree.
const MAX_SKEW_MS: u64 = 10_000;

impl Simulation {
    pub(super) async fn check_progress(&mut self, rng: SimRng) -> Result<(), Violation> {
        let deadline = Instant::now() + LIMIT;
        // The cluster follows its wall clocks forward by itself, and back only on command.
        if let Some(LastingFault::AllClocksOff(..0)) = self.faults.lasting().map(|it| it.fault) {
            tokio::spawn(Requester::new(rng, &self.cluster).correct_calendar());
        }
        while let Some(lasting) = self.faults.lasting() {
            self.faults.heal_all_but_lasting(&mut self.cluster).await;
            if let Some(operator) = &mut self.operator {
                operator.drain(&mut self.cluster).await?;
            }
            sleep(STEP).await;
            self.checker.check_servers(&self.cluster)?;
            self.check_responses_and_history()?;
            match self.lack_of_progress(lasting).await {
                None => break,
                Some(_) if Instant::now() < deadline => {}
                Some(reason) => {
                    let fault = lasting.fault.name();
                    let detail =
                        format!("{fault}, and after {LIMIT:?} without other faults {reason}");
                    return Err(Violation::new(INVARIANT, detail));
                }
            }
        }
        Ok(())
    }

    async fn lack_of_progress(&self, lasting: Lasting) -> Option<String> {
        let spared = self.cluster.members();
        let spared = Vec::from_iter(spared.filter(|(index, _)| Some(*index) != lasting.server));
        // Without disk space, only reads go on.
        let writes = lasting.fault != LastingFault::AllDisksLow;
        let mut views = Vec::new();
        for (_, server) in &spared {
            let Some(parts) = &server.parts else {
                return Some(format!("{} is down", server.name));
            };
            let view = parts.replica.view();
            let skew_ms = parts.replica.now().ms() - server.clock.wall_ms() as i64;
            let follows_clocks = matches!(lasting.fault, LastingFault::AllClocksOff(_));
            if follows_clocks && skew_ms.unsigned_abs() > MAX_SKEW_MS {
                return Some(format!(
                    "the time on {} is off by {skew_ms} ms",
                    server.name
                ));
            }
            views.push((server.name.clone(), view));
        }
        if writes && let Some(reason) = converged::unsettled(&views) {
            return Some(reason);
        }
        // A follower that needs a snapshot cannot catch up without space for it, and must refuse reads. A majority must serve them.
        let mut may_lag = if writes { 0 } else { (spared.len() - 1) / 2 };
        for (_, server) in spared {
            let refusal = server
                .parts
                .as_ref()
                .and_then(|parts| parts.replica.node().low_disk_reason());
            // A server that joins with a full disk gets no entry, and so has nothing to serve and is not promoted.
            if !writes
                && refusal.is_some()
                && server
                    .parts
                    .as_ref()
                    .is_some_and(|parts| parts.replica.view().revision == 0)
            {
                continue;
            }
            let lacks_snapshot = refusal.is_some_and(|why| why.starts_with("a snapshot"));
            let server = &server.name;
            match self.probe(server, writes).await {
                Answer::Done(_) => {}
                Answer::Refused(StatusCode::SERVICE_UNAVAILABLE, _)
                    if lacks_snapshot && may_lag > 0 =>
                {
                    may_lag -= 1
                }
                answer => return Some(format!("{server} answers {answer}")),
            }
        }
        None
    }

    /// Creates a ConfigMap through a server, or lists them.
    pub(super) async fn probe(&self, server: &str, writes: bool) -> Answer {
        let name = format!("progress-{}", self.started.elapsed().as_micros());
        let object = writes.then(|| config_map(&name, ""));
        let method = if writes { Method::POST } else { Method::GET };
        let (frontends, net) = (&self.cluster.frontends, &self.cluster.net);
        let path = config_map_path("");

        let request = call(
            frontends,
            net,
            "prober",
            server,
            method,
            &path,
            object.as_ref(),
        );
        timeout(ANSWER_TIMEOUT, request)
            .await
            .unwrap_or(Answer::Unknown)
    }
}

//! Keeps the policy table in step with its inputs, and publishes what is in force.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::rules::{self, Rules};
use super::table::{self, Table};
use super::{Enforcement, Inputs, PolicyConfig};
use crate::stamp::Stamp;
use crate::tables::{self, TableFamily};

/// The guard goes this long before the table does, because it drops all that the table has not seen.
const GUARD_MARGIN: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_secs(2);
/// How long the table stays after the last selected pod has gone. A pod that was deleted by force is isolated until it stops.
const LINGER: Duration = Duration::from_secs(300);

const EXTERNAL_CNI: &str = "with --pod-network cni, only the CNI plugin can enforce them; if it does, give the agent --no-network-policy";

struct Enforcer {
    config: PolicyConfig,
    /// The rules of the current inputs.
    rules: Option<Arc<Rules>>,
    written: Written,
    needed_until: Option<Instant>,
}

/// What the kernel holds.
enum Written {
    Unknown,
    NoTable,
    Table(Table, Stamp),
}

impl Written {
    fn is(&self, wanted: Option<&Table>) -> bool {
        match self {
            Self::Unknown => false,
            Self::NoTable => wanted.is_none(),
            Self::Table(table, _) => wanted == Some(table),
        }
    }
}

pub(super) async fn run(
    config: PolicyConfig,
    mut inputs: watch::Receiver<Inputs>,
    published: &watch::Sender<Enforcement>,
    needs_guard: &watch::Sender<Option<bool>>,
) {
    // A pod that the previous run isolated may still be stopping.
    let had_table = table::exists(&config.table).await.unwrap_or(false);
    let mut enforcer = Enforcer {
        config,
        rules: None,
        written: Written::Unknown,
        needed_until: had_table.then(|| Instant::now() + LINGER),
    };
    let mut changed = true;
    let mut must_check = false;
    loop {
        let current = {
            let current = inputs.borrow_and_update();
            changed |= current.has_changed();
            current.clone()
        };
        if changed {
            enforcer.rules = compute(&enforcer.config, &current).await;
        }
        if current.has_unassigned_pods && matches!(enforcer.written, Written::Table(..)) {
            enforcer.needed_until = Some(Instant::now() + LINGER);
        }
        let enforcement = enforcer.enforce(must_check).await;
        let has_problem = enforcement.problem.is_some();
        if !matches!(enforcer.written, Written::Unknown) {
            let stays = enforcer.needed_until > Some(Instant::now() + GUARD_MARGIN);
            let is_needed = matches!(enforcer.written, Written::Table(..)) && stays;
            needs_guard.send_if_modified(|held| held.replace(is_needed) != Some(is_needed));
        }

        published.send_if_modified(|held| {
            if let Some(problem) = &enforcement.problem
                && held.problem != enforcement.problem
            {
                tracing::warn!(%problem, "failed to enforce NetworkPolicies");
            }
            let differs = *held != enforcement;
            *held = enforcement;
            differs
        });
        changed = false;
        must_check = false;
        tokio::select! {
            outcome = inputs.changed() => match outcome {
                Ok(()) => changed = true,
                Err(_) => return,
            },
            Ok(()) = enforcer.config.checks.changed() => must_check = true,
            () = sleep(RETRY), if has_problem => must_check = true,
        }
    }
}

async fn compute(config: &PolicyConfig, inputs: &Inputs) -> Option<Arc<Rules>> {
    let (node, inputs) = (config.node_name.clone(), inputs.clone());
    let objects = inputs.objects?;
    let compute = move || rules::compute(&node, &objects, &inputs.sandboxes, inputs.dns);
    let rules = tokio::task::spawn_blocking(compute).await;
    rules.ok().map(Arc::new)
}

impl Enforcer {
    async fn enforce(&mut self, must_check: bool) -> Enforcement {
        let mut enforcement = Enforcement::default();
        if let Some(rules) = self.rules.clone() {
            let written = self.write(&rules, must_check).await;
            enforcement.problem = written.err().map(|error| error.to_string());
            enforcement.selected = rules.selected.clone();
            enforcement.over_limit = rules.over_limit.clone();
            enforcement.admitted = rules.addresses.clone();
            if enforcement.problem.is_some() {
                let admitted = &mut enforcement.admitted;
                admitted.retain(|uid, _| !rules.selected.contains(uid));
            }
        }
        if self.config.bridge.is_none() {
            enforcement.admits_all = true;
            enforcement.problem = (!enforcement.selected.is_empty()).then(|| EXTERNAL_CNI.into());
        }
        enforcement
    }

    /// `check`: also verify what was written before.
    async fn write(&mut self, rules: &Rules, check: bool) -> io::Result<()> {
        let now = Instant::now();
        if !rules.selected.is_empty() {
            self.needed_until = Some(now + LINGER);
        }
        let needed = self.needed_until.is_some_and(|until| now < until);
        let bridge = self.config.bridge.as_deref().filter(|_| needed);
        let wanted = bridge.map(|bridge| Table::new(bridge, rules));

        // An update leaves alone what it takes for written, so a copy of an older table must be noticed first.
        let will_write = !self.written.is(wanted.as_ref());
        if (check || will_write) && !self.is_intact(check).await? {
            tracing::warn!(table = %self.config.table, "another program changed the NetworkPolicy rules; rewriting them");
            self.written = Written::Unknown;
        }

        let has_table = wanted.is_some();
        if !self.written.is(wanted.as_ref()) {
            let before = std::mem::replace(&mut self.written, Written::Unknown);
            self.written = replace(&self.config.table, before, wanted).await?;
        }

        if has_table {
            table::filter_bridged_traffic()?;
        }
        Ok(())
    }

    /// Whether the kernel holds what was written. `every_chain`: also count the rules of each chain.
    async fn is_intact(&self, every_chain: bool) -> io::Result<bool> {
        let name = &self.config.table;
        match &self.written {
            Written::Unknown => Ok(true),
            Written::NoTable => Ok(tables::find(TableFamily::Inet, name).await?.is_none()),
            Written::Table(table, stamp) => {
                Ok(stamp.is_current().await? && (!every_chain || table.is_intact(name).await?))
            }
        }
    }
}

async fn replace(name: &str, before: Written, wanted: Option<Table>) -> io::Result<Written> {
    let Some(wanted) = wanted else {
        if let Some(table) = tables::find(TableFamily::Inet, name).await? {
            table.delete().await?;
        }
        return Ok(Written::NoTable);
    };

    if let Written::Table(before, stamp) = before {
        wanted.write(name, Some(&before)).await?;
        return Ok(Written::Table(wanted, stamp));
    }

    let stamp = Stamp::begin(TableFamily::Inet, name).await?;
    wanted.write(name, None).await?;
    let stamp = stamp.finish(table::FIXED_CHAIN).await?;
    Ok(Written::Table(wanted, stamp))
}

//! Why a pod fits no node. The pods of a workload share one such record, in which only the nodes that changed are filtered again.

use super::pipeline::{Pipeline, Prepared};
use super::preemption::DryRun;
use crate::scheduler::plugin::{Caching, Cycle, Unfit};
use crate::world::CachedObject;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The failures of this many distinct pods are kept.
const MAX_FAILURES: usize = 64;

/// How many nodes each reason rules out.
pub type Reasons = BTreeMap<Cow<'static, str>, usize>;

pub fn count(reasons: &mut Reasons, unfit: &Unfit, nodes: usize) {
    for reason in unfit.reasons.iter().filter(|_| nodes > 0) {
        *reasons.entry(reason.clone()).or_insert(0) += nodes;
    }
}

/// Kubernetes' sentence: `0/3 nodes are available: 1 Too many pods, 2 Insufficient cpu.`
pub fn describe(nodes: usize, reasons: &Reasons) -> String {
    let listed = reasons
        .iter()
        .map(|(text, nodes)| format!("{nodes} {text}"));
    let mut listed = Vec::from_iter(listed);
    listed.sort();
    format!("0/{nodes} nodes are available: {}.", listed.join(", "))
}

pub struct Failure {
    model: Arc<CachedObject>,
    active: Vec<usize>,
    /// The lengths of `Cluster::touched` and `Cluster::moves` that it accounts for.
    touched: usize,
    moves: usize,
    /// One for each node that the pre-filters allow. In a shared failure that is every node, in order.
    pub rows: Vec<Row>,
    /// The distinct rejections, each with its number of rows.
    pub rejections: Vec<(Unfit, usize)>,
    /// Why preemption does not help either, once that is known.
    pub no_victims: Option<Reasons>,
}

pub struct Row {
    pub node: usize,
    /// An index into `Failure::rejections`.
    pub rejection: usize,
    pub dry_run: Option<Box<Result<DryRun, Unfit>>>,
}

impl Failure {
    /// For a pod whose search found no node.
    pub fn new(pipeline: &mut Pipeline, cycle: &Cycle<'_>, prepared: &Prepared) -> Self {
        let mut failure = Self {
            model: cycle.cached.clone(),
            active: prepared.active.clone(),
            touched: cycle.cluster.touched().len(),
            moves: cycle.cluster.moves().len(),
            rows: Vec::new(),
            rejections: Vec::new(),
            no_victims: None,
        };
        let all = || Vec::from_iter(0..cycle.cluster.nodes().len());
        for node in prepared.only.clone().unwrap_or_else(all) {
            let row = failure.filter(pipeline, cycle, prepared, node);
            failure.rows.extend(row);
        }
        failure
    }

    /// None if the node is feasible.
    fn filter(
        &mut self,
        pipeline: &mut Pipeline,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
        node: usize,
    ) -> Option<Row> {
        pipeline.visits += 1;
        let info = &cycle.cluster.nodes()[node];
        let (_, unfit) = pipeline.check(cycle, prepared, info).err()?;
        let known = self.rejections.iter().position(|(each, _)| *each == unfit);
        let rejection = known.unwrap_or_else(|| {
            self.rejections.push((unfit, 0));
            self.rejections.len() - 1
        });
        self.rejections[rejection].1 += 1;
        Some(Row {
            node,
            rejection,
            dry_run: None,
        })
    }

    /// Filters the nodes again that changed. None if one has become feasible.
    fn refresh(
        mut self,
        pipeline: &mut Pipeline,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
    ) -> Option<Self> {
        let mut touched = cycle.cluster.touched()[self.touched..].to_vec();
        self.touched += touched.len();
        touched.sort_unstable();
        touched.dedup();
        for node in touched {
            self.rejections[self.rows[node].rejection].1 -= 1;
            self.rows[node] = self.filter(pipeline, cycle, prepared, node)?;
            self.no_victims = None;
        }
        Some(self)
    }

    pub fn reasons(&self, prepared: &Prepared, nodes: usize) -> Reasons {
        let mut reasons = Reasons::new();
        for (unfit, rows) in &self.rejections {
            count(&mut reasons, unfit, *rows);
        }
        match &prepared.rejected {
            Some(unfit) => count(&mut reasons, unfit, nodes),
            None if self.rows.len() == nodes => {}
            None => {
                let excluded = Unfit::unresolvable(prepared.excluded_reason());
                count(&mut reasons, &excluded, nodes - self.rows.len());
            }
        }
        reasons
    }

    /// Whether removing pods from the node may help.
    pub fn is_resolvable(&self, node: usize) -> bool {
        let direct = self.rows.get(node).filter(|row| row.node == node);
        let row = direct.or_else(|| self.rows.iter().find(|row| row.node == node));
        row.is_some_and(|row| self.rejections[row.rejection].0.resolvable)
    }
}

/// The failures of a round, the most recently used last.
#[derive(Default)]
pub struct Failures(Vec<Failure>);

impl Failures {
    /// Takes out the failure of an earlier pod, if it is known to hold for this one.
    pub fn take(
        &mut self,
        pipeline: &mut Pipeline,
        cycle: &Cycle<'_>,
        prepared: &Prepared,
    ) -> Option<Failure> {
        let per_workload = scope(pipeline, prepared)?;
        let position = self.0.iter().rposition(|failure| {
            let (model, own) = (&failure.model, cycle.cached);
            let template = model.pod().map(|model| &model.template);
            failure.active == prepared.active
                && template == Some(&cycle.pod.template)
                && (!per_workload
                    || model.object.key.namespace == own.object.key.namespace
                        && model.meta.labels == own.meta.labels
                        && model.meta.controller_uid() == own.meta.controller_uid())
        })?;
        let failure = self.0.remove(position);
        if per_workload && failure.moves != cycle.cluster.moves().len() {
            return None;
        }
        failure.refresh(pipeline, cycle, prepared)
    }

    pub fn keep(&mut self, pipeline: &Pipeline, prepared: &Prepared, failure: Failure) {
        if scope(pipeline, prepared).is_some() {
            if self.0.len() == MAX_FAILURES {
                self.0.remove(0);
            }
            self.0.push(failure);
        }
    }
}

/// None if the failure cannot be shared; otherwise whether it depends on the pod's labels and on the pods of other nodes.
fn scope(pipeline: &Pipeline, prepared: &Prepared) -> Option<bool> {
    let mut per_workload = false;
    for number in &prepared.active {
        match pipeline.plugin(*number).caching() {
            Caching::PerTemplate(_) | Caching::PerNode(_) => {}
            Caching::PerWorkload => per_workload = true,
            Caching::Never => return None,
        }
    }
    prepared.only.is_none().then_some(per_workload)
}

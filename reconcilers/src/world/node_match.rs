//! Whether a pod's node selector, required node affinity and tolerations accept a node. The scheduler and controllers share these rules.

use super::{CachedObject, Node, NodeTerm, PodTemplate, Taint, Toleration};

impl PodTemplate {
    /// Whether the node matches `nodeSelector` and the required node affinity.
    pub fn matches_node(&self, node: &CachedObject) -> bool {
        let mut selector = self.node_selector.iter();
        let terms = self.required_terms.as_ref();
        selector.all(|(name, value)| node.meta.labels.get(name) == Some(value))
            && terms.is_none_or(|terms| terms.iter().any(|term| term_holds(term, node)))
    }

    /// The toleration that counts for a taint: the first that matches.
    pub fn first_toleration(&self, taint: &Taint) -> Option<&Toleration> {
        let mut tolerations = self.tolerations.iter();
        tolerations.find(|toleration| toleration.tolerates(&taint.key, &taint.value, &taint.effect))
    }

    /// The first NoSchedule or NoExecute taint that is not tolerated.
    pub fn untolerated_taint<'a>(&self, node: &'a Node) -> Option<&'a Taint> {
        let keeps_away = |taint: &&Taint| matches!(&*taint.effect, "NoSchedule" | "NoExecute");
        node.taints.iter().filter(keeps_away).find(|taint| {
            // A pod that would be evicted at once would be replaced and bound again without end.
            self.first_toleration(taint).is_none_or(|toleration| {
                let seconds = toleration.toleration_seconds;
                &*taint.effect == "NoExecute" && seconds.is_some_and(|seconds| seconds <= 0)
            })
        })
    }
}

/// Whether all requirements of a term hold. An empty term matches no node.
pub fn term_holds(term: &NodeTerm, node: &CachedObject) -> bool {
    term.matches(&node.object.key.name, &node.meta.labels)
}

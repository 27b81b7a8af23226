//! Warns of a pod whose agent is too old for some of its fields. Such an agent runs the pod without them, and says nothing itself.

use super::{ReportError, Writer};
use crate::pods::PODS;
use agent_protocol::proto::PodStatus;
use encoding::scan::Part;
use eventstore::Key;
use types::events::{InvolvedObject, Severity};
use types::pod::{FeatureSet, NodeDescription, Pod};

impl Writer {
    /// Records the Event with the agent's first report of the pod.
    pub(super) async fn warn_of_ignored_fields(
        &self,
        report: &PodStatus,
    ) -> Result<(), ReportError> {
        let Some((uid, ignored)) = self.ignored_features(report) else {
            return Ok(());
        };

        let involved = InvolvedObject {
            api_version: "v1",
            kind: "Pod",
            namespace: &report.namespace,
            name: &report.name,
            uid: &uid,
            ..InvolvedObject::default()
        };
        let message = format!(
            "The agent on {} ignores the pod's fields for {ignored}; upgrade the agent, and then create the pod again",
            self.node
        );
        self.write_event(&involved, Severity::Warning, "FieldsIgnored", &message)
            .await
    }

    /// With the pod's uid. `None` if there are none, or if a status of the pod has been stored.
    fn ignored_features(&self, report: &PodStatus) -> Option<(String, FeatureSet)> {
        const START: Part = Part::Only(&[("status", Part::Only(&[("startTime", Part::All)]))]);
        const DESCRIPTION: Part =
            Part::Only(&[("declaredFeatures", Part::All), ("nodeInfo", Part::All)]);
        const NODE: Part = Part::Only(&[("status", DESCRIPTION)]);

        let view = self.replica.view();
        let key = Key::new(PODS, report.namespace.as_str(), report.name.as_str());
        let object = view.get(&key)?;
        if !object.part(&START)["status"]["startTime"].is_null() {
            return None;
        }

        let features = NodeDescription::of(&view.get(&self.node_key())?.part(&NODE)).features();
        if features.applies_all_fields() {
            return None;
        }

        let pod = Pod::parse(&object.to_value()).ok()?;
        let ignored = FeatureSet::needed_to_apply(&pod.spec).without(features);
        (!ignored.is_empty()).then(|| (object.uid().to_string(), ignored))
    }
}

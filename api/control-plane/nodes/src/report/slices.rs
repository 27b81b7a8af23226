//! Deletes a node's ResourceSlices whose driver has left it.

use agent_protocol::proto::SliceRemoval;
use eventstore::{Intent, Object};
use types::deletion::DeleteOptions;
use types::write::Operation;

use super::{ReportError, Writer};

impl Writer {
    pub(crate) async fn remove_slices(&self, asked: &SliceRemoval) -> Result<(), ReportError> {
        let is_stale = |slice: &Object| {
            !slice.is_terminating()
                && str::from_utf8(&slice.bytes).is_ok_and(|it| it.contains(self.node.as_str()))
                && {
                    let spec = &slice.to_value()["spec"];
                    spec["nodeName"] == self.node.as_str()
                        && asked.drivers.iter().any(|it| spec["driver"] == *it)
                            != asked.of_all_others
                }
        };
        let keys = Vec::from_iter(
            self.replica
                .view()
                .list("resource.k8s.io/resourceslices", None)
                .filter(|it| is_stale(it))
                .map(|it| it.key.clone()),
        );
        for key in keys {
            self.change(&key, &|current| {
                let reason = format!("its driver does not run on {}", self.node).into();
                is_stale(current?).then(|| {
                    (
                        Intent::Remove { reason },
                        vec![Operation::Delete(DeleteOptions::default())],
                    )
                })
            })
            .await?;
        }
        Ok(())
    }
}

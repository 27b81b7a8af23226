//! Using a runtime that the agent does not own. Its sandboxes and containers get a label, and it lists no others.

use std::collections::HashMap;

use agent_protocol::cri;
use tonic::Status;

use super::{CALL_TIMEOUT, CriRuntime, within};

const LABEL_OWNER: &str = "reckon.dev/agent";

impl CriRuntime {
    pub fn owned_by(mut self, agent_id: String) -> Self {
        self.owner = HashMap::from([(LABEL_OWNER.to_owned(), agent_id)]);
        self
    }

    /// `labels`, and the owner's if there is one.
    pub(super) fn with_owner(
        &self,
        mut labels: HashMap<String, String>,
    ) -> HashMap<String, String> {
        labels.extend(self.owner.clone());
        labels
    }

    /// The version and the verbose status. It also fails if the socket serves no images.
    pub async fn describe(&self) -> Result<(cri::VersionResponse, cri::StatusResponse), Status> {
        let (mut runtime, mut images) = (self.runtime.clone(), self.images.clone());
        let request = within(cri::VersionRequest::default(), CALL_TIMEOUT);
        let version = runtime.version(request).await?.into_inner();
        let request = within(cri::StatusRequest { verbose: true }, CALL_TIMEOUT);
        let status = runtime.status(request).await?.into_inner();
        let request = within(cri::ImageFsInfoRequest::default(), CALL_TIMEOUT);
        images.image_fs_info(request).await?;
        Ok((version, status))
    }
}

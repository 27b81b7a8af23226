//! Puts an ephemeral container into the PID namespace of its target container.

use agent_protocol::cri;
use types::pod::Container;

use super::ActionRunner;

impl ActionRunner {
    /// Changes nothing for a container without a target.
    pub(super) async fn join_target(
        &self,
        spec: &Container,
        config: &mut cri::ContainerConfig,
    ) -> Result<(), String> {
        let name = &spec.target_container_name;
        if name.is_empty() {
            return Ok(());
        }
        let observed = self.context.runtime.observe(&self.pod.metadata.uid).await;
        let containers = observed.map_err(|error| error.to_string())?.containers;
        let attempts = containers.into_iter().filter(|one| one.name == *name);
        let target = attempts.max_by_key(|one| one.attempt);
        let target = target.ok_or_else(|| format!("unable to find target container {name}"))?;
        let linux = config.linux.get_or_insert_default();
        let security = linux.security_context.get_or_insert_default();
        let namespaces = security.namespace_options.get_or_insert_default();
        namespaces.pid = cri::NamespaceMode::Target.into();
        namespaces.target_id = target.id;
        Ok(())
    }
}

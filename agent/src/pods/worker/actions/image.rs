//! Provides a container's image: from the node, from an archive, or from a registry with the pod's `imagePullSecrets`.

use agent_protocol::cri::AuthConfig;
use types::pod::Container;

use super::ActionRunner;
use super::start::Failure;
use crate::runtime::images::credentials::Keyring;
use crate::runtime::observed::spec_hash;
use crate::runtime::{Image, RuntimeError, images};
use crate::session::objects::{Missing, Source};

impl ActionRunner {
    /// The image, pulled if its policy asks for it.
    pub(super) async fn image(&self, spec: &Container) -> Result<Image, Failure> {
        if let Some(image) = self.image_of_last_attempt(spec).await {
            return Ok(image);
        }
        let reference = &spec.image;
        let look = |error: RuntimeError| {
            (
                "ImageInspectError",
                "ImageInspectError",
                error.to_string().into(),
            )
        };
        let mut present = self.context.runtime.image(reference).await.map_err(look)?;
        if present.is_none() {
            self.import_archives().await;
            present = self.context.runtime.image(reference).await.map_err(look)?;
        }
        let known_id = present.as_ref().map(|image| image.id.clone());
        let (runtime, private, uid) = (
            &*self.context.runtime,
            &self.context.private_images,
            &self.pod.metadata.uid,
        );
        let credentials = || {
            self.keyring()
                .map(|it| it.lookup(reference))
                .map_err(|missing| ("ContainerCreating", "ContainerCreating", missing.into()))
        };
        // A pod waits for its pull secrets only if the image is private.
        if let Some(id) = &known_id
            && !private
                .allows(runtime, reference, id, &[])
                .await
                .map_err(look)?
            && !private
                .allows(runtime, reference, id, &credentials()?)
                .await
                .map_err(look)?
        {
            present = None;
        }
        match (present, spec.pull_policy()) {
            (Some(image), "IfNotPresent" | "Never") => {
                let message = format!("Container image \"{reference}\" already present on machine");
                self.event("Normal", "Pulled", message, &spec.name);
                return Ok(image);
            }
            (None, "Never") => {
                let state = if known_id.is_some() {
                    "was pulled with credentials that this pod lacks, and cannot be used"
                } else {
                    "is not present"
                };
                let message =
                    format!("Container image \"{reference}\" {state} with pull policy of Never");
                return Err(("ErrImageNeverPull", "ErrImageNeverPull", message.into()));
            }
            _ => {}
        }
        let credentials = credentials()?;
        self.event(
            "Normal",
            "Pulling",
            format!("Pulling image \"{reference}\""),
            &spec.name,
        );
        let failed = |message: String| ("ErrImagePull", "ImagePullBackOff", message.into());
        if !credentials.is_empty() {
            private.begin(runtime, uid, reference).await.map_err(look)?;
        }
        let pulled = tokio::select! {
            pulled = self.pull(reference, &credentials) => pulled,
            () = self.interrupt.cancelled() => Err("the pod is being deleted".to_owned()),
        };
        private
            .finish(runtime, uid, reference, &pulled)
            .await
            .map_err(look)?;
        if let Err(error) = pulled {
            self.event(
                "Warning",
                "Failed",
                format!("Failed to pull image \"{reference}\": {error}"),
                &spec.name,
            );
            return Err(failed(format!(
                "failed to pull image \"{reference}\": {error}"
            )));
        }
        self.event(
            "Normal",
            "Pulled",
            format!("Successfully pulled image \"{reference}\""),
            &spec.name,
        );
        let present = self.context.runtime.image(reference).await.map_err(look)?;
        if present.as_ref().map(|image| &image.id) != known_id.as_ref()
            && let Ok(Some(unpacked)) = self.context.runtime.image_filesystem().await
            && let Err(error) = images::sync(&unpacked.mountpoint).await
        {
            tracing::warn!(image = reference, %error, "failed to sync a new image to disk");
        }
        present.ok_or_else(|| {
            failed(format!(
                "image \"{reference}\" not found after it was pulled"
            ))
        })
    }

    /// Until a server has sent the pull secrets, a container restarts from the image that it has run.
    async fn image_of_last_attempt(&self, spec: &Container) -> Option<Image> {
        let mut secrets = self
            .pod
            .spec
            .image_pull_secrets
            .iter()
            .filter(|it| !it.name.is_empty());
        let namespace = &self.pod.metadata.namespace;
        secrets.find(|it| {
            matches!(
                self.context
                    .objects
                    .get(Source::Secret, namespace, &it.name),
                Err(Missing::NotYet(..))
            )
        })?;
        let attempts = self
            .containers
            .iter()
            .filter(|it| it.spec_hash == spec_hash(spec));
        let last = attempts.max_by_key(|it| it.attempt)?;
        self.context.runtime.image(&last.image_id).await.ok()?
    }

    /// Somebody may have removed it, and no registry has it.
    pub(super) async fn provide_pause_image(&self) -> Result<(), RuntimeError> {
        let context = &self.context;
        if let Some(archive) = &context.pause_archive
            && context.runtime.image(images::PAUSE_IMAGE).await?.is_none()
        {
            let importer = context.archives.lock().await;
            importer
                .provide_pause(&*context.runtime, archive)
                .await
                .map_err(|error| RuntimeError::Failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Tries each credential in turn, the pod's before those of the node's providers. The pull is anonymous only if there is none.
    /// Returns the credential that was accepted, if it is the pod's.
    async fn pull(
        &self,
        reference: &str,
        credentials: &[AuthConfig],
    ) -> Result<Option<AuthConfig>, String> {
        let (provided, mut errors) = self.context.credential_providers.lookup(reference).await;
        let mut attempts: Vec<_> = credentials
            .iter()
            .cloned()
            .chain(provided)
            .map(Some)
            .collect();
        if attempts.is_empty() {
            attempts.push(None);
        }

        for (number, auth) in attempts.into_iter().enumerate() {
            match self
                .context
                .runtime
                .pull(reference, auth, self.sandbox_config(0))
                .await
            {
                Ok(()) => return Ok(credentials.get(number).cloned()),
                Err(error) => errors.push(error.to_string()),
            }
        }
        errors.dedup();
        Err(errors.join("; "))
    }

    /// A Secret that is missing or invalid is reported and skipped. Fails only while the server has not sent one yet.
    fn keyring(&self) -> Result<Keyring, Missing> {
        let mut keyring = Keyring::default();
        let mut unusable = Vec::new();
        let names = self
            .pod
            .spec
            .image_pull_secrets
            .iter()
            .map(|secret| &secret.name);
        for name in names.filter(|name| !name.is_empty()) {
            let namespace = &self.pod.metadata.namespace;
            let added =
                match self
                    .context
                    .objects
                    .get_optional(Source::Secret, namespace, name, true)?
                {
                    Some(secret) => keyring.add(&secret),
                    None => Err("not found".to_owned()),
                };
            if let Err(cause) = added {
                unusable.push(format!("{name}: {cause}"));
            }
        }
        if !unusable.is_empty() {
            let message = format!(
                "Unable to use some image pull secrets ({}); the pull may fail",
                unusable.join("; ")
            );
            self.event("Warning", "FailedToRetrieveImagePullSecret", message, "");
        }
        Ok(keyring)
    }

    /// Archives that were just put there, so that no registry need be asked for what they hold.
    async fn import_archives(&self) {
        tokio::select! {
            () = async { self.context.archives.lock().await.scan().await } => {}
            () = self.interrupt.cancelled() => {}
        }
    }
}

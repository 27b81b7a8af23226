//! Retains the volumes of the claims that a deletion removes. It reads them in the source, because the mirror may not record volumes.

use anyhow::{Context, Result};
use protocol::{Key, SourceStep};
use serde_json::json;
use types::json::{items, text};

use super::writer::{Writer, path};

impl Writer<'_> {
    pub(super) async fn retain_volumes(&mut self, deletion: &SourceStep) -> Result<()> {
        let (mut claims, core) = (Vec::new(), json!({"apiVersion": "v1"}));
        if deletion.key.resource == "namespaces" {
            let all = self
                .find(&format!(
                    "{}/persistentvolumeclaims",
                    path(&deletion.key, &core)
                ))
                .await?;
            claims = items(&all.unwrap_or_default()["items"]).to_vec();
        } else {
            for key in &deletion.claims {
                claims.extend(self.find(&path(key, &core)).await?);
            }
        }
        for name in claims
            .iter()
            .map(|it| text(&it["spec"]["volumeName"]))
            .filter(|it| !it.is_empty())
        {
            let key = Key {
                resource: "persistentvolumes".to_owned(),
                namespace: String::new(),
                name: name.to_owned(),
            };
            let failed = || {
                format!(
                    "failed to retain the volume {name}; to let its data go, use --delete-volume-data"
                )
            };
            if let Some(volume) = self.find(&path(&key, &core)).await.with_context(failed)? {
                let mut retained = volume.clone();
                retained["spec"]["persistentVolumeReclaimPolicy"] = json!("Retain");
                self.update(&key, &volume, &retained, "retained")
                    .await
                    .with_context(failed)?;
            }
        }
        Ok(())
    }
}

//! Decides what the takeover of a kubeadm-style cluster carries over (`settings`), and finds what it would not (`checks`, `flags`,
//! `encryption`, `answers`).

mod answers;
mod checks;
mod encryption;
mod flags;
mod report;
mod settings;

pub use checks::check_writers;
pub use report::{Finding, Report};
pub use settings::{Settings, service_ranges};

use crate::source::{Snapshot, Source, SourceError};
use eventstore::{LEASES, Object};
use serde_json::Value;
use types::json::{items, text};

pub struct Survey {
    pub snapshot: Snapshot,
    /// JWKs.
    pub token_keys: Vec<Value>,
    pub settings: Settings,
    pub report: Report,
}

impl Survey {
    /// Only reads. `ca_pem` is the CA whose key is at hand, and `given` has the settings that the user chose.
    pub async fn of(
        source: &Source,
        ca_pem: &str,
        mut given: Settings,
    ) -> Result<Self, SourceError> {
        let (snapshot, mut report) = (Snapshot::take(source).await?, Report::default());
        let token_keys =
            items(&source.find("/openid/v1/jwks").await?.unwrap_or_default()["keys"]).to_vec();
        let provider = source
            .find("/.well-known/openid-configuration")
            .await?
            .unwrap_or_default();
        checks::version(&source.get("/version").await?, &mut report);
        checks::credentials(&snapshot, ca_pem, &token_keys, &mut report);
        checks::objects(&snapshot, &mut report);
        flags::carry_over(&snapshot, &mut given, &mut report);
        given.complete(&snapshot, text(&provider["issuer"]), &mut report);
        answers::carry_anonymous(source, &mut given, &mut report).await?;
        Ok(Self {
            snapshot,
            token_keys,
            settings: given,
            report,
        })
    }

    /// Without what Reckon cannot serve, and without kube-apiserver's own Leases, which nothing would delete.
    pub fn objects(&self) -> Vec<&Object> {
        let custom = self.snapshot.custom_resources();
        let is_identity = |it: &Object| {
            it.key.resource == LEASES
                && it.to_value()["metadata"]["labels"]["apiserver.kubernetes.io/identity"]
                    .is_string()
        };
        self.snapshot
            .objects
            .values()
            .filter(|it| checks::is_served(it, &custom) && !is_identity(it))
            .collect()
    }
}

//! Masks the Secrets in an answer of a route that sends their values, for a command without `--show-secrets`.

use anyhow::{Context, Result};
use kinds::mask;
use protocol::Received;
use serde::de::DeserializeOwned;

/// It masks the received text, from which JSON and YAML are printed, and decodes that again. Earlier changes to the message are lost.
pub fn masked<T: DeserializeOwned>(answer: &Received<T>) -> Result<Received<T>> {
    let mut value = serde_json::to_value(answer).context("failed to mask Secrets")?;
    mask::answer(&mut value);
    serde_json::from_value(value).context("failed to mask Secrets")
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::RestoreResult;
    use serde_json::json;

    #[test]
    fn a_mirrors_answer_loses_only_the_values_of_secrets() {
        let answer = |value: &str| {
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "data": {"a": value}});
            let wrapper = json!({"kind": "Wrapper", "spec": {"apiVersion": "v1", "kind": "Secret", "data": {"a": "eA=="}}});
            let key = |resource| json!({"resource": resource, "namespace": "shop", "name": "db"});
            json!({
                "unknownToThisRelease": 1,
                "items": [
                    {"key": key("secrets"), "diff": [{"path": "data", "from": null, "to": {"a": value}}]},
                    {"key": key("configmaps"), "diff": [{"path": "data.a", "from": "x", "to": "y"}]},
                ],
                "manifests": {
                    "apply": [secret, wrapper],
                    "patches": [{"key": key("secrets"), "patch": {"data": {"a": value}}}],
                    "source": {"steps": [{"key": key("secrets"), "recorded": secret, "wanted": secret}]},
                },
            })
        };

        let received: Received<RestoreResult> = serde_json::from_value(answer("eA==")).unwrap();
        let shown = masked(&received).unwrap();
        assert_eq!(json!(shown), answer("***"));
        assert_eq!(shown.items.as_ref().unwrap()[0].diff[0].to["a"], "***");
    }
}

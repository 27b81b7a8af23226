//! The result of a restore or an undo on a mirror: YAML for `kubectl apply` on standard output, and the other steps on standard error.

use anyhow::{Result, ensure};
use protocol::{Key, Manifests, RestoreResult};

use crate::output::{self, eprint_line, escape, shell_quote};

pub fn print(result: &RestoreResult, manifests: &Manifests, show_secrets: bool) -> Result<()> {
    let has_secrets = manifests
        .apply
        .iter()
        .any(|it| it["kind"] == "Secret" && it["apiVersion"] == "v1");
    ensure!(
        show_secrets || !has_secrets,
        "the manifests hold the values of Secrets: add --show-secrets, or --exclude secrets"
    );
    let mut steps =
        vec!["Nothing was changed, because a mirror never writes to its source.".to_owned()];
    steps.push(match manifests.apply.is_empty() {
        true => "There are no manifests to apply.".to_owned(),
        false => {
            "Apply the manifests there with 'kubectl apply -f', without --server-side.".to_owned()
        }
    });
    steps.extend(
        (!manifests.delete.is_empty()).then(|| "Then delete these objects there:".to_owned()),
    );
    steps.extend(manifests.delete.iter().map(deletion));
    steps.extend(manifests.replaces.then(|| {
        "Then apply the manifests again, because some can only replace a deleted object.".to_owned()
    }));
    for (label, notes) in [
        ("conflict", &result.conflicts),
        ("skipped", &result.left),
        ("warning", &result.warnings),
        ("left alone", &result.live_state),
    ] {
        steps.extend(
            notes
                .iter()
                .map(|note| format!("{label}: {}: {}", note.key, note.why)),
        );
    }
    steps.extend(super::text::advice(result));
    for object in &manifests.apply {
        output::write(&format!("---\n{}", output::yaml(object)?))?;
    }
    steps.iter().for_each(|step| eprint_line(&escape(step)));
    Ok(())
}

fn deletion(key: &Key) -> String {
    let resource = key
        .resource
        .split_once('/')
        .map_or(key.resource.clone(), |(group, plural)| {
            format!("{plural}.{group}")
        });
    let object = shell_quote(&format!("{resource}/{}", key.name));
    match key.namespace.as_str() {
        "" => format!("  kubectl delete {object}"),
        namespace => format!("  kubectl delete -n {} {object}", shell_quote(namespace)),
    }
}

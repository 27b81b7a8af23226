//! The result of a restore or an undo on a mirror: YAML for `kubectl apply` on standard output, and the other steps on standard error.

use anyhow::{Result, ensure};
use protocol::{Key, Manifests, RestoreResult, SourcePlan};

use crate::output::{self, eprint_line, escape, shell_quote};

pub fn print(result: &RestoreResult, manifests: &Manifests, show_secrets: bool) -> Result<()> {
    let has_secrets = manifests
        .apply
        .iter()
        .any(|it| it["kind"] == "Secret" && it["apiVersion"] == "v1")
        || manifests
            .patches
            .iter()
            .any(|it| it.key.resource == "secrets");
    ensure!(
        show_secrets || !has_secrets,
        "the manifests hold the values of Secrets: add --show-secrets, or --keep secrets"
    );
    let mut steps =
        vec!["Nothing was changed, because a mirror never writes to its source. To make the changes there, add --apply-to KUBECONFIG.".to_owned()];
    steps.push(if manifests.apply.is_empty() {
        "There are no manifests to apply.".to_owned()
    } else {
        "Or apply the manifests there with 'kubectl apply -f', without --server-side.".to_owned()
    });
    steps.extend(
        (!manifests.delete.is_empty()).then(|| "Then delete these objects there:".to_owned()),
    );
    steps.extend(manifests.delete.iter().map(|key| kubectl("delete", key)));
    steps.extend(manifests.replaces.then(|| {
        "Then apply the manifests again, because some can only replace a deleted object.".to_owned()
    }));
    steps.extend((!manifests.patches.is_empty()).then(|| {
        "Then give these fields back to their writers, or the next apply deletes them:".to_owned()
    }));
    steps.extend(manifests.patches.iter().map(|it| {
        format!(
            "{} --type merge -p {}",
            kubectl("patch", &it.key),
            shell_quote(&it.patch.to_string())
        )
    }));
    steps.extend(warnings(&manifests.source));

    for object in &manifests.apply {
        output::write(&format!("---\n{}", output::yaml(object)?))?;
    }
    steps.iter().for_each(|step| eprint_line(&escape(step)));
    let notes = [super::text::remarks(result), super::text::advice(result)];
    notes.concat().iter().for_each(|line| eprint_line(line));
    Ok(())
}

/// What kubectl does not take care of.
fn warnings(plan: &SourcePlan) -> Vec<String> {
    let (uids, mut lines) = (plan.new_uids(), Vec::new());
    for step in &plan.steps {
        let mut warn = |why| {
            lines.push(format!(
                "warning: {}: {why}",
                eventstore::Key::from(&step.key)
            ))
        };
        if !step.claims.is_empty() {
            warn(
                "deleting it can delete the data of volumes; first check that their reclaim policy is Retain",
            );
        }
        if uids.resolve(&step.wanted)["metadata"] != step.wanted["metadata"] {
            warn(
                "it lacks its owner, whose new uid is not known yet; it gets one only if that owner's controller adopts orphans",
            );
        }
    }
    lines
}

fn kubectl(verb: &str, key: &Key) -> String {
    let resource = key
        .resource
        .split_once('/')
        .map_or(key.resource.clone(), |(group, plural)| {
            format!("{plural}.{group}")
        });
    let object = shell_quote(&format!("{resource}/{}", key.name));
    match key.namespace.as_str() {
        "" => format!("  kubectl {verb} {object}"),
        namespace => format!("  kubectl {verb} -n {} {object}", shell_quote(namespace)),
    }
}

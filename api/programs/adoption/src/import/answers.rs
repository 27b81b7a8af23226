//! Asks the source and the rehearsal's server the same questions: anonymous requests, access reviews, and the lists of all objects.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use types::json::{ensure_map, items, text};

use super::{Report, Settings, Survey};
use crate::source::{Snapshot, Source, SourceError};

/// These stay open to anonymous callers if they are: for `kubeadm join`, and for those who verify service account tokens.
const CARRIED: [&str; 3] = [
    "/api/v1/namespaces/kube-public/configmaps/cluster-info",
    "/.well-known/openid-configuration",
    "/openid/v1/jwks",
];
const COMPARED: [&str; 8] = [
    "/version",
    "/healthz",
    "/livez",
    "/readyz",
    "/api",
    "/metrics",
    "/api/v1/namespaces?limit=1",
    "/api/v1/namespaces/kube-public/configmaps?limit=1",
];
const FLAG: &str = "authentication-config";
const MAX_REVIEWS: usize = 1_000;

async fn admits(caller: &Source, path: &str) -> Result<bool, SourceError> {
    Ok(!matches!(caller.code(path).await?, 401 | 403))
}

/// Kubernetes leaves anonymous requests to its authorizers, and Reckon needs their paths.
pub(super) async fn carry_anonymous(
    source: &Source,
    settings: &mut Settings,
    report: &mut Report,
) -> Result<(), SourceError> {
    let (anonymous, mut conditions) = (source.anonymous()?, Vec::new());
    for path in CARRIED {
        conditions.extend(
            admits(&anonymous, path)
                .await?
                .then(|| json!({"path": path})),
        );
    }
    let is_enabled = !conditions.is_empty() || anonymous.code("/version").await? != 401;
    let mut file = match settings.get(FLAG) {
        _ if is_enabled && conditions.is_empty() => return Ok(()),
        None => {
            json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration"})
        }
        // The rehearsal reports a file that cannot be read.
        Some(path) => match std::fs::read(path)
            .ok()
            .and_then(|it| encoding::yaml::file::value(&it).ok())
        {
            Some(file)
                if items(&file["anonymous"]["conditions"]).is_empty()
                    && file["anonymous"]["enabled"] != false =>
            {
                report.note(FLAG, &format!("the servers get a copy of {path} that names the anonymous paths; edit that from now on"));
                file
            }
            _ => return Ok(()),
        },
    };
    ensure_map(&mut file).insert(
        "anonymous".to_owned(),
        json!({"enabled": is_enabled, "conditions": conditions}),
    );
    settings.flags.remove(FLAG);
    settings
        .files
        .insert(FLAG.to_owned(), encoding::yaml::to_string(&file));
    Ok(())
}

impl Survey {
    /// `copy` is the rehearsal's server as its administrator, and `as_user` the same with the credentials of `source`. Returns the number
    /// of compared requests.
    pub async fn compare(
        &mut self,
        source: &Source,
        copy: &Source,
        as_user: &Source,
    ) -> Result<usize, SourceError> {
        let (anonymous, mut answers) = ([source.anonymous()?, copy.anonymous()?], Vec::new());
        if self
            .settings
            .get("authorization-webhook-config-file")
            .is_some()
            || self
                .settings
                .get("authorization-config")
                .and_then(|it| std::fs::read_to_string(it).ok())
                .is_some_and(|it| it.contains("connectionInfo"))
        {
            self.report.refuse(
                "authorization-webhook",
                "who may do what was not compared, because the rehearsal calls no webhook",
            );
        } else {
            for path in CARRIED.into_iter().chain(COMPARED) {
                answers.push((
                    format!("anonymous GET {path}"),
                    admits(&anonymous[0], path).await?,
                    admits(&anonymous[1], path).await?,
                ));
            }
            for (question, spec) in reviews(&self.snapshot) {
                answers.push((
                    question,
                    source.allows(spec.clone()).await?,
                    copy.allows(spec).await?,
                ));
            }
        }
        let changed = |to: bool| {
            answers
                .iter()
                .filter(move |(_, theirs, ours)| theirs != ours && *ours == to)
                .map(|it| &it.0)
        };
        self.report.refuse_for(
            "exposure",
            "Reckon would allow what the source refuses",
            changed(true),
        );
        self.report.refuse_for(
            "access",
            "Reckon would refuse what the source allows",
            changed(false),
        );
        if !admits(as_user, "/api").await.unwrap_or(false) {
            self.report.note("credentials", "the rehearsal, which calls no issuer or webhook, did not accept your kubeconfig; the first server writes an admin.kubeconfig");
        }
        let served = Snapshot::take(copy).await?;
        let differing = self.objects().into_iter().filter(|it| {
            served
                .objects
                .get(&it.key)
                .is_none_or(|own| own != *it && own.to_value() != it.to_value())
        });
        let differing = Vec::from_iter(differing.map(|it| it.key.clone()));
        self.report.refuse_for(
            "objects",
            "Reckon would not serve these as the source does",
            differing,
        );
        Ok(answers.len())
    }
}

/// For each subject of a binding: the first thing that its role grants, and a read of all Secrets.
fn reviews(snapshot: &Snapshot) -> BTreeMap<String, Value> {
    let mut reviews = BTreeMap::new();
    for (key, binding) in [
        "rbac.authorization.k8s.io/clusterrolebindings",
        "rbac.authorization.k8s.io/rolebindings",
    ]
    .into_iter()
    .flat_map(|it| snapshot.list(it))
    {
        let rule = &match ["kind", "name"].map(|it| text(&binding["roleRef"][it])) {
            ["Role", name] => snapshot.get("rbac.authorization.k8s.io/roles", &key.namespace, name),
            [_, name] => snapshot.get("rbac.authorization.k8s.io/clusterroles", "", name),
        }["rules"][0];
        let [verb, group, resource, name] =
            ["verbs", "apiGroups", "resources", "resourceNames"].map(|it| text(&rule[it][0]));
        for subject in items(&binding["subjects"]) {
            let (user, groups) = match ["kind", "name"].map(|it| text(&subject[it])) {
                ["Group", name] => (format!("a member of {name}"), vec![name]),
                ["User", name] => (name.to_owned(), Vec::new()),
                [_, name] => (
                    format!(
                        "system:serviceaccount:{}:{name}",
                        subject["namespace"].as_str().unwrap_or(&key.namespace)
                    ),
                    Vec::new(),
                ),
            };
            for [verb, group, path, name, namespace] in [
                [verb, group, resource, name, &key.namespace],
                ["list", "", "secrets", "", ""],
            ] {
                let (resource, subresource) = path.split_once('/').unwrap_or((path, ""));
                let attributes = json!({"verb": verb, "group": group, "resource": resource, "subresource": subresource, "name": name, "namespace": namespace});
                if !resource.is_empty() && reviews.len() < MAX_REVIEWS {
                    reviews.insert(
                        format!("{user}: {verb} {path}"),
                        json!({"user": user, "groups": groups, "resourceAttributes": attributes}),
                    );
                }
            }
        }
    }
    reviews
}

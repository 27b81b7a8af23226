//! Reads the flags of the control plane's static pods. Each is carried over, is not needed, or is refused; none is dropped silently.

use super::report::Report;
use super::settings::Settings;
use crate::source::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, text};

/// `reckon server` has these under the same names.
const SAME: &str = "admission-control-config-file api-audiences audit-log-maxage audit-log-maxbackup audit-log-maxsize audit-log-path \
    audit-policy-file audit-webhook-config-file authentication-config authentication-token-webhook-config-file authorization-config \
    authorization-mode authorization-webhook-config-file authorization-webhook-version kubelet-certificate-authority \
    service-account-issuer service-account-jwks-uri service-account-max-token-expiration";

/// Patterns of `NAME=VALUE` that wire the programs together, or that say what Reckon does anyway.
const NOT_NEEDED: &str = "advertise-address=* allocate-node-cidrs=* allow-privileged=true authentication-kubeconfig=* authorization-kubeconfig=* \
    bind-address=* client-ca-file=* cluster-name=* cluster-signing-cert-file=* cluster-signing-key-file=* controllers=*,bootstrapsigner,tokencleaner \
    enable-admission-plugins=NodeRestriction enable-aggregator-routing=* enable-bootstrap-token-auth=true encryption-provider-config* etcd-* kube-api-* kubeconfig=* \
    kubelet-client-* kubelet-preferred-address-types=* leader-elect* node-cidr-mask-size=24 profiling=* proxy-client-* requestheader-* root-ca-file=* \
    secure-port=* service-account-key-file=* service-account-private-key-file=* service-account-signing-key-file=* \
    service-node-port-range=30000-32767 tls-cert-file=* tls-private-key-file=* use-service-account-credentials=* v=*";

pub(super) fn carry_over(snapshot: &Snapshot, settings: &mut Settings, report: &mut Report) {
    let mut unseen = BTreeSet::from([
        "kube-apiserver",
        "kube-controller-manager",
        "kube-scheduler",
    ]);
    for (_, pod) in snapshot
        .list("pods")
        .filter(|(key, _)| key.namespace == "kube-system")
    {
        let Some(program) = unseen.take(text(&pod["metadata"]["labels"]["component"])) else {
            continue;
        };
        let container = &pod["spec"]["containers"][0];
        let mut words = items(&container["command"])
            .iter()
            .chain(items(&container["args"]))
            .map(text)
            .peekable();
        let mut carried: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        while let Some(word) = words.next() {
            let Some(flag) = word.strip_prefix("--") else {
                continue;
            };
            let (name, value) = flag.split_once('=').unwrap_or_else(|| {
                (
                    flag,
                    words.next_if(|it| !it.starts_with('-')).unwrap_or("true"),
                )
            });
            let own = match name {
                "service-cluster-ip-range" => "service-cidr",
                "cluster-cidr" => name,
                _ if SAME.split_whitespace().any(|same| same == name) => name,
                _ if is_not_needed(&format!("{name}={value}")) => continue,
                _ => {
                    report.refuse(
                        name,
                        format!("{program}'s flag --{name}={value} does not carry over"),
                    );
                    continue;
                }
            };
            carried.entry(own).or_default().push(value.to_owned());
        }
        carried
            .into_iter()
            .for_each(|(name, values)| settings.set_default(name, values));
    }
    if !unseen.is_empty() {
        report.note(
            "flags",
            &format!(
                "the flags of {} were not checked, because kube-system has no such pod",
                Vec::from_iter(unseen).join(", ")
            ),
        );
    }
}

fn is_not_needed(flag: &str) -> bool {
    NOT_NEEDED.split_whitespace().any(|pattern| {
        pattern
            .strip_suffix('*')
            .map_or(pattern == flag, |start| flag.starts_with(start))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_flag_is_carried_over_not_needed_or_refused() {
        for (words, carried, refused) in [
            (
                "--etcd-servers=x --allow-privileged --enable-admission-plugins=NodeRestriction",
                json!({}),
                "",
            ),
            (
                "--service-account-issuer=a --service-account-issuer b",
                json!({"service-account-issuer": ["a", "b"]}),
                "",
            ),
            (
                "--service-cluster-ip-range=10.96.0.0/12",
                json!({"service-cidr": ["10.96.0.0/12"]}),
                "",
            ),
            (
                "--service-node-port-range=80-32767 --oidc-issuer-url=x",
                json!({}),
                "service-node-port-range oidc-issuer-url",
            ),
            (
                "--enable-admission-plugins=NodeRestriction,AlwaysPullImages",
                json!({}),
                "enable-admission-plugins",
            ),
        ] {
            let metadata = json!({"namespace": "kube-system", "name": "a", "labels": {"component": "kube-apiserver"}});
            let pod = json!({"metadata": metadata, "spec": {"containers": [{"command": ["kube-apiserver"], "args": Vec::from_iter(words.split(' '))}]}});
            let (mut settings, mut report) = (Settings::default(), Report::default());
            carry_over(&Snapshot::of([("pods", pod)]), &mut settings, &mut report);
            assert_eq!(json!(settings.flags), carried);
            assert_eq!(
                Vec::from_iter(report.refusals.into_iter().map(|it| it.name)).join(" "),
                refused
            );
        }
    }
}

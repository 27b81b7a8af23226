//! Reads the flags of the control plane's static pods. Each is carried over, is not needed, or is refused; none is dropped silently.

use super::report::Report;
use super::settings::Settings;
use crate::source::Snapshot;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use types::json::{items, text};

use admission::plugins::node_port_range::{ANNOTATION, NodePortRange};

const API_PORT: u16 = 6443;

/// `reckon server` has these under the same names.
const SAME: &str = "admission-control-config-file api-audiences audit-log-maxage audit-log-maxbackup audit-log-maxsize audit-log-path \
    audit-policy-file audit-webhook-config-file authentication-config authentication-token-webhook-config-file authorization-config \
    authorization-mode authorization-webhook-config-file authorization-webhook-version enable-bootstrap-token-auth kubelet-certificate-authority \
    service-account-issuer service-account-jwks-uri service-account-max-token-expiration";

/// Patterns of `NAME=VALUE` that wire the programs together, or that say what Reckon does anyway.
const NOT_NEEDED: &str = "advertise-address=* allocate-node-cidrs=* allow-privileged=true anonymous-auth=* authentication-kubeconfig=* authorization-kubeconfig=* \
    bind-address=* client-ca-file=* cluster-name=* cluster-signing-cert-file=* cluster-signing-key-file=* controllers=*,bootstrapsigner,tokencleaner \
    enable-admission-plugins=NodeRestriction enable-aggregator-routing=* encryption-provider-config-automatic-reload=* etcd-* kube-api-* kubeconfig=* \
    kubelet-client-* kubelet-preferred-address-types=* leader-elect* node-cidr-mask-size=24 profiling=* proxy-client-* requestheader-* root-ca-file=* \
    secure-port=* service-account-key-file=* service-account-private-key-file=* service-account-signing-key-file=* \
    tls-cert-file=* tls-private-key-file=* use-service-account-credentials=* v=*";

/// The range is an annotation here, which the import copies with its namespace.
fn check_node_ports(snapshot: &Snapshot, flag: &str, report: &mut Report) {
    let range = NodePortRange::of_namespace(&snapshot.get("namespaces", "", "kube-system"));
    let why = match NodePortRange::parse(flag).and_then(|it| it.own_port(&[API_PORT])) {
        Some((port, user)) => format!("it covers {port}, the port of {user}"),
        None if NodePortRange::parse(flag) == Some(range) => return,
        None => format!("first run 'kubectl annotate namespace kube-system {ANNOTATION}={flag}'"),
    };
    report.refuse(
        "service-node-port-range",
        format!(
            "kube-apiserver's flag --service-node-port-range={flag} does not carry over: {why}"
        ),
    );
}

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
        let flags = flags_of(&pod);
        let mut carried: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for &(name, value) in &flags {
            let own = match name {
                "service-cluster-ip-range" => "service-cidr",
                "cluster-cidr" => name,
                "encryption-provider-config" => {
                    super::encryption::check(&on_host(&pod, value), report);
                    continue;
                }
                "service-node-port-range" => {
                    check_node_ports(snapshot, value, report);
                    continue;
                }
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
            carried.entry(own).or_default().push(on_host(&pod, value));
        }
        carried
            .into_iter()
            .for_each(|(name, values)| settings.set_default(name, values));
        if program == "kube-apiserver" {
            keep_exposure(&BTreeMap::from_iter(flags), settings, report);
        }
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

fn flags_of(pod: &Value) -> Vec<(&str, &str)> {
    let (container, mut flags) = (&pod["spec"]["containers"][0], Vec::new());
    let mut words = items(&container["command"])
        .iter()
        .chain(items(&container["args"]))
        .map(text)
        .peekable();
    while let Some(word) = words.next() {
        flags.extend(word.strip_prefix("--").map(|flag| {
            flag.split_once('=').unwrap_or_else(|| {
                (
                    flag,
                    words.next_if(|it| !it.starts_with('-')).unwrap_or("true"),
                )
            })
        }));
    }
    flags
}

/// Translates a path through the pod's innermost mount that has it. Any other value stays as it is.
fn on_host(pod: &Value, value: &str) -> String {
    let translated = items(&pod["spec"]["containers"][0]["volumeMounts"])
        .iter()
        .filter_map(|mount| {
            let rest = Path::new(value)
                .strip_prefix(text(&mount["mountPath"]))
                .ok()?;
            let volume = items(&pod["spec"]["volumes"])
                .iter()
                .find(|it| it["name"] == mount["name"])?;
            let path = Path::new(volume["hostPath"]["path"].as_str()?)
                .join(text(&mount["subPath"]))
                .join(rest);
            Some((
                rest.as_os_str().len(),
                path.components().as_path().display().to_string(),
            ))
        });
    translated
        .min()
        .map_or_else(|| value.to_owned(), |(_, path)| path)
}

/// Where Reckon's defaults are more open than the source.
fn keep_exposure(flags: &BTreeMap<&str, &str>, settings: &mut Settings, report: &mut Report) {
    settings.set_default("enable-bootstrap-token-auth", [false]);
    settings.port = flags.get("secure-port").and_then(|it| it.parse().ok());
    match flags.get("bind-address") {
None | Some(&("0.0.0.0" | "::")) => {}
own if own == flags.get("advertise-address") => settings.binds_own_address = true,
Some(other) => report.refuse("bind-address", format!("kube-apiserver listens only on {other}, which it does not advertise, and Reckon would listen on all addresses")),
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
                "--audit-policy-file=/in/policy --audit-log-path=/inner",
                json!({"audit-policy-file": ["/host/policy"], "audit-log-path": ["/inner"]}),
                "",
            ),
            (
                "--bind-address=10.0.0.1 --advertise-address=10.0.0.1",
                json!({}),
                "",
            ),
            (
                "--bind-address=127.0.0.1 --encryption-provider-config=/in/absent",
                json!({}),
                "encryption bind-address",
            ),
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
            let pod = json!({"metadata": metadata, "spec": {"volumes": [{"name": "v", "hostPath": {"path": "/host"}}],
                "containers": [{"volumeMounts": [{"name": "v", "mountPath": "/in"}], "command": ["kube-apiserver"], "args": Vec::from_iter(words.split(' '))}]}});
            let (mut settings, mut report) = (Settings::default(), Report::default());
            carry_over(&Snapshot::of([("pods", pod)]), &mut settings, &mut report);
            assert_eq!(
                settings
                    .flags
                    .remove("enable-bootstrap-token-auth")
                    .unwrap(),
                ["false"]
            );
            assert_eq!(json!(settings.flags), carried);
            assert_eq!(
                Vec::from_iter(report.refusals.into_iter().map(|it| it.name)).join(" "),
                refused
            );
        }
    }
}

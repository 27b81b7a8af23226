//! The checks of the baseline standard. A check stands back where the restricted standard has a stricter one for the same field.

use super::subject::{Check, Findings, Subject, Violation, counted, listing, named, quoted, uses};
use encoding::go::go_quote;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{entries, items, text};

pub(super) const CHECKS: [Check; 12] = [
    app_armor,
    capabilities,
    host_namespaces,
    host_paths,
    host_ports,
    probe_hosts,
    privileged,
    proc_mount,
    se_linux,
    seccomp,
    sysctls,
    host_process,
];

const DEFAULT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
/// Each with the minor release from which it is allowed.
const SE_LINUX_TYPES: [(&str, u32); 5] = [
    ("", 0),
    ("container_t", 0),
    ("container_init_t", 0),
    ("container_kvm_t", 0),
    ("container_engine_t", 31),
];
const SYSCTLS: [(&str, u32); 14] = [
    ("kernel.shm_rmid_forced", 0),
    ("net.ipv4.ip_local_port_range", 0),
    ("net.ipv4.ip_unprivileged_port_start", 0),
    ("net.ipv4.ping_group_range", 0),
    ("net.ipv4.tcp_syncookies", 0),
    ("net.ipv4.ip_local_reserved_ports", 27),
    ("net.ipv4.tcp_fin_timeout", 29),
    ("net.ipv4.tcp_keepalive_intvl", 29),
    ("net.ipv4.tcp_keepalive_probes", 29),
    ("net.ipv4.tcp_keepalive_time", 29),
    ("net.ipv4.tcp_rmem", 32),
    ("net.ipv4.tcp_wmem", 32),
    ("net.ipv4.tcp_notsent_lowat", 37),
    ("net.ipv4.tcp_slow_start_after_idle", 37),
];

fn is_allowed(pod: &Subject, table: &[(&str, u32)], name: &str) -> bool {
    table
        .iter()
        .any(|(allowed, since)| *allowed == name && pod.since(*since))
}

/// Of a seccomp or AppArmor profile.
fn is_unconfined(profile_type: &Value) -> bool {
    !matches!(
        profile_type.as_str(),
        None | Some("RuntimeDefault" | "Localhost")
    )
}

fn app_armor(pod: &Subject) -> Option<Violation> {
    let found = pod.find_anywhere("/appArmorProfile/type", &is_unconfined);
    let annotations = entries(pod.annotations).filter(|(key, value)| {
        let profile = text(value);
        key.starts_with("container.apparmor.security.beta.kubernetes.io/")
            && !(matches!(profile, "" | "runtime/default") || profile.starts_with("localhost/"))
    });
    let annotations = BTreeSet::from_iter(
        annotations.map(|(key, value)| format!("{key}={}", go_quote(text(value)))),
    );
    let mut places = Vec::from_iter((!found.is_empty()).then(|| found.places()));
    places.extend((!annotations.is_empty()).then(|| counted("annotation", annotations.len())));
    let values = Vec::from_iter(found.values.into_iter().chain(annotations));
    (!values.is_empty()).then(|| Violation {
        reason: match values.len() {
            1 => "forbidden AppArmor profile",
            _ => "forbidden AppArmor profiles",
        },
        detail: format!(
            "{} must not set AppArmor profile type to {}",
            places.join(" and "),
            quoted(&values)
        ),
    })
}

fn capabilities(pod: &Subject) -> Option<Violation> {
    if pod.is_restricted() && pod.since(22) {
        return None;
    }
    added_capabilities(pod, "non-default capabilities", DEFAULT_CAPABILITIES)
}

/// `allowed` is separated by spaces.
pub(super) fn added_capabilities(
    pod: &Subject,
    reason: &'static str,
    allowed: &str,
) -> Option<Violation> {
    let found = pod.find(&|container| {
        let added = items(&container["securityContext"]["capabilities"]["add"])
            .iter()
            .map(text);
        let forbidden = added.filter(|name| !allowed.split(' ').any(|one| one == *name));
        forbidden.map(str::to_owned).collect()
    });
    let names = found.quoted_values();
    found.report(
        reason,
        &format!("must not include {names} in securityContext.capabilities.add"),
    )
}

fn host_namespaces(pod: &Subject) -> Option<Violation> {
    let shared = ["hostNetwork", "hostPID", "hostIPC"]
        .into_iter()
        .filter(|field| pod.spec[field] == true);
    let shared = Vec::from_iter(shared.map(|field| format!("{field}=true")));
    listing("host namespaces", &shared, ", ")
}

fn host_paths(pod: &Subject) -> Option<Violation> {
    let volumes = items(&pod.spec["volumes"])
        .iter()
        .filter(|volume| !volume["hostPath"].is_null());
    let names = Vec::from_iter(volumes.map(|volume| text(&volume["name"]).to_owned()));
    (!names.is_empty() && !pod.is_restricted()).then(|| Violation {
        reason: "hostPath volumes",
        detail: named("volume", &names),
    })
}

fn host_ports(pod: &Subject) -> Option<Violation> {
    let found = pod.find(&|container| {
        let ports = items(&container["ports"])
            .iter()
            .filter_map(|port| port["hostPort"].as_i64());
        ports
            .filter(|port| *port != 0)
            .map(|port| port.to_string())
            .collect()
    });
    let ports = Vec::from_iter(found.values.iter().map(String::as_str)).join(", ");
    report_use(&found, "hostPort", &ports)
}

fn probe_hosts(pod: &Subject) -> Option<Violation> {
    let found = pod.find(&|container| {
        let probes =
            ["livenessProbe", "readinessProbe", "startupProbe"].map(|probe| &container[probe]);
        let hooks = ["postStart", "preStop"].map(|hook| &container["lifecycle"][hook]);
        let handlers = probes.into_iter().chain(hooks);
        let hosts = handlers
            .flat_map(|handler| ["httpGet", "tcpSocket"].map(|how| text(&handler[how]["host"])));
        hosts
            .filter(|host| !host.is_empty())
            .map(str::to_owned)
            .collect()
    });
    let mut found = pod.since(34).then_some(found)?;
    found.containers.sort();
    report_use(&found, "probe or lifecycle host", &found.quoted_values())
}

fn report_use(found: &Findings, noun: &'static str, values: &str) -> Option<Violation> {
    let (verb, nouns) = (
        uses(found.containers.len()),
        counted(noun, found.values.len()),
    );
    found.report(noun, &format!("{verb} {nouns} {values}"))
}

fn privileged(pod: &Subject) -> Option<Violation> {
    let found = pod.find_in_containers("/privileged", &|value| *value == true);
    found.report("privileged", "must not set securityContext.privileged=true")
}

fn proc_mount(pod: &Subject) -> Option<Violation> {
    if pod.is_exempt_by_user_namespace() || (pod.is_restricted() && pod.since(35)) {
        return None;
    }
    unmasked_proc(pod)
}

pub(super) fn unmasked_proc(pod: &Subject) -> Option<Violation> {
    let found = pod.find_in_containers("/procMount", &|value| {
        !value.is_null() && value != "Default"
    });
    let types = found.quoted_values();
    found.report(
        "procMount",
        &format!("must not set securityContext.procMount to {types}"),
    )
}

fn se_linux(pod: &Subject) -> Option<Violation> {
    let is_forbidden = |name: &Value| !is_allowed(pod, &SE_LINUX_TYPES, text(name));
    let is_set = |name: &Value| !text(name).is_empty();
    let found = pod.find_anywhere("/seLinuxOptions", &|options| {
        is_forbidden(&options["type"]) || is_set(&options["user"]) || is_set(&options["role"])
    });
    let types = Vec::from_iter(
        pod.find_anywhere("/seLinuxOptions/type", &is_forbidden)
            .values,
    );
    let mut problems = Vec::from_iter((!types.is_empty()).then(|| named("type", &types)));
    for field in ["user", "role"] {
        if !pod
            .find_anywhere(&format!("/seLinuxOptions/{field}"), &is_set)
            .is_empty()
        {
            problems.push(format!("{field} may not be set"));
        }
    }
    let problems = problems.join("; ");
    found.report(
        "seLinuxOptions",
        &format!("set forbidden securityContext.seLinuxOptions: {problems}"),
    )
}

fn seccomp(pod: &Subject) -> Option<Violation> {
    match (pod.since(19), pod.is_restricted()) {
        (false, _) => seccomp_annotations(pod),
        (true, false) => unconfined_seccomp(pod),
        (true, true) => None,
    }
}

pub(super) fn unconfined_seccomp(pod: &Subject) -> Option<Violation> {
    let found = pod.find_anywhere("/seccompProfile/type", &is_unconfined);
    let types = found.quoted_values();
    found.report(
        "seccompProfile",
        &format!("must not set securityContext.seccompProfile.type to {types}"),
    )
}

fn seccomp_annotations(pod: &Subject) -> Option<Violation> {
    let names = pod.containers().map(|container| text(&container["name"]));
    let keys = names.map(|name| format!("container.seccomp.security.alpha.kubernetes.io/{name}"));
    let keys = keys.chain(["seccomp.security.alpha.kubernetes.io/pod".to_owned()]);
    let mut forbidden = Vec::from_iter(keys.filter_map(|key| {
        let profile = pod.annotations[&key].as_str()?;
        let is_confined = matches!(profile, "runtime/default" | "docker/default")
            || profile.starts_with("localhost/");
        (!is_confined).then(|| format!("{key}={}", go_quote(profile)))
    }));
    forbidden.sort();
    (!forbidden.is_empty()).then(|| Violation {
        reason: "seccompProfile",
        detail: format!(
            "forbidden {} {}",
            counted("annotation", forbidden.len()),
            forbidden.join(", ")
        ),
    })
}

fn sysctls(pod: &Subject) -> Option<Violation> {
    let names = items(&pod.spec["securityContext"]["sysctls"])
        .iter()
        .map(|sysctl| text(&sysctl["name"]));
    let forbidden = Vec::from_iter(
        names
            .filter(|name| !is_allowed(pod, &SYSCTLS, name))
            .map(str::to_owned),
    );
    listing("forbidden sysctls", &forbidden, ", ")
}

fn host_process(pod: &Subject) -> Option<Violation> {
    let found = pod.find_anywhere("/windowsOptions/hostProcess", &|value| *value == true);
    found.report(
        "hostProcess",
        "must not set securityContext.windowsOptions.hostProcess=true",
    )
}

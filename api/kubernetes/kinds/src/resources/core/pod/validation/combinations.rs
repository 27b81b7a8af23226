//! Rules that join a pod's isolation, host name and volumes with its other fields.

use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;

use super::volume::{descending, no_way_up};
use crate::resources::checks::Findings;

const MAX_HOSTNAME_BYTES: usize = 64;
const WITH_USER_NAMESPACE: &str = "when `hostUsers` is false";

pub fn of_pod(spec: &Value, path: &str, found: &mut Findings) {
    let (context, at) = (&spec["securityContext"], format!("{path}.securityContext"));
    for (key, supported) in [
        ("supplementalGroupsPolicy", &["Merge", "Strict"][..]),
        // MountOption is refused, because no volume is mounted with an SELinux context.
        ("seLinuxChangePolicy", &["Recursive"]),
    ] {
        if let Some(policy) = context[key].as_str().filter(|it| !supported.contains(it)) {
            found.not_supported(format!("{at}.{key}"), policy, supported);
        }
    }
    seccomp_path(context, &at, found);
    if spec["hostUsers"] == false {
        for (key, shown) in [
            ("hostNetwork", "hostNetwork"),
            ("hostPID", "HostPID"),
            ("hostIPC", "HostIPC"),
        ] {
            if spec[key] == true {
                found.forbidden(format!("{path}.{shown}"), WITH_USER_NAMESPACE);
            }
        }
    }
    hostname_override(spec, path, found);
    for key in ["initContainers", "containers", "ephemeralContainers"] {
        for (index, container) in items(&spec[key]).iter().enumerate() {
            of_container(container, spec, &format!("{path}.{key}[{index}]"), found);
        }
    }
}

fn hostname_override(spec: &Value, path: &str, found: &mut Findings) {
    let Some(name) = spec["hostnameOverride"].as_str() else {
        return;
    };
    let at = format!("{path}.hostnameOverride");
    for key in ["setHostnameAsFQDN", "hostNetwork"] {
        if spec[key] == true {
            found.forbidden(&*at, format!("may not be specified when {key} is true"));
        }
    }
    if name.len() > MAX_HOSTNAME_BYTES {
        found.too_long(&*at, MAX_HOSTNAME_BYTES);
    }
    found.all(&at, name, names::subdomain(name));
}

fn seccomp_path(context: &Value, path: &str, found: &mut Findings) {
    let name = text(&context["seccompProfile"]["localhostProfile"]);
    if !name.is_empty() {
        descending(
            name,
            &format!("{path}.seccompProfile.localhostProfile"),
            found,
        );
    }
}

fn of_container(container: &Value, spec: &Value, path: &str, found: &mut Findings) {
    let (context, at) = (
        &container["securityContext"],
        format!("{path}.securityContext"),
    );
    seccomp_path(context, &at, found);
    if context["procMount"] == "Unmasked" && spec["hostUsers"] != false {
        let why = "`hostUsers` must be false to use `Unmasked`";
        found.invalid(format!("{at}.procMount"), "Unmasked", why);
    }
    for mount in items(&container["volumeMounts"]) {
        if let Some(mode) = mount["recursiveReadOnly"].as_str() {
            let at = format!("{path}.volumeMounts.recursiveReadOnly");
            recursive_read_only(mode, mount, &at, found);
        }
    }
    for (index, variable) in items(&container["env"]).iter().enumerate() {
        let file = &variable["valueFrom"]["fileKeyRef"];
        if !file.is_null() {
            let at = format!("{path}.env[{index}].valueFrom.fileKeyRef");
            env_file(file, spec, &at, found);
        }
    }
    if !items(&container["volumeDevices"]).is_empty() {
        devices(container, spec, &format!("{path}.volumeDevices"), found);
    }
}

fn recursive_read_only(mode: &str, mount: &Value, path: &str, found: &mut Findings) {
    match mode {
        "Disabled" => {}
        "Enabled" | "IfPossible" => {
            if mount["readOnly"] != true {
                found.forbidden(path, "may only be specified when readOnly is true");
            }
            if !matches!(mount["mountPropagation"].as_str(), None | Some("None")) {
                let why = "may only be specified when mountPropagation is None or not specified";
                found.forbidden(path, why);
            }
        }
        _ => found.not_supported(path, mode, &["Disabled", "Enabled", "IfPossible"]),
    }
}

fn volume<'a>(spec: &'a Value, name: &str) -> Option<&'a Value> {
    items(&spec["volumes"]).iter().find(|it| it["name"] == name)
}

fn env_file(file: &Value, spec: &Value, path: &str, found: &mut Findings) {
    let (name, at) = (text(&file["volumeName"]), format!("{path}.volumeName"));
    match volume(spec, name) {
        _ if name.is_empty() => found.required(at, ""),
        None => found.not_found(at, name),
        Some(volume) if volume["emptyDir"].is_null() => {
            found.invalid(at, name, "referenced volume must be of type emptyDir");
        }
        Some(_) => {}
    }
    match text(&file["path"]) {
        "" => found.required(format!("{path}.path"), ""),
        name => no_way_up(name, &format!("{path}.path"), found),
    }
}

fn devices(container: &Value, spec: &Value, path: &str, found: &mut Findings) {
    if spec["hostUsers"] == false {
        found.forbidden(path, WITH_USER_NAMESPACE);
    }
    let mounts = items(&container["volumeMounts"]);
    let (mut seen_names, mut seen_paths) = (BTreeSet::new(), BTreeSet::new());
    for (index, device) in items(&container["volumeDevices"]).iter().enumerate() {
        let (name, at) = (text(&device["name"]), format!("{path}[{index}].name"));
        match volume(spec, name) {
            _ if name.is_empty() => found.required(at, ""),
            _ if !seen_names.insert(name) => found.invalid(at, name, "must be unique"),
            Some(it) if it["persistentVolumeClaim"].is_null() && it["ephemeral"].is_null() => {
                let why = "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
                found.invalid(at, name, why);
            }
            Some(_) if mounts.iter().any(|mount| mount["name"] == name) => {
                found.invalid(at, name, "must not already exist in volumeMounts");
            }
            _ => {}
        }
        let (file, at) = (
            text(&device["devicePath"]),
            format!("{path}[{index}].devicePath"),
        );
        if file.is_empty() {
            found.required(at, "");
        } else if !seen_paths.insert(file) {
            found.invalid(at, file, "must be unique");
        } else if file.split('/').any(|part| part == "..") {
            found.invalid(at, file, "can not contain backsteps ('..')");
        } else if mounts.iter().any(|mount| mount["mountPath"] == file) {
            found.invalid(at, file, "must not already exist as a path in volumeMounts");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::recorded::messages;
    use serde_json::json;

    #[test]
    fn each_rule_names_its_field() {
        let with = |container: Value| {
            let volumes =
                json!([{"name": "e", "emptyDir": {}}, {"name": "c", "persistentVolumeClaim": {}}]);
            json!({"containers": [container], "volumes": volumes})
        };
        let context = |context: Value| json!({"securityContext": context});
        let unmasked = || context(json!({"procMount": "Unmasked"}));
        let file = |volume: &str, path: &str| {
            with(
                json!({"env": [{"valueFrom": {"fileKeyRef": {"volumeName": volume, "path": path}}}]}),
            )
        };
        let device = |name: &str, path: &str| {
            with(json!({"volumeDevices": [{"name": name, "devicePath": path}]}))
        };
        let mount = |mount: Value| with(json!({"volumeMounts": [mount]}));
        #[rustfmt::skip]
        let rows = [
            (json!({"hostUsers": false, "containers": [unmasked()]}), ""),
            (with(unmasked()), "spec.containers[0].securityContext.procMount `hostUsers` must be false"),
            (json!({"hostUsers": false, "hostPID": true}), "spec.HostPID when `hostUsers` is false"),
            (json!({"hostnameOverride": "a.b"}), ""),
            (json!({"hostnameOverride": "a", "hostNetwork": true}), "spec.hostnameOverride may not be specified when hostNetwork"),
            (json!({"hostnameOverride": "a".repeat(65)}), "spec.hostnameOverride may not be more than 64"),
            (context(json!({"supplementalGroupsPolicy": "strict"})), "spec.securityContext.supplementalGroupsPolicy supported"),
            (context(json!({"seLinuxChangePolicy": "MountOption"})), "spec.securityContext.seLinuxChangePolicy supported"),
            (context(json!({"seccompProfile": {"localhostProfile": "/a"}})), "spec.securityContext.seccompProfile.localhostProfile must be a relative"),
            (mount(json!({"recursiveReadOnly": "Enabled", "readOnly": true})), ""),
            (mount(json!({"recursiveReadOnly": "Enabled"})), "spec.containers[0].volumeMounts.recursiveReadOnly may only be specified when readOnly"),
            (file("e", "a"), ""),
            (file("c", "a"), "spec.containers[0].env[0].valueFrom.fileKeyRef.volumeName referenced volume must be"),
            (file("e", "../a"), "spec.containers[0].env[0].valueFrom.fileKeyRef.path must not contain"),
            (device("c", "/dev/a"), ""),
            (device("e", "/dev/a"), "spec.containers[0].volumeDevices[0].name can only use"),
            (device("c", "/dev/.."), "spec.containers[0].volumeDevices[0].devicePath can not contain"),
        ];
        for (spec, expected) in rows {
            let mut found = Findings::new();
            of_pod(&spec, "spec", &mut found);
            let expected = Vec::from_iter((!expected.is_empty()).then_some(expected));
            messages(&spec.to_string(), found.0, &expected);
        }
    }
}

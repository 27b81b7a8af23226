//! Writes containerd's configuration: version 2 for containerd 1.6 and 1.7, version 3 for 2.x.

use std::path::Path;

use super::{Installed, OOM_SCORE_ADJ};
use crate::runtime::options::{HandlerConfig, RUNC_SHIM};

pub(super) struct Settings<'a> {
    pub installed: &'a Installed,
    pub root: &'a Path,
    pub state: &'a Path,
    pub socket: &'a Path,
    pub cni_conf: &'a Path,
    pub registries: &'a Path,
    pub systemd_cgroups: bool,
    pub sandbox_image: &'a str,
    pub snapshotter: &'a str,
    /// Without CAP_SYS_RESOURCE, runc fails on a container whose OOM score is below its own.
    pub can_lower_oom_score: bool,
    pub se_linux: bool,
    pub handlers: &'a [HandlerConfig],
}

pub(super) fn render(settings: &Settings<'_>) -> String {
    let quote = |path: &Path| toml_string(&path.to_string_lossy());
    let version = (settings.installed.major, settings.installed.minor);
    let plugin = |name: &str| format!("plugins.\"io.containerd.{name}\"");
    let server = plugin("grpc.v1.cri");
    // containerd 2 splits the CRI plugin in three.
    let (format, images, runtime) = if version >= (2, 0) {
        (3, plugin("cri.v1.images"), plugin("cri.v1.runtime"))
    } else {
        (2, server.clone(), server.clone())
    };
    let mut config = Tables::default();
    config.set("", "version", format);
    config.set("", "root", quote(settings.root));
    config.set("", "state", quote(settings.state));
    // The opt plugin makes /opt/containerd, and NRI listens on one path for the whole machine: neither is ours alone.
    config.set(
        "",
        "disabled_plugins",
        r#"["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]"#,
    );
    if settings.can_lower_oom_score {
        config.set("", "oom_score", OOM_SCORE_ADJ);
    }
    config.set("grpc", "address", quote(settings.socket));
    config.set(&server, "stream_server_address", toml_string("127.0.0.1"));
    config.set(&server, "stream_server_port", toml_string("0"));
    config.set(
        &runtime,
        "restrict_oom_score_adj",
        !settings.can_lower_oom_score,
    );
    // The agent sends huge page limits only if the kernel has the controller.
    config.set(&runtime, "disable_hugetlb_controller", false);
    config.set(&runtime, "enable_selinux", settings.se_linux);
    // Earlier versions lack CDI, and later ones have it on.
    if version == (1, 7) {
        config.set(&runtime, "enable_cdi", true);
    }

    let (containerd, cni) = (format!("{runtime}.containerd"), format!("{runtime}.cni"));
    let runc = format!("{containerd}.runtimes.runc");
    config.set(&containerd, "default_runtime_name", toml_string("runc"));
    config.set(&runc, "runtime_type", toml_string(RUNC_SHIM));
    config.set(
        &format!("{runc}.options"),
        "SystemdCgroup",
        settings.systemd_cgroups,
    );
    for handler in settings.handlers {
        let table = format!("{containerd}.runtimes.{}", handler.name);
        config.set(&table, "runtime_type", toml_string(&handler.runtime_type));
        if handler.runtime_type == RUNC_SHIM {
            config.set(
                &format!("{table}.options"),
                "SystemdCgroup",
                settings.systemd_cgroups,
            );
        }
        if let Some(binary) = &handler.binary {
            config.set(
                &format!("{table}.options"),
                "BinaryName",
                toml_string(binary),
            );
        }
    }
    config.set(&cni, "conf_dir", quote(settings.cni_conf));
    config.set(&cni, "max_conf_num", 1);
    config.set(
        &format!("{images}.registry"),
        "config_path",
        quote(settings.registries),
    );

    // Without these, a power cut leaves the files of a new image empty. Versions that lack them ignore them.
    config.set(&images, "image_pull_with_sync_fs", true);
    config.set(&plugin("service.v1.diff-service"), "sync_fs", true);
    let (image, snapshotter) = (
        toml_string(settings.sandbox_image),
        toml_string(settings.snapshotter),
    );
    if version >= (2, 0) {
        config.set(&images, "snapshotter", snapshotter);
        config.set(&format!("{images}.pinned_images"), "sandbox", image);
    } else {
        config.set(&containerd, "snapshotter", snapshotter);
        config.set(&images, "sandbox_image", image);
    }
    let cni_bin = quote(&settings.installed.cni_bin);
    if version >= (2, 1) {
        config.set(&cni, "bin_dirs", format!("[{cni_bin}]"));
        // The transfer service, the default since 2.1, unpacks only for overlayfs unless it is configured separately.
        config.set(&images, "use_local_image_pull", true);
    } else {
        config.set(&cni, "bin_dir", cni_bin);
    }
    config.text()
}

/// The lines of each TOML table. Sorted by name, the top level comes first and a table precedes its subtables.
#[derive(Default)]
struct Tables(std::collections::BTreeMap<String, String>);

impl Tables {
    fn set(&mut self, table: &str, key: &str, value: impl std::fmt::Display) {
        let lines = self.0.entry(table.to_owned()).or_default();
        lines.push_str(&format!("{key} = {value}\n"));
    }

    fn text(self) -> String {
        let table = |(name, lines): (String, String)| match name.as_str() {
            "" => lines,
            _ => format!("\n[{name}]\n{lines}"),
        };
        self.0.into_iter().map(table).collect()
    }
}

/// A basic string: TOML's escapes are a superset of what a path needs.
fn toml_string(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parsed(major: u32, minor: u32, can_lower_oom_score: bool) -> Value {
        let installed = Installed {
            containerd: "/usr/bin/containerd".into(),
            ctr: "/usr/bin/ctr".into(),
            cni_bin: "/usr/lib/cni".into(),
            major,
            minor,
        };
        let text = render(&Settings {
            installed: &installed,
            root: Path::new("/d \"x\"/root"),
            state: Path::new("/d/state"),
            socket: Path::new("/d/c.sock"),
            cni_conf: Path::new("/d/cni"),
            registries: Path::new("/d/registries"),
            systemd_cgroups: true,
            sandbox_image: "localhost/pause:1",
            snapshotter: "native",
            can_lower_oom_score,
            se_linux: true,
            handlers: &["crun=/bin/crun", "gvisor=io.containerd.runsc.v1"]
                .map(|it| it.parse().unwrap()),
        });
        toml::from_str(&text).unwrap()
    }

    fn runtimes() -> Value {
        json!({
            "runc": {"runtime_type": "io.containerd.runc.v2", "options": {"SystemdCgroup": true}},
            "crun": {"runtime_type": "io.containerd.runc.v2", "options": {"SystemdCgroup": true, "BinaryName": "/bin/crun"}},
            "gvisor": {"runtime_type": "io.containerd.runsc.v1"},
        })
    }

    #[test]
    fn containerd_1_has_one_cri_plugin() {
        for minor in [6, 7] {
            let config = parsed(1, minor, true);
            assert_eq!(config["version"], 2);
            assert_eq!(config["root"], "/d \"x\"/root");
            assert_eq!(config["grpc"]["address"], "/d/c.sock");
            let mut expected = json!({"io.containerd.service.v1.diff-service": {"sync_fs": true}, "io.containerd.grpc.v1.cri": {
                "image_pull_with_sync_fs": true,
                "sandbox_image": "localhost/pause:1", "restrict_oom_score_adj": false, "enable_selinux": true, "disable_hugetlb_controller": false,
                "stream_server_address": "127.0.0.1", "stream_server_port": "0",
                "containerd": {"snapshotter": "native", "default_runtime_name": "runc", "runtimes": runtimes()},
                "cni": {"bin_dir": "/usr/lib/cni", "conf_dir": "/d/cni", "max_conf_num": 1},
                "registry": {"config_path": "/d/registries"},
            }});
            if minor == 7 {
                expected["io.containerd.grpc.v1.cri"]["enable_cdi"] = json!(true);
            }
            assert_eq!(config["plugins"], expected);
        }
    }

    #[test]
    fn containerd_2_gets_bin_dirs_from_2_1_on() {
        for (minor, key, value) in [
            (0, "bin_dir", json!("/usr/lib/cni")),
            (1, "bin_dirs", json!(["/usr/lib/cni"])),
            (2, "bin_dirs", json!(["/usr/lib/cni"])),
        ] {
            let config = parsed(2, minor, true);
            assert_eq!(config["version"], 3);
            let mut expected = json!({
                "io.containerd.grpc.v1.cri": {"stream_server_address": "127.0.0.1", "stream_server_port": "0"},
                "io.containerd.service.v1.diff-service": {"sync_fs": true},
                "io.containerd.cri.v1.images": {
                    "image_pull_with_sync_fs": true,
                    "snapshotter": "native", "pinned_images": {"sandbox": "localhost/pause:1"},
                    "registry": {"config_path": "/d/registries"},
                },
                "io.containerd.cri.v1.runtime": {
                    "restrict_oom_score_adj": false, "enable_selinux": true, "disable_hugetlb_controller": false,
                    "containerd": {"default_runtime_name": "runc", "runtimes": runtimes()},
                    "cni": {key: value, "conf_dir": "/d/cni", "max_conf_num": 1},
                },
            });
            if minor > 0 {
                expected["io.containerd.cri.v1.images"]["use_local_image_pull"] = json!(true);
            }
            assert_eq!(config["plugins"], expected, "2.{minor}");
        }
    }

    #[test]
    fn oom_scores_are_restricted_only_where_they_cannot_be_lowered() {
        for (can_lower, score) in [(true, json!(-999)), (false, Value::Null)] {
            let config = parsed(1, 6, can_lower);
            assert_eq!(config["oom_score"], score);
            assert_eq!(
                config["plugins"]["io.containerd.grpc.v1.cri"]["restrict_oom_score_adj"],
                !can_lower
            );
        }
    }
}

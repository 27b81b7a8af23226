//! Turns the old servers' settings into the new cluster's configuration files and start commands.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use apiserver::secrets::KeyFile;
use archive::recovery_key::{Bundle, ServerSettings};
use serde::Serialize;
use settings::table;
use toml::Value;

use crate::cli::server::saved_retention;
use crate::{address, files};
use client::output::{escape, shell_quote};

pub(super) const DIRECTORY: &str = "settings";
const DRILL_ADDRESS: &str = "127.0.0.1:16443";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    name: String,
    address: String,
    /// For a shell.
    command: String,
    /// The same flags, for `--config`.
    config_file: PathBuf,
    #[serde(skip)]
    files: Vec<(PathBuf, String)>,
}

/// The first is to run on `data_dir`: the old server of this machine, if there is one. Writes nothing.
pub fn plan(bundles: &[Bundle], data_dir: &Path, has_ca: bool) -> Result<Vec<Server>> {
    let data_dir =
        std::path::absolute(data_dir).context("failed to resolve the data directory's path")?;
    let mut bundles = Vec::from_iter(bundles);
    bundles.sort_by_cached_key(|it| rank(&it.settings, &data_dir));
    let server = |bundle: &&Bundle| server(bundle, bundles[0], &data_dir, has_ca);
    bundles.iter().map(server).collect()
}

/// The least is the first server.
fn rank(settings: &ServerSettings, data_dir: &Path) -> (bool, bool) {
    (
        !is_this_machine(settings),
        Path::new(&settings.data_dir) != data_dir,
    )
}

/// Leaves out the flags that the recovered ClusterSettings stand for. A bundle from before format level 11 keeps all.
pub fn without_inherited(mut bundles: Vec<Bundle>) -> Vec<Bundle> {
    for Bundle {
        settings, shared, ..
    } in &mut bundles
    {
        let Some(shared) = shared else {
            continue;
        };
        let is_kept = |flag: &String| {
            table::flag(flag).and_then(|it| it.setting()).is_none()
                || shared.overrides.contains(flag)
        };
        // The command line takes a flag only with those that it requires.
        let mut kept = Vec::from_iter(
            settings
                .flags
                .keys()
                .chain(settings.file_flags.keys())
                .filter(|it| is_kept(it))
                .cloned(),
        );
        let mut index = 0;
        while let Some(flag) = kept.get(index) {
            let required = table::flag(flag)
                .and_then(|it| it.setting())
                .map_or_default(|it| it.requires);
            let new = required
                .iter()
                .filter(|it| !kept.iter().any(|known| known == *it));
            kept.extend(Vec::from_iter(new.map(|it| (*it).to_owned())));
            index += 1;
        }
        settings.flags.retain(|flag, _| kept.contains(flag));
        settings.file_flags.retain(|flag, _| kept.contains(flag));
    }
    bundles
}

/// If no old server was on this machine, gives the first one this machine's address, and says so. It needs a new certificate for that.
pub fn move_here(bundles: &mut [Bundle], data_dir: &Path) -> Result<Option<String>> {
    let data_dir =
        std::path::absolute(data_dir).context("failed to resolve the data directory's path")?;
    let all = bundles.iter_mut().map(|it| &mut it.settings);
    let first = all.min_by_key(|it| rank(it, &data_dir));
    let Some((first, ip)) = first
        .filter(|it| !is_this_machine(it))
        .zip(address::primary().ok())
    else {
        return Ok(None);
    };

    let port = first
        .advertise
        .rsplit(':')
        .next()
        .and_then(|it| it.parse().ok());
    let own = SocketAddr::new(ip, port.unwrap_or(address::DEFAULT_PORT));
    let old = std::mem::replace(&mut first.advertise, own.to_string());
    let mut listen = address::default_listener(&first.advertise);
    listen.set_port(own.port());
    first
        .flags
        .insert("listen".to_owned(), vec![listen.to_string()]);
    first
        .flags
        .retain(|flag, _| flag != "pod-facing-ip" && flag != "virtual-ip-interface");

    Ok(Some(format!(
        "\nThe old address {} is not this machine's, so the first server takes {own}. Agents and kubeconfigs find it only through a virtual \
         IP or a load balancer; to keep the old address, change --advertise before the first start.",
        escape(&old)
    )))
}

/// One server on loopback, without the settings that it would share with the cluster in use.
pub fn for_drill(mut bundles: Vec<Bundle>) -> Vec<Bundle> {
    bundles.truncate(1);
    for Bundle { settings, .. } in &mut bundles {
        let is_own = |flag: &str| {
            !["archive", "virtual-ip", "audit-", "pod-facing-ip"]
                .iter()
                .any(|it| flag.starts_with(it))
        };
        settings.flags.retain(|flag, _| is_own(flag));
        settings.file_flags.retain(|flag, _| is_own(flag));
        settings
            .flags
            .insert("listen".to_owned(), vec![DRILL_ADDRESS.to_owned()]);
        DRILL_ADDRESS.clone_into(&mut settings.advertise);
    }
    bundles
}

fn is_this_machine(settings: &ServerSettings) -> bool {
    let host = address::host_of(&settings.advertise);
    let mut addresses = settings.advertise.to_socket_addrs().into_iter().flatten();
    let has_own_name = |own: String| {
        let label = own.split('.').next();
        label == host.split('.').next() || label == Some(&settings.name)
    };
    addresses.any(|it| UdpSocket::bind((it.ip(), 0)).is_ok())
        || (host.parse::<std::net::IpAddr>().is_err()
            && address::hostname().is_ok_and(has_own_name))
}

fn server(bundle: &Bundle, first_bundle: &Bundle, data_dir: &Path, has_ca: bool) -> Result<Server> {
    let first = &first_bundle.settings;
    let (old, mut files) = (&bundle.settings, Vec::new());
    for name in old.file_flags.keys().chain([&old.name]) {
        let is_plain = Path::new(name)
            .file_name()
            .is_some_and(|it| it == name.as_str());
        ensure!(
            is_plain,
            "the settings in the backup have the invalid name {name:?}"
        );
    }
    let (folder, is_first) = (
        data_dir.join(DIRECTORY).join(&old.name),
        old.name == first.name,
    );
    let text = |path: &Path| path.display().to_string();
    let mut flags = saved_retention::restore(&old.flags);
    if is_first && has_ca {
        flags.insert("init".to_owned(), Vec::new());
    }
    let mut set =
        |flag: &str, value: &str| drop(flags.insert(flag.to_owned(), vec![value.to_owned()]));
    set("name", &old.name);
    set("advertise", &old.advertise);
    if is_first {
        set("data-dir", &text(data_dir));
    } else {
        set("data-dir", &old.data_dir);
        set("join", &format!("https://{}", first.advertise));
    }
    match (is_first, has_ca) {
        (false, true) => set("token-file", &text(&data_dir.join("server-token"))),
        (true, false) => set(
            "initial-cluster",
            &format!("{}={}", old.name, old.advertise),
        ),
        _ => {}
    }
    if !has_ca {
        old.certificate_flags
            .iter()
            .for_each(|(flag, path)| set(flag, path));
        if bundle.secrets_key.is_some() {
            set(
                "secrets-key-file",
                &text(&data_dir.join("pki").join(KeyFile::NAME)),
            );
        }
    }
    for (flag, path) in &old.file_flags {
        // A file that is still in its place may name others beside it.
        let is_lost = |saved: &&String| {
            !Path::new(path).is_file() || fs::read_to_string(path).ok().as_ref() != Some(*saved)
        };
        match bundle.files.get(flag).filter(is_lost) {
            Some(saved) => {
                // The path is a setting too, in which the servers must not differ.
                let is_shared = first_bundle.files.get(flag) == Some(saved);
                let owner = if is_shared { &first.name } else { &old.name };
                let copy = data_dir.join(DIRECTORY).join(owner).join(flag);
                set(flag, &text(&copy));
                files.push((copy, saved.clone()));
            }
            None => set(flag, path),
        }
    }
    let config_file = folder.join("server.toml");
    files.push((config_file.clone(), config(&flags)));
    Ok(Server {
        name: old.name.clone(),
        address: old.advertise.clone(),
        command: command(&flags),
        config_file,
        files,
    })
}

fn command(flags: &BTreeMap<String, Vec<String>>) -> String {
    let mut flags = Vec::from_iter(flags);
    flags.sort_by_key(|(flag, _)| {
        !matches!(flag.as_str(), "init" | "initial-cluster" | "join" | "name")
    });
    let mut words = vec!["reckon server".to_owned()];
    for (flag, values) in flags {
        let flag = shell_quote(&format!("--{flag}"));
        words.extend(
            values
                .iter()
                .map(|value| format!("{flag}={}", shell_quote(value))),
        );
        words.extend(values.is_empty().then_some(flag));
    }
    words.join(" ")
}

fn config(flags: &BTreeMap<String, Vec<String>>) -> String {
    let entries = flags.iter().map(|(flag, values)| {
        let value = match &values[..] {
            [] => Value::from(true),
            [one] => Value::from(one.as_str()),
            many => Value::from(many.to_vec()),
        };
        (flag.clone(), value)
    });
    toml::Table::from_iter(entries).to_string()
}

pub fn write(servers: &[Server]) -> Result<()> {
    let mut files = servers.iter().flat_map(|server| &server.files);
    files.try_for_each(|(path, text)| write_private(path, text))
}

pub(super) fn write_private(path: &Path, text: &str) -> Result<()> {
    let folder = path.parent().unwrap_or(path);
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.with_context(|| format!("failed to create the directory {}", folder.display()))?;
    files::replace(path, text.as_bytes(), 0o600, |_| Ok(()))
}

/// None: the settings are unknown.
pub fn instructions(
    servers: &[Server],
    data_dir: &Path,
    has_ca: bool,
    is_drill: bool,
) -> Option<String> {
    let advice = if is_drill {
        "This is a drill: stop it and delete its directory when you are done."
    } else {
        "Give the servers their old environment, such as the archive's credentials. Once they serve, the old servers no longer start; for a rehearsal, use --drill."
    };
    Some(format!(
        "{} {advice}\n",
        start_steps(servers, data_dir, has_ca)?
    ))
}

pub fn start_steps(servers: &[Server], data_dir: &Path, has_ca: bool) -> Option<String> {
    let (first, others) = servers.split_first()?;
    let line = |server: &Server| format!("  {}\n", escape(&server.command));
    let (address, shown) = (escape(&first.address), data_dir.display());
    let mut text = format!("Start the first server, at {address}:\n{}", line(first));
    if !others.is_empty() {
        let step = if has_ca {
            format!("copy {shown}/server-token")
        } else {
            format!("add the others with 'reckon member add', copy {shown}/pki")
        };
        // Beside its server.toml.
        let needs_files = others.iter().any(|it| it.files.len() > 1);
        let files = if needs_files {
            format!(" and {shown}/{DIRECTORY}")
        } else {
            String::new()
        };
        text += &format!(
            "Once it serves, {step}{files} to the same paths on the other machines, and start their servers, without their old data:\n"
        );
        text.extend(others.iter().map(line));
    }
    Some(text + &format!("The same flags are in {shown}/{DIRECTORY}/NAME/server.toml."))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn bundle(name: &str, advertise: &str) -> Bundle {
        let settings = json!({
            "name": name, "advertise": advertise, "dataDir": "/old", "flags": {"tls-san": ["x", "y"]}, "certificateFlags": {"ca": "/ca"},
        });
        serde_json::from_value(json!({"settings": settings, "secretsKey": "line"})).unwrap()
    }

    #[test]
    fn without_the_ca_key_servers_keep_their_certificates_and_the_local_one_is_first() {
        let bundles = [
            bundle("a", "elsewhere.invalid:1"),
            bundle("b", "127.0.0.1:1"),
        ];
        let servers = plan(&bundles, Path::new("/new"), false).unwrap();
        let rest = "--secrets-key-file=/new/pki/secrets.key --tls-san=x --tls-san=y";
        let expected = [
            format!(
                "reckon server --initial-cluster=b=127.0.0.1:1 --name=b --advertise=127.0.0.1:1 --ca=/ca --data-dir=/new {rest}"
            ),
            format!(
                "reckon server --join=https://127.0.0.1:1 --name=a --advertise=elsewhere.invalid:1 --ca=/ca --data-dir=/old {rest}"
            ),
        ];
        assert_eq!(
            Vec::from_iter(servers.iter().map(|it| it.command.replace('\'', ""))),
            expected
        );
    }

    #[test]
    fn a_saved_number_of_revisions_gets_its_unit() {
        let mut old = bundle("a", "127.0.0.1:1");
        old.settings
            .flags
            .insert("history-retention".to_owned(), vec!["90".to_owned()]);
        let servers = plan(&[old], Path::new("/new"), true).unwrap();
        let command = servers[0].command.replace('\'', "");
        assert!(
            command.contains(" --history-retention=90revisions "),
            "{command}"
        );
    }

    #[test]
    fn a_name_cannot_leave_the_data_directory() {
        for name in ["..", "/a", "a/b", ""] {
            assert!(
                plan(&[bundle(name, "127.0.0.1:1")], Path::new("/new"), true).is_err(),
                "{name}"
            );
        }
    }
}

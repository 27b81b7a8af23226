//! Turns the old servers' settings into the new cluster's configuration files and start commands.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use apiserver::secrets::KeyFile;
use archive::recovery_key::{Bundle, ServerSettings};
use serde::Serialize;
use toml::Value;

use crate::cli::server::saved_retention;
use crate::{address, files};
use client::output::{escape, shell_quote};

const DIRECTORY: &str = "settings";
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
    bundles.sort_by_cached_key(|it| {
        (
            !is_this_machine(&it.settings),
            Path::new(&it.settings.data_dir) != data_dir,
        )
    });
    let server = |bundle: &&Bundle| server(bundle, &bundles[0].settings, &data_dir, has_ca);
    bundles.iter().map(server).collect()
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
    match host.parse::<IpAddr>() {
        Ok(ip) => UdpSocket::bind((ip, 0)).is_ok(),
        Err(_) => address::hostname().is_ok_and(|own| {
            let label = own.split('.').next();
            label == host.split('.').next() || label == Some(&settings.name)
        }),
    }
}

fn server(
    bundle: &Bundle,
    first: &ServerSettings,
    data_dir: &Path,
    has_ca: bool,
) -> Result<Server> {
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
                set(flag, &text(&folder.join(flag)));
                files.push((folder.join(flag), saved.clone()));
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
    for (path, text) in servers.iter().flat_map(|server| &server.files) {
        let folder = path.parent().unwrap_or(path);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        created.with_context(|| format!("failed to create the directory {}", folder.display()))?;
        files::replace(path, text.as_bytes(), 0o600, |_| Ok(()))?;
    }
    Ok(())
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
        text += &format!(
            "Once it serves, {step} and {shown}/{DIRECTORY} to the same paths on the other machines, and start their servers, without \
             their old data:\n"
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

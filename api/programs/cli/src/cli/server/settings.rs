//! The settings that a server puts into its recovery bundle: the flags with which its successor behaves as it does.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::Result;
use archive::recovery_key::ServerSettings;
use clap::{Args as _, FromArgMatches};
use security::authority::SERVED_NAMES;
use server::Config;

use super::{Args, TunableArgs};
use crate::address::{self, ranges};

/// A recovery writes the key into `pki/`, where a server finds it, and joining servers receive it.
const KEY_FILE: &str = "secrets-key-file";
/// The only flag that names a file which the server writes.
const OUTPUT_FILE: &str = "audit-log-path";

/// The flags that differ from their defaults.
pub fn of_flags(args: &Args) -> Result<ServerSettings> {
    let command = TunableArgs::augment_args(clap::Command::new("server"));
    let defaults =
        TunableArgs::from_arg_matches(&command.clone().try_get_matches_from(["server"])?)?.flags();
    let is_input_file = |name: &str| {
        let flag = command
            .get_arguments()
            .find(|it| it.get_long() == Some(name));
        let values = flag.and_then(|flag| flag.get_value_names());
        name != OUTPUT_FILE && values.is_some_and(|names| names.iter().any(|it| it == "FILE"))
    };
    let logging = Vec::from_iter(args.logging.flags());
    let logging = logging.iter().filter_map(|flag| flag.split_once('='));
    let given = args.tunables.flags();
    let mut flags: Vec<(&str, Option<String>)> = given.clone();
    flags.retain(|(name, _)| {
        given
            .iter()
            .any(|it| it.0 == *name && !defaults.contains(it))
    });
    flags.extend(logging.map(|(flag, value)| (flag, Some(value.to_owned()))));
    flags.extend(args.listen.map(|it| ("--listen", Some(it.to_string()))));
    flags.extend(
        args.pod_facing_ip
            .map(|it| ("--pod-facing-ip", Some(it.to_string()))),
    );
    if let Some(directory) = &args.manifests_dir {
        let directory = std::path::absolute(directory)?;
        flags.push(("--manifests-dir", Some(directory.display().to_string())));
    }
    let mut settings = ServerSettings::default();
    for (flag, value) in flags {
        match (flag.trim_start_matches('-'), value) {
            (KEY_FILE, _) => {}
            (name, Some(path)) if is_input_file(name) => {
                settings.file_flags.insert(name.to_owned(), path);
            }
            (name, value) => settings
                .flags
                .entry(name.to_owned())
                .or_default()
                .extend(value),
        }
    }
    super::saved_retention::save(&mut settings.flags);
    Ok(settings)
}

/// Adds what the server has learned from its cluster and its certificate.
pub fn complete(mut settings: ServerSettings, config: &Config) -> ServerSettings {
    let absolute = |path: &Path| {
        let absolute = std::path::absolute(path);
        absolute.as_deref().unwrap_or(path).display().to_string()
    };
    let mut names = crate::pki::served_names(&config.cert);
    names.retain(|name| {
        !SERVED_NAMES.contains(&name.as_str())
            && *name != config.name
            && name != address::host_of(&config.advertise)
            && Some(name) != ranges::api_address(&config.service_cidr).as_ref()
    });
    if !names.is_empty() {
        settings.flags.insert("tls-san".to_owned(), names);
    }
    for (flag, range) in [
        ("cluster-cidr", &config.cluster_cidr),
        ("service-cidr", &config.service_cidr),
    ] {
        settings.flags.insert(flag.to_owned(), vec![range.clone()]);
    }
    let files = [
        ("ca", &config.ca),
        ("cert", &config.cert),
        ("key", &config.key),
    ];
    ServerSettings {
        name: config.name.clone(),
        advertise: config.advertise.clone(),
        data_dir: absolute(&config.data_dir),
        certificate_flags: BTreeMap::from(
            files.map(|(flag, path)| (flag.to_owned(), absolute(path))),
        ),
        ..settings
    }
}

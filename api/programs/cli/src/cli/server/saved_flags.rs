//! The settings that a server puts into its recovery bundle: the flags with which its successor behaves as it does.

use std::collections::BTreeMap;
use std::path::Path;

use archive::recovery_key::ServerSettings;
use security::authority::SERVED_NAMES;
use server::Config;
use settings::table::{CLUSTER_CIDR, SERVICE_CIDR, TLS_SAN};
use settings::{Flags, Kind, Settings};

use crate::address::{self, ranges};

/// The flags that the table marks as saved, in the form that every release reads.
pub fn of_flags(flags: &Flags) -> ServerSettings {
    let mut saved = ServerSettings::default();
    for (flag, values) in flags.shareable().iter().filter(|(it, _)| it.is_saved) {
        let name = flag.name.to_owned();
        match flag.setting().map(|it| it.kind) {
            Some(Kind::Document | Kind::HostFile) => {
                drop(saved.file_flags.insert(name, values.concat()))
            }
            _ => drop(saved.flags.insert(name, values.to_vec())),
        }
    }
    super::saved_retention::save(&mut saved.flags);
    saved
}

/// With what the server has learned from its cluster and its certificate. Its successor has an environment of its own.
pub fn of_server(config: &Config, settings: &Settings, from_environment: &Flags) -> ServerSettings {
    let source = &config.settings;
    let flags = source.counted_flags(source.copy.as_ref());
    let mut saved =
        of_flags(&flags.only(|flag| from_environment.iter().all(|(it, _)| it.name != flag.name)));
    for range in [&CLUSTER_CIDR, &SERVICE_CIDR] {
        saved
            .flags
            .insert(range.flag.to_owned(), Vec::from_iter(settings.text(range)));
    }

    // No flag need have given the names in a certificate of the operator's.
    let mut names = crate::pki::served_names(&config.cert);
    names.retain(|name| {
        !SERVED_NAMES.contains(&name.as_str())
            && *name != config.name
            && name != address::host_of(&config.advertise)
            && Some(name) != ranges::api_address(&settings.service_cidr()).as_ref()
    });
    if !names.is_empty() && !config.adds_names {
        saved.flags.insert(TLS_SAN.flag.to_owned(), names);
    }

    let absolute = |path: &Path| {
        let absolute = std::path::absolute(path);
        absolute.as_deref().unwrap_or(path).display().to_string()
    };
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
        ..saved
    }
}

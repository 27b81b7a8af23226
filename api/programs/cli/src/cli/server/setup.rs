//! Turns the command line, and what the cluster told this server when it joined, into the server's configuration.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use replica::QueueLimits;
use replica::config::HistoryRetention;
use security::authority::check::{self, Usage};
use server::Config;
use server::config::{Joined, Member, SettingsSource, Snapshots};
use settings::table::{TLS_SAN, VIRTUAL_IP};
use settings::{Settings, ranges};

use super::{Args, console, identity, saved_flags};
use crate::address::ranges::api_address;
use crate::cli::certificate;
use crate::cli::join::{self, Files, Membership};
use crate::pki::Pki;
use crate::{address, files};
use client::kubeconfig::{ADMIN_FILE, ALIAS};
use client::output::yaml;

pub async fn config(args: Args) -> Result<Config> {
    server::release_ballast_if_full(&args.data_dir)?;
    // Before anything is written to the data directory, and before a join.
    let known = settings_source(&args, None).before_start()?;

    let given = match (args.ca.clone(), args.cert.clone(), args.key.clone()) {
        (Some(ca), Some(cert), Some(key)) => Some(Files { ca, cert, key }),
        _ => None,
    };
    let membership = if args.init {
        check_ranges(&known)?;
        identity::check_virtual_ip_is_free(&args, &known).await?;
        Some(identity::bootstrap(&args)?)
    } else if args.initial_cluster.is_empty() {
        Some(identity::join(&args, given.as_ref()).await?)
    } else {
        None
    };
    let (name, advertise) = name_and_address(&args, membership.as_ref())?;
    let listen = args.listener(&advertise);
    let source = settings_source(&args, membership.as_ref());
    let settings = source.before_start()?;
    check_ranges(&settings)?;

    let adds_names = given.is_none();
    // A server that joined without the CA's key may have got it from `reckon backup restore-keys`.
    let has_key_file = args.ca_key.is_none() && args.data_dir.join("pki/ca.key").exists();
    let (files, ca_key) = match (given, &membership) {
        (Some(files), _) => (files, None),
        (None, Some(membership)) if membership.has_authority_key || has_key_file => {
            let ca_key = issue_own_credentials(&args.data_dir, listen, &settings, membership)?;
            (join::files(&args.data_dir), Some(ca_key))
        }
        (None, Some(_)) => (join::files(&args.data_dir), None),
        (None, None) => bail!(
            "--ca, --cert and --key are required; use --init to generate certificates instead"
        ),
    };
    let host = address::host_of(&advertise);
    certificate::report_mismatches(&files, Usage::Server { name: &name, host });
    if ca_key.is_none() {
        require_names(&files, &source.given(source.copy.as_ref())?)?;
    }
    if let Some(address) = api_address(&settings.service_cidr())
        && std::fs::read(&files.cert).is_ok_and(|chain| !check::has_name(&chain, &address))
    {
        tracing::warn!(%address, "the server's certificate lacks the address of the Service default/kubernetes, which pods verify");
    }

    let (members, joined) = match membership {
        Some(membership) if args.init && membership.id == identity::FIRST_ID => {
            (vec![(membership.name, membership.address)], None)
        }
        Some(Membership { id, cluster, .. }) => (Vec::new(), Some(Joined { id, cluster })),
        None => (args.initial_cluster, None),
    };
    let members = members
        .into_iter()
        .map(|(name, address)| Member { name, address });
    let manifests_dir = args
        .manifests_dir
        .unwrap_or_else(|| args.data_dir.join(server::manifests::DIRECTORY));
    let tunables = args.tunables;
    let encryption = tunables.encryption.config(&files.ca)?;
    let mut config = Config {
        name,
        data_dir: args.data_dir,
        listen,
        advertise,
        initial_cluster: members.collect(),
        joined,
        ca: files.ca,
        cert: files.cert,
        key: files.key,
        ca_key: args.ca_key.or(ca_key),
        adds_names,
        settings: source,
        pod_facing_ip: args.pod_facing_ip,
        retention: HistoryRetention::of_flags(
            tunables.history_retention,
            tunables.ephemeral_history_retention,
        ),
        snapshots: Snapshots {
            log_bytes: tunables.snapshot_log_bytes,
            keep_entries: tunables.snapshot_keep_entries,
            keep_bytes: tunables.snapshot_keep_bytes,
        },
        archive_policy: archive::Policy::default(),
        queue: QueueLimits::default(),
        disk_reserve: tunables.disk_reserve,
        scrub_rate: tunables.scrub_rate,
        max_walk: None,
        virtual_ip_interface: args.virtual_ip_interface,
        manual_upgrade: tunables.manual_upgrade,
        packs_history: !tunables.no_packing,
        manifests_dir: Some(manifests_dir),
        max_supported_version: tunables.max_level.unwrap_or(Config::MAX_SUPPORTED_VERSION),
        max_outcomes: Config::MAX_OUTCOMES,
        encryption,
        console: Some(console::pages),
        recovery: None,
        mirror: None,
        archive_store: None,
        ignore_other_cluster: args.ignore_other_cluster,
        no_controllers: args.no_controllers,
    };
    config.recovery = Some(saved_flags::of_server(
        &config,
        &settings,
        &args.given.from_environment,
    ));
    Ok(config)
}

/// A copy of the settings in a directory without a cluster is a former cluster's.
fn settings_source(args: &Args, membership: Option<&Membership>) -> SettingsSource {
    let has_cluster = !args.join.is_empty() || !identity::has_no_cluster(&args.data_dir);
    let from_join = membership.and_then(|it| it.flags.as_deref());
    SettingsSource {
        flags: args.given.flags.or(&args.given.from_environment),
        from_join: SettingsSource::taken_at_join(from_join.unwrap_or_default()),
        copy: SettingsSource::read_copy(&args.data_dir).filter(|_| has_cluster),
    }
}

fn check_ranges(settings: &Settings) -> Result<(), ranges::Mismatch> {
    ranges::check(
        Some(&settings.cluster_cidr()),
        Some(&settings.service_cidr()),
    )
}

/// The server's name and its advertised `host:port`.
fn name_and_address(args: &Args, membership: Option<&Membership>) -> Result<(String, String)> {
    // A new member's address was validated when it was chosen. Here the flag only overrides what clients are told.
    let advertise = args.advertise.clone();
    let advertise = advertise.map(|text| address::with_port(&text, args.port()).unwrap_or(text));
    let Some(membership) = membership else {
        let name = args.name.clone().context("--name is required")?;
        let mut members = args.initial_cluster.iter();
        let (_, address) = members
            .find(|(member, _)| *member == name)
            .with_context(|| format!("--initial-cluster does not include this server, {name}"))?;
        return Ok((name, advertise.unwrap_or_else(|| address.clone())));
    };
    if let Some(name) = args.name.as_ref().filter(|name| **name != membership.name) {
        bail!(
            "--name is {name}, but the cluster knows this server as {}",
            membership.name
        );
    }
    let advertise = advertise.unwrap_or_else(|| membership.address.clone());
    if membership.has_authority_key && advertise != membership.address {
        bail!(
            "--advertise is {advertise}, but the cluster knows this server at {}: to move it, run 'reckon server --set-address {}={advertise}' with its --data-dir",
            membership.address,
            membership.name
        );
    }
    Ok((membership.name.clone(), advertise))
}

/// Signs the server's certificate if its names changed, and writes the admin kubeconfig. Returns the path of the authority's key.
pub(super) fn issue_own_credentials(
    data_dir: &Path,
    listen: SocketAddr,
    settings: &Settings,
    membership: &Membership,
) -> Result<PathBuf> {
    let ca = join::files(data_dir).ca;
    // Without both files `Pki` would create another authority, which the cluster does not trust.
    if !ca.exists() && !ca.with_extension("key").exists() {
        bail!(
            "{} and ca.key in the same directory are missing: copy them from another server, or run 'reckon backup restore-keys'",
            ca.display()
        );
    }
    let pki = Pki::open(data_dir, None, SystemTime::now().into())?;
    let mut hosts = settings.served_names();
    hosts.extend(api_address(&settings.service_cidr()));
    hosts.push(address::host_of(&membership.address).to_owned());
    hosts.push(address::of_listener(listen).ip().to_string());
    pki.server("server", &membership.name, &hosts)?;
    let path = data_dir.join(ADMIN_FILE);
    let shared = settings
        .virtual_ip()
        .map(|ip| (ALIAS, SocketAddr::new(ip, listen.port()).to_string()));
    let own = (membership.name.as_str(), membership.address.clone());
    let servers = shared.into_iter().chain([own]);
    let servers =
        Vec::from_iter(servers.map(|(name, at)| (name.to_owned(), format!("https://{at}"))));
    let config = pki.admin_kubeconfig(&path, &servers)?;
    files::replace(&path, yaml(&config)?.as_bytes(), 0o600, |_| Ok(()))?;
    Ok(pki.authority_key())
}

/// On a server that does not sign its own certificate, the names of its flags can only be checked.
fn require_names(files: &Files, given: &Settings) -> Result<()> {
    let path = files.cert.display();
    for (setting, what) in [(&TLS_SAN, "--tls-san name"), (&VIRTUAL_IP, "virtual IP")] {
        let names = given.only(|it| it == setting).served_names();
        if names.is_empty() {
            continue;
        }
        let chain = std::fs::read(&files.cert).with_context(|| format!("failed to read {path}"))?;
        if let Some(name) = check::first_missing_name(&chain, &names) {
            bail!(
                "{path} does not include the {what} {name}, and only a server started with --init or a server token can add it"
            );
        }
    }
    Ok(())
}

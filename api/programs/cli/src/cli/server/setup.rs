//! Turns the command line, and what the cluster told this server when it joined, into the server's configuration.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use replica::QueueLimits;
use replica::config::HistoryRetention;
use security::authority::check::{self, Usage};
use server::Config;
use server::config::{Joined, Member, Snapshots};

use super::{Args, identity, settings};
use crate::address::ranges;
use crate::cli::certificate;
use crate::cli::join::{self, Files, Membership};
use crate::pki::Pki;
use crate::{address, files};
use client::kubeconfig::{ADMIN_FILE, ALIAS};
use client::output::yaml;

pub async fn config(args: Args) -> Result<Config> {
    let settings = settings::of_flags(&args)?;
    server::release_ballast_if_full(&args.data_dir)?;
    let given = match (args.ca.clone(), args.cert.clone(), args.key.clone()) {
        (Some(ca), Some(cert), Some(key)) => Some(Files { ca, cert, key }),
        _ => None,
    };
    let membership = if args.init {
        // Before anything is written to the data directory.
        address_ranges(&args, None)?;
        identity::check_virtual_ip_is_free(&args).await?;
        Some(identity::bootstrap(&args)?)
    } else if args.initial_cluster.is_empty() {
        Some(identity::join(&args, given.as_ref()).await?)
    } else {
        None
    };
    let (name, advertise) = name_and_address(&args, membership.as_ref())?;
    let listen = args.listener(&advertise);
    let (cluster_cidr, service_cidr) = address_ranges(&args, membership.as_ref())?;
    let api_address = ranges::api_address(&service_cidr);
    let own_ranges = [&*cluster_cidr, &*service_cidr];
    let virtual_ip = args
        .virtual_ip
        .resolve(&membership, (&advertise, listen), own_ranges)?;
    let shared = virtual_ip.as_ref().map(|it| it.address);
    // A server that joined without the CA's key may have got it from `reckon backup restore-keys`.
    let has_key_file = args.ca_key.is_none() && args.data_dir.join("pki/ca.key").exists();
    let (files, ca_key) = match (given, &membership) {
        (Some(files), _) => (files, None),
        (None, Some(membership)) if membership.has_authority_key || has_key_file => {
            let names = Vec::from_iter(args.tls_san.iter().chain(&api_address).cloned());
            let ca_key = issue_own_credentials(&args.data_dir, listen, shared, &names, membership)?;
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
        require_names(&files, "--tls-san name", &args.tls_san)?;
        let shared = shared.map(|ip| ip.to_string());
        require_names(&files, "virtual IP", shared.as_slice())?;
    }
    if let Some(address) = api_address
        && std::fs::read(&files.cert).is_ok_and(|chain| !check::has_name(&chain, &address))
    {
        tracing::warn!(%address, "the server's certificate lacks the address of the Service default/kubernetes, which pods verify");
    }

    let admitting_flags = membership
        .as_ref()
        .and_then(|membership| membership.flags.as_ref())
        .map(|flags| {
            Vec::from_iter(
                flags
                    .iter()
                    .map(|it| super::saved_retention::restore_argument(it)),
            )
        });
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
    let mut security = tunables.security.config();
    security.encryption = tunables.security.encryption.config(&files.ca)?;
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
        node_grace_s: tunables.node_grace,
        default_not_ready_toleration_s: tunables.default_not_ready_toleration_seconds,
        service_cidr,
        cluster_cidr,
        pod_facing_ip: args.pod_facing_ip,
        load_balancer: !tunables.no_load_balancer,
        default_storage_class: !tunables.no_default_storage_class,
        retention: HistoryRetention::of_flags(
            tunables.history_retention,
            tunables.ephemeral_history_retention,
        ),
        snapshots: Snapshots {
            log_bytes: tunables.snapshot_log_bytes,
            keep_entries: tunables.snapshot_keep_entries,
            keep_bytes: tunables.snapshot_keep_bytes,
        },
        archive: tunables.archive,
        archive_policy: archive::Policy {
            retention_s: tunables.archive_retention,
            ..archive::Policy::default()
        },
        queue: QueueLimits::default(),
        disk_reserve: tunables.disk_reserve,
        scrub_rate: tunables.scrub_rate,
        max_walk: None,
        virtual_ip,
        manual_upgrade: tunables.manual_upgrade,
        packs_history: !tunables.no_packing,
        manifests_dir: Some(manifests_dir),
        max_supported_version: tunables.max_level.unwrap_or(Config::MAX_SUPPORTED_VERSION),
        election_timeout_ms: tunables.election_timeout,
        max_outcomes: Config::MAX_OUTCOMES,
        security,
        recovery: None,
        mirror: None,
        archive_store: None,
        ignore_other_cluster: args.ignore_other_cluster,
        no_controllers: args.no_controllers,
    };
    config.recovery = Some(settings::complete(settings, &config));
    if let Some(theirs) = admitting_flags.filter(|theirs| *theirs != config.flags()) {
        tracing::warn!(
            own = config.flags().join(" "),
            theirs = theirs.join(" "),
            "cluster-wide flags differ from those of the server that accepted the join; the leader's flags apply"
        );
    }
    Ok(config)
}

/// The pod and Service ranges: from the flags, else from the server that accepted the join, else the defaults.
fn address_ranges(args: &Args, membership: Option<&Membership>) -> Result<(String, String)> {
    let choose = |own: &Option<String>, flag: &str, default: &str| {
        let theirs = membership.and_then(|membership| membership.flags.as_ref());
        let mut theirs = theirs.into_iter().flatten();
        let inherited = theirs.find_map(|theirs| theirs.strip_prefix(flag));
        own.as_deref().or(inherited).unwrap_or(default).to_owned()
    };
    let tunables = &args.tunables;
    let pods = choose(
        &tunables.cluster_cidr,
        "--cluster-cidr=",
        Config::CLUSTER_CIDR,
    );
    let services = choose(
        &tunables.service_cidr,
        "--service-cidr=",
        Config::SERVICE_CIDR,
    );
    ranges::check(Some(&pods), Some(&services))?;
    Ok((pods, services))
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
    virtual_ip: Option<IpAddr>,
    tls_san: &[String],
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
    let mut hosts = tls_san.to_vec();
    hosts.push(address::host_of(&membership.address).to_owned());
    hosts.push(address::of_listener(listen).ip().to_string());
    hosts.extend(virtual_ip.map(|ip| ip.to_string()));
    pki.server("server", &membership.name, &hosts)?;
    let path = data_dir.join(ADMIN_FILE);
    let shared = virtual_ip.map(|ip| (ALIAS, SocketAddr::new(ip, listen.port()).to_string()));
    let own = (membership.name.as_str(), membership.address.clone());
    let servers = shared.into_iter().chain([own]);
    let servers =
        Vec::from_iter(servers.map(|(name, at)| (name.to_owned(), format!("https://{at}"))));
    let config = pki.admin_kubeconfig(&path, &servers)?;
    files::replace(&path, yaml(&config)?.as_bytes(), 0o600, |_| Ok(()))?;
    Ok(pki.authority_key())
}

/// On a server that does not sign its own certificate, further names can only be checked.
fn require_names(files: &Files, what: &str, names: &[String]) -> Result<()> {
    let path = files.cert.display();
    for name in names {
        let chain = std::fs::read(&files.cert).with_context(|| format!("failed to read {path}"))?;
        if !check::has_name(&chain, &name.replacen('*', "any", 1)) {
            bail!(
                "{path} does not include the {what} {name}, and only a server started with --init or a server token can add it"
            );
        }
    }
    Ok(())
}

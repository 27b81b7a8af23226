//! `GET /reckon/v1/status`: this server's state, with warnings about its archive and the keys of its Secrets.

use crate::retention;
use apiserver::registry::mirror::{self, Gap, OPEN_GAPS};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use apiserver::secrets::records::State;
use archive::Recoverability;
use protocol::{
    ArchiveStatus, BrokenLink, Build, CertificateStatus, NotCounted, Peer, Resilience, Status,
};
use recovery::new_cluster::handover;
use replica::Replica;
use types::conditions;
use types::error::StatusError;
use types::json::text;
use types::node_notices::PODS_SET_ASIDE;

/// An archive that is behind by so much is late, though nothing has failed.
const LATE_S: u64 = 30;

/// What the status says about the cluster's settings.
pub struct SettingsStatus {
    /// Where this server does not follow them.
    pub warnings: Vec<String>,
    /// Those that differ between the servers.
    pub differences: Vec<String>,
}

/// This server's own state, as it stands: it answers though no leader is known.
pub(crate) fn serve(
    call: &RequestContext,
    archiving: &archive::SharedStatus,
    recovery: Option<&Recoverability>,
    certificates: Vec<CertificateStatus>,
    settings: SettingsStatus,
) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let (own, view) = (replica.status(), replica.view());
    let archive = archive::status(replica, archiving).map(|archive| ArchiveStatus {
        url: archive.url,
        revision: archive.revision,
        lag_s: archive.lag_s,
        files: archive.files,
        bytes: archive.bytes,
        failures: archive.failures,
        error: archive.error,
    });
    let mut warnings = own.warnings;
    warnings.extend(settings.warnings);
    let fault = call.registry().secrets().fault(&view);
    warnings.extend(fault.map(|fault| format!("{} is not ready: {fault}", own.name)));
    warnings.extend(archive.as_ref().and_then(archive_warning));
    let lost = recovery.into_iter().flat_map(Recoverability::lost_keys);
    warnings.extend(lost.map(|lost| format!("{}: {lost}", own.name)));
    warnings.extend(retention::status::warnings(replica));
    warnings.extend(set_aside_warnings(replica));
    warnings.extend(crate::unsupported_agents::warning(&view));
    warnings.extend(handover::warnings::all(&view, replica.now()));
    let mirror = mirror::status(&view, *call.registry().author_counts().borrow());
    warnings.extend(
        Gap::stored(&view, OPEN_GAPS).map(|(_, gap)| format!("{} ({})", gap.warning(), gap.reason)),
    );
    warnings.extend(
        mirror
            .iter()
            .flat_map(|it| &it.omitted)
            .map(|(resource, why)| format!("{resource}: {why}")),
    );
    let members = own.members.into_iter().map(|member| Peer {
        id: member.id,
        name: member.name,
        address: member.address,
        voter: member.voter,
        answers: member.answers,
    });
    let horizons = view.retention.resources();
    let status = Status {
        name: own.name,
        id: own.id,
        leader: own.leader,
        term: own.term,
        role: own.role,
        revision: own.revision,
        applied: own.applied,
        digest: own.digest,
        clock: replica.now().milli(),
        fault: own.fault,
        fenced: own.fenced,
        majority_lost: replica.is_majority_lost(),
        warnings,
        differing_settings: settings.differences,
        members: members.collect(),
        resilience: resilience(replica),
        horizon: view.retention.horizon(),
        holds: view.retention.holds().count(),
        horizons: horizons
            .map(|(resource, at)| (resource.to_string(), at))
            .collect(),
        history: retention::status::size(replica),
        retention_flags: retention::status::flags(replica),
        level: view.level,
        supported_level: replica.max_supported_version(),
        cluster: Some(view.cluster),
        secrets: State::of(&view).summary(),
        archive,
        recovery: recovery.map(Recoverability::status),
        volumes_without_backup: Some(crate::local_volumes::count(&view)),
        scrub: crate::scrub_status::of(replica),
        certificates,
        mirror,
        build: own_build(),
    };
    Ok(Reply::json(200, &status))
}

fn resilience(replica: &Replica) -> Resilience {
    let found = replica.resilience();
    let broken_links = found.broken_links.into_iter().map(|link| BrokenLink {
        from: link.from,
        to: link.to,
    });
    let not_counted = found.not_counted.into_iter().map(|voter| NotCounted {
        name: voter.name,
        reason: voter.obstacle.code().to_owned(),
        message: voter.obstacle.to_string(),
    });
    Resilience {
        can_lose: found.can_lose,
        cannot_lose: found.cannot_lose,
        unknown: found.unknown,
        up: found.up,
        down: found.down,
        broken_links: broken_links.collect(),
        not_counted: not_counted.collect(),
    }
}

/// The version and commit of this program.
pub fn own_build() -> Build {
    let build = types::build::current();
    Build {
        version: Some(build.version.to_owned()),
        commit: Some(build.commit.to_owned()),
    }
}

fn archive_warning(archive: &ArchiveStatus) -> Option<String> {
    let why = match &archive.error {
        Some(error) => error,
        None if archive.lag_s >= LATE_S => "an upload has not finished",
        None => return None,
    };
    let late = match archive.revision {
        Some(_) if archive.lag_s == 0 => "the archive is unusable".to_owned(),
        Some(_) => format!("history has not been archived for {} s", archive.lag_s),
        None => "the last archived revision is unknown".to_owned(),
    };
    Some(format!("{late}: {why}"))
}

fn set_aside_warnings(replica: &Replica) -> Vec<String> {
    let view = replica.view();
    let decisions = reconcilers::set_aside::all(&view, replica.clock()).into_iter();
    let decisions = decisions.map(|(key, reconciler)| format!("{key} is set aside, because servers repeatedly died in its {reconciler}, or one hung there; edit or delete it"));
    let pods = view.list("nodes", None).filter_map(|node| {
        // Few nodes have the condition, and decoding all would be slow.
        str::from_utf8(&node.bytes).ok().filter(|json| json.contains(PODS_SET_ASIDE))?;
        let (name, node) = (&node.key.name, node.to_value());
        let pods = text(&conditions::find(&node["status"], PODS_SET_ASIDE)?["message"]);
        Some(format!("node {name} has set pods aside, because its agent repeatedly died in their set-up; edit or delete them: {pods}"))
    });
    decisions.chain(pods).collect()
}

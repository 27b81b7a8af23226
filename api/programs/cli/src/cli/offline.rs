//! `reckon server --inspect` and `--recover-from-disk`: commands on the data directory of a stopped server, and their text output.

use std::path::Path;
use std::process::ExitCode;

use anyhow::{Context, Result};
use recovery::offline::{self, HistoryPoint, Inspection, Recovery, RecoveryOptions};

use client::output::{self, Format, table};

use super::join;
use crate::address;

pub fn inspect(data_dir: &Path, format: Option<Format>) -> Result<ExitCode> {
    let found = offline::inspect(data_dir)
        .with_context(|| format!("failed to inspect {}", data_dir.display()))?;
    output::print(format, &found, || inspected(&found))?;
    Ok(ExitCode::SUCCESS)
}

pub fn recover(
    data_dir: &Path,
    asked: &RecoveryOptions,
    format: Option<Format>,
) -> Result<ExitCode> {
    let made = offline::recover(data_dir, asked)
        .with_context(|| format!("failed to recover from {}", data_dir.display()))?;
    output::print(format, &made, || recovered(&made))?;
    Ok(ExitCode::SUCCESS)
}

pub fn set_addresses(
    data_dir: &Path,
    wanted: &[(String, String)],
    format: Option<Format>,
) -> Result<ExitCode> {
    let checked = wanted
        .iter()
        .map(|(name, at)| Ok((name.clone(), address::with_port(at, address::DEFAULT_PORT)?)));
    let found = checked
        .collect::<Result<Vec<_>>>()
        .and_then(|wanted| Ok(offline::set_addresses(data_dir, &wanted)?))
        .context("failed to change the addresses")?;
    if let Some(mut membership) = join::known(data_dir)?
        && let Some(own) = found.members.iter().find(|it| it.id == found.id)
    {
        membership.address.clone_from(&own.address);
        join::remember(data_dir, &membership)?;
    }
    output::print(format, &found, || {
        let rows = found
            .members
            .iter()
            .map(|it| vec![it.name.clone(), it.address.clone()]);
        table(&["MEMBER", "ADDRESS"], rows.collect())
            + "\nCorrect any old address in this server's flags, and start it. The cluster records the change once a majority runs.\n"
    })?;
    Ok(ExitCode::SUCCESS)
}

fn inspected(found: &Inspection) -> String {
    let name = found.name.as_deref().unwrap_or("not a member");
    let fenced = found.fenced.as_ref().map(|why| {
        format!(
            "This server is fenced and serves no requests, because its state diverged from the majority: {why}\n"
        )
    });
    let head = format!(
        "server {} ({name}) of cluster {} (Raft group {})\nlast term {}, last log entry {}.{}\n{}\n",
        found.id,
        found.cluster_id,
        found.cluster,
        found.term,
        found.last_term,
        found.last_index,
        fenced.unwrap_or_default()
    );
    let row = |what: &str, stands: &HistoryPoint| {
        vec![
            what.to_string(),
            stands.index.to_string(),
            stands.revision.to_string(),
            stands.time.clone(),
            stands.digest.chars().take(16).collect(),
        ]
    };
    let stands = table(
        &["", "INDEX", "REVISION", "TIME", "DIGEST"],
        vec![
            row("state on disk", &found.applied),
            row("known to be committed", &found.committed),
            row("end of the log", &found.whole),
        ],
    );
    let members = found
        .members
        .iter()
        .map(|member| {
            vec![
                member.id.to_string(),
                member.name.clone(),
                if member.voter { "voter" } else { "learner" }.to_string(),
                member.address.clone(),
            ]
        })
        .collect();
    let members = table(&["ID", "MEMBER", "ROLE", "ADDRESS"], members);
    format!("{head}{stands}\n{members}")
}

fn recovered(made: &Recovery) -> String {
    let Recovery {
        before,
        cluster,
        revision,
        gap,
        goes_on_above,
        level,
        may_be_missing,
        retained_volumes,
        awaited_nodes,
        earlier,
    } = made;
    let earlier = earlier.as_ref().map_or(String::new(), |it| {
        let dropped = match it.dropped_entries {
            0 => String::new(),
            count => {
                format!("\nWarning: {count} entries were dropped; repeat any revocation or shred.")
            }
        };
        format!(
            "\nIts objects are as of revision {}.{}{dropped}",
            it.at,
            super::recover::text::exceptions(&it.notes)
        )
    });
    let name = before.name.as_deref().unwrap_or("this server");
    let uncertain = match before.uncommitted_entries {
        0 => "Its whole log is known to be committed.".to_string(),
        1 => "1 entry at the end of its log may be uncommitted; it is kept because it may have been acknowledged."
            .to_string(),
        count => format!(
            "{count} entries at the end of its log may be uncommitted; they are kept because they may have been acknowledged."
        ),
    };
    let missing = may_be_missing.as_ref().map(|missing| {
        format!(
            "\nAny later writes that reached only {} are missing. If their disks are available, check them with --inspect before you \
             start this server.",
            missing.on_servers.join(" and ")
        )
    });
    let passed_over = (*gap > 0).then(|| {
        format!(
            "\n{gap} revisions are skipped because they may already have been issued. New revisions start above {goes_on_above}; \
             clients at a skipped revision must relist."
        )
    });
    format!(
        "{name} is now the only member of cluster {cluster}.\nIt is at revision {revision}, written at {} (log entry \
         {}).\n{uncertain}{earlier}{}{}{}{}{}\n\nStart it with its usual command. It rejects the other old servers. Never start those again where \
         clients can reach them,\nbecause they could form a separate cluster.\nThen add new servers with empty data directories: reckon \
         token create server\n",
        before.whole.time,
        before.whole.index,
        missing.unwrap_or_default(),
        passed_over.unwrap_or_default(),
        super::recover::text::volumes(retained_volumes),
        super::recover::text::awaited(awaited_nodes),
        super::recover::text::unfinished_upgrade(*level),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use recovery::offline::{InspectedMember, MayBeMissing};

    fn inspection(members: &[&str], uncommitted_entries: u64) -> Inspection {
        let stands = |index: u64, revision: u64| HistoryPoint {
            index,
            revision,
            time: format!("2026-11-21T08:00:{revision}Z"),
            digest: "0123456789abcdef0123".into(),
        };
        let members = (1..).zip(members).map(|(id, name)| InspectedMember {
            id,
            name: (*name).to_string(),
            address: format!("10.0.0.{id}:6443"),
            voter: id != 3,
        });
        Inspection {
            cluster_id: uuid::Uuid::nil(),
            id: 1,
            name: Some("server-1".into()),
            cluster: "c0ffee".into(),
            fenced: None,
            term: 7,
            last_term: 6,
            last_index: 40,
            applied: stands(30, 20),
            committed: stands(38, 25),
            whole: stands(40, 27),
            uncommitted_entries,
            members: members.collect(),
        }
    }

    #[test]
    fn what_a_disk_holds_in_words() {
        assert_eq!(
            inspected(&inspection(&["server-1", "server-2", "server-3"], 2)),
            "\
server 1 (server-1) of cluster 00000000-0000-0000-0000-000000000000 (Raft group c0ffee)
last term 7, last log entry 6.40

                        INDEX   REVISION   TIME                   DIGEST
state on disk           30      20         2026-11-21T08:00:20Z   0123456789abcdef
known to be committed   38      25         2026-11-21T08:00:25Z   0123456789abcdef
end of the log          40      27         2026-11-21T08:00:27Z   0123456789abcdef

ID   MEMBER     ROLE      ADDRESS
1    server-1   voter     10.0.0.1:6443
2    server-2   voter     10.0.0.2:6443
3    server-3   learner   10.0.0.3:6443
"
        );
        let fenced = Inspection {
            fenced: Some("its digest differs at revision 26".into()),
            ..inspection(&["server-1"], 0)
        };
        let says = "\
last term 7, last log entry 6.40
This server is fenced and serves no requests, because its state diverged from the majority: its digest differs at revision 26

";
        assert!(inspected(&fenced).contains(says));
    }

    #[test]
    fn what_a_recovery_made_in_words() {
        let missing = |servers: &[&str]| MayBeMissing {
            above_revision: 27,
            after: "2026-11-21T08:00:27Z".into(),
            on_servers: servers.iter().map(ToString::to_string).collect(),
        };
        // members; entries not known to be committed; what may be missing; what is said of both
        let rows: [(&[&str], u64, Option<MayBeMissing>, &str); 3] = [
            (
                &["server-1"],
                0,
                None,
                "Its whole log is known to be committed.",
            ),
            (
                &["server-1", "server-2"],
                1,
                Some(missing(&["server-2"])),
                "1 entry at the end of its log may be uncommitted; it is kept because it may have been acknowledged.\nAny later writes \
                 that reached only server-2 are missing. If their disks are available, check them with --inspect before you start this \
                 server.",
            ),
            (
                &["server-1", "server-2", "server-3"],
                2,
                Some(missing(&["server-2", "server-3"])),
                "2 entries at the end of its log may be uncommitted; they are kept because they may have been acknowledged.\nAny later \
                 writes that reached only server-2 and server-3 are missing. If their disks are available, check them with --inspect \
                 before you start this server.",
            ),
        ];
        for (members, uncommitted, may_be_missing, says) in rows {
            let made = Recovery {
                before: inspection(members, uncommitted),
                cluster: "c0ffee/recovered-1".into(),
                revision: 27,
                gap: 1_000,
                goes_on_above: 1_027,
                level: eventstore::MAX_SUPPORTED_VERSION,
                earlier: None,
                retained_volumes: Vec::new(),
                awaited_nodes: Vec::new(),
                may_be_missing,
            };
            assert_eq!(
                recovered(&made),
                format!(
                    "server-1 is now the only member of cluster c0ffee/recovered-1.\nIt is at revision 27, written at \
                     2026-11-21T08:00:27Z (log entry 40).\n{says}\n1000 revisions are skipped because they may already have been \
                     issued. New revisions start above 1027; clients at a skipped revision must relist.\n\nStart it with its usual \
                     command. It rejects the other old servers. Never start those again where clients can reach them,\nbecause they \
                     could form a separate cluster.\nThen add new servers with empty data directories: reckon token create \
                     server\n"
                )
            );
        }
    }
}

//! A server that waits has a printed remedy, and that remedy restores service. A remedy is recognised by the command that it names.

use crate::history::History;
use crate::survey::{Server, Survey};
use seed_runner::Violation;
use std::fmt::Display;

const PRINTED: &str = "a remedy is printed";
const RESTORES: &str = "a remedy restores service";

const START_THE_OTHERS: &str = "start the other servers";
const REMOVE: &str = "reckon member remove ";
const RECOVER: &str = "--recover-from-disk";
/// A refusal has the names of the failed members between these two.
const RESTART: &str = "; restart ";
const REMOVE_FAILED_FIRST: &str = " first, or remove failed members before healthy ones";

/// The fields are indexes of machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Remove a server through one that serves, and join it again with an empty disk.
    Rebuild { machine: usize, through: usize },
    /// Recover the cluster from one disk.
    Recover { machine: usize },
}

/// If a majority runs unfenced and none of it serves, some server must name a next step.
pub fn check_while_some_are_off(survey: &Survey) -> Result<(), Violation> {
    let mut running = Vec::from_iter(&survey.servers);
    running.retain(|server| server.record.fenced_at.is_none());
    let has_remedy = |server: &&Server| prints(server, START_THE_OTHERS) || prints(server, RECOVER);
    if survey.serving().is_some() || !survey.is_majority(&running) || running.iter().any(has_remedy)
    {
        return Ok(());
    }
    let detail = "a majority runs and does not serve, and no server advises starting the others or a recovery";
    Err(Violation::new(PRINTED, detail))
}

/// The remedies to choose from once all servers run. None if every member serves.
pub fn printed(history: &History, survey: &Survey) -> Result<Vec<Remedy>, Violation> {
    let Some(serving) = survey.serving() else {
        return recoveries(survey);
    };
    // Only the operator can choose between two clusters that both serve, which `fencing` allows after a change of membership.
    let is_other_cluster =
        |it: &Server| it.serves() && history.have_diverged(it.point, serving.point);
    if survey.servers.iter().any(is_other_cluster) {
        return Ok(Vec::new());
    }
    // A removal that was accepted earlier may be waiting for this one, and then ends that server.
    let mut staying = survey
        .servers
        .iter()
        .filter(|it| it.serves() && !survey.leaving.contains(&it.id));
    let through = if survey.leaving.contains(&serving.id) {
        staying.next().unwrap_or(serving)
    } else {
        serving
    };
    let rebuild = |server: &Server| {
        if !survey.servers.iter().any(|it| advises_removal(it, server)) {
            let name = &server.name;
            let detail = format!(
                "{name} does not serve while others do, and no server advises '{REMOVE}{name}'"
            );
            return Err(Violation::new(PRINTED, detail));
        }
        Ok(Remedy::Rebuild {
            machine: server.machine,
            through: through.machine,
        })
    };
    survey.left_out(serving).map(rebuild).collect()
}

/// The names of the members that a refused removal advises to remove first.
pub fn advised_first(refusal: &str) -> Vec<&str> {
    let advice = refusal.split_once(RESTART).map(|(_, advice)| advice);
    let names = advice.and_then(|it| it.split_once(REMOVE_FAILED_FIRST));
    names.map_or_else(Vec::new, |(names, _)| names.split(" and ").collect())
}

/// Where a majority was removed and retired, a recovery needs no advice from a server, because the status command gives it.
fn recoveries(survey: &Survey) -> Result<Vec<Remedy>, Violation> {
    let running = Vec::from_iter(&survey.servers);
    let mut advising = running.clone();
    advising.retain(|server| prints(server, RECOVER));
    if advising.is_empty() && survey.is_majority(&running) {
        let detail = format!("all servers run and none serves, and none advises {RECOVER}");
        return Err(Violation::new(PRINTED, detail));
    }
    let disks = if advising.is_empty() {
        running
    } else {
        advising
    };
    let usable = disks
        .iter()
        .filter(|server| server.members.contains(&server.id));
    Ok(usable
        .map(|server| Remedy::Recover {
            machine: server.machine,
        })
        .collect())
}

/// Checks that these machines serve after the remedy.
pub fn check_restored(
    remedy: Remedy,
    survey: &Survey,
    machines: &[usize],
) -> Result<(), Violation> {
    let serves = |machine: usize| {
        survey
            .servers
            .iter()
            .any(|it| it.machine == machine && it.serves())
    };
    match machines.iter().find(|machine| !serves(**machine)) {
        Some(machine) => Err(failed(
            remedy,
            &format_args!("the server with id {} does not serve", machine + 1),
        )),
        None => Ok(()),
    }
}

pub fn failed(remedy: Remedy, why: &dyn Display) -> Violation {
    let what = match remedy {
        Remedy::Rebuild { .. } => "rebuild",
        Remedy::Recover { .. } => "recovery",
    };
    Violation::new(RESTORES, format!("the {what} failed: {why}"))
}

fn prints(server: &Server, advice: &str) -> bool {
    let mut messages = server.messages.iter();
    messages.any(|message| message.to_lowercase().contains(advice))
}

fn advises_removal(adviser: &Server, server: &Server) -> bool {
    let messages = adviser.messages.iter();
    let mut arguments = messages.flat_map(|message| message.split(REMOVE).skip(1));
    arguments.any(|rest| {
        let argument = rest.split(['\'', ' ']).next().unwrap_or_default();
        argument == server.name || argument == server.id.to_string()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::example::{Forked, forked};
    use crate::survey::example::of_three;
    use raft::how_to_rebuild;

    #[test]
    fn remedy_must_fit_the_state_of_the_cluster() {
        let Forked {
            history, lost, new, ..
        } = forked();
        let recovery = "use 'reckon server --recover-from-disk'".to_owned();
        let rebuild = Remedy::Rebuild {
            machine: 2,
            through: 1,
        };
        // (how many servers serve, the third's message, the remedies)
        for (serving, message, expected) in [
            (2, how_to_rebuild("server-3"), Ok(vec![rebuild])),
            (2, how_to_rebuild(3), Ok(vec![rebuild])),
            (2, how_to_rebuild("server-30"), Err(PRINTED)),
            (2, recovery.clone(), Err(PRINTED)),
            (0, recovery, Ok(vec![Remedy::Recover { machine: 2 }])),
            (0, how_to_rebuild("server-3"), Err(PRINTED)),
        ] {
            let mut survey = of_three(&[new, new, lost]).with_serving(serving);
            survey.servers[2].messages.push(message.clone());
            let remedies = printed(&history, &survey).map_err(|it| it.invariant);
            assert_eq!(remedies, expected, "{serving}: {message}");
        }
        assert_eq!(
            printed(&history, &of_three(&[new; 3]).with_serving(3)),
            Ok(Vec::new())
        );
    }

    #[test]
    fn a_refusal_names_the_members_to_remove_first() {
        let refusal = format!("writes would stop{RESTART}s1 and s4{REMOVE_FAILED_FIRST}");
        assert_eq!(advised_first(&refusal), ["s1", "s4"]);
        assert!(advised_first("s3 is the only voter").is_empty());
    }

    #[test]
    fn waiting_majority_must_name_a_next_step() {
        let base = forked().base;
        assert_eq!(check_while_some_are_off(&of_three(&[base])), Ok(()));
        let mut survey = of_three(&[base, base]);
        assert_eq!(
            check_while_some_are_off(&survey).unwrap_err().invariant,
            PRINTED
        );
        survey.servers[1].record.fenced_at = Some(base);
        assert_eq!(check_while_some_are_off(&survey), Ok(()));
        survey.servers[1].record.fenced_at = None;
        survey.servers[0]
            .messages
            .push("Start the other servers".to_owned());
        assert_eq!(check_while_some_are_off(&survey), Ok(()));
    }

    #[test]
    fn named_machines_must_serve_afterwards() {
        let survey = of_three(&[forked().base; 2]).with_serving(1);
        let remedy = Remedy::Recover { machine: 0 };
        for (machines, is_restored) in [(&[0][..], true), (&[0, 1], false), (&[2], false)] {
            assert_eq!(
                check_restored(remedy, &survey, machines).is_ok(),
                is_restored
            );
        }
    }
}

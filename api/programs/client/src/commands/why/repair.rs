//! The lines of `reckon why` that say what to do.

use protocol::{ChangeType, Diagnosis, GitRepair, Repair, RepairKind, SideEffect};

use super::lines::{Lines, some_of};

/// What an undo does to other objects, the worst first, and how many of them are named.
const EFFECTS: [(ChangeType, &str, usize); 3] = [
    (ChangeType::Deleted, "deletes", 8),
    (ChangeType::Updated, "reverts", 3),
    (ChangeType::Created, "brings back", 3),
];

impl Lines {
    pub fn advice(&mut self, diagnosis: &Diagnosis) {
        let repair = diagnosis.repair.as_ref();
        if let Some(repair) = repair.filter(|it| !repeats_reason(diagnosis, it)) {
            self.repair(repair);
        }
        diagnosis.git.iter().for_each(|it| self.git(it));
        if let Some(command) = &diagnosis.accept {
            self.add(
                "Accept:",
                &format!("{command}  # if the new volume is meant"),
            );
        }
    }

    pub fn repair(&mut self, repair: &Repair) {
        let mut commands = repair.commands.iter();
        match (&repair.kind, commands.next()) {
            (RepairKind::Undo, Some(undo)) => self.add("Undo:", undo),
            (RepairKind::DryRun, Some(dry_run)) => {
                if !repair.reason.is_empty() {
                    self.add("Note:", &repair.reason);
                }
                self.add("Try:", &format!("{dry_run}  # untested"))
            }
            (RepairKind::Supply, _) => self.add("Missing:", &repair.reason),
            (_, first) => {
                self.add("Stale:", &repair.reason);
                first.iter().for_each(|it| self.add("Restart:", it));
            }
        }
        self.side_effects(&repair.also);
        commands.for_each(|it| self.add("Then:", it));
    }

    pub fn git(&mut self, git: &GitRepair) {
        if let Some(warning) = &git.warning {
            self.add("Warning:", warning);
        }
        self.add("In git:", &git.step);
        if let Some(undo) = &git.afterwards {
            let purpose = "returns what git cannot: data, addresses and generated Secrets";
            self.add("Afterwards:", &format!("{undo}  # {purpose}"));
        }
    }

    fn side_effects(&mut self, effects: &[SideEffect]) {
        for (change, verb, count) in EFFECTS {
            let alike = effects.iter().filter(|it| it.change == change);
            let keys = Vec::from_iter(alike.map(|it| &it.key));
            if !keys.is_empty() {
                let objects = some_of(keys.into_iter(), count);
                self.go_on(&format!("it also {verb} {objects}"));
            }
        }
    }
}

/// Whether what is missing is only a report that the answer has already.
fn repeats_reason(diagnosis: &Diagnosis, repair: &Repair) -> bool {
    let of_path = diagnosis
        .path
        .iter()
        .rev()
        .find_map(|it| it.reason.as_ref());
    let mut shown = diagnosis.reason.iter().chain(of_path);
    repair.kind == RepairKind::Supply && shown.any(|it| repair.reason.ends_with(&format!(": {it}")))
}

//! A store and an executor for the scripts.

use std::collections::BTreeMap;

use archive_planner::{
    Action, Base, BaseState, Damage, Inputs, Inventory, Lane, Merged, Point, Policy, Prover,
    Reader, Schedule, SegmentName, SegmentState, Task, Writer, plan,
};
use eventstore::{Actor, Calendar, Cause, Envelope, EventKind, Intent, Position, ProposalId, Time};

#[derive(Default)]
pub struct Model {
    now_s: u64,
    lanes: Vec<String>,
    values: BTreeMap<String, String>,
    calendar: Calendar,
    files: BTreeMap<SegmentName, u64>,
    bases: BTreeMap<u64, Base>,
    inventory: Inventory,
    schedule: Schedule,
    running: Vec<Action>,
}

fn number(text: &str) -> u64 {
    text.parse().unwrap()
}

fn point(text: &str) -> Point {
    let (revision, seconds) = text.split_once('@').unwrap_or((text, "0"));
    Point {
        revision: number(revision),
        time: Time::from_ms(seconds.parse::<i64>().unwrap() * 1_000),
    }
}

fn merged(first: u64, last: u64) -> SegmentName {
    let merged = Some(Merged { last, bytes: 0 });
    SegmentName { first, merged }
}

fn names(text: &str) -> Vec<SegmentName> {
    if let Some((first, end)) = text.split_once("..") {
        return (number(first)..number(end))
            .map(SegmentName::of_first)
            .collect();
    }
    match text.split_once('-') {
        Some((first, last)) => vec![merged(number(first), number(last))],
        None => vec![SegmentName::of_first(number(text))],
    }
}

fn show(names: &[SegmentName]) -> String {
    let one = |name: &SegmentName| match name.merged {
        Some(merged) => format!("{}-{}", name.first, merged.last),
        None => name.first.to_string(),
    };
    Vec::from_iter(names.iter().map(one)).join(" ")
}

impl Model {
    pub fn line(&mut self, line: &str) -> Vec<String> {
        let words = Vec::from_iter(line.split_whitespace());
        match words[..] {
            ["lanes", ..] => self.lanes = words[1..].iter().map(ToString::to_string).collect(),
            ["files", ..] => {
                for (text, bytes) in words[1..].iter().map(|it| it.split_once(':').unwrap()) {
                    self.files
                        .extend(names(text).into_iter().map(|it| (it, number(bytes))));
                }
            }
            ["base", text] => {
                let (at, bytes) = text.split_once(':').unwrap();
                self.add_base(point(at), number(bytes));
            }
            ["set", ..] => {
                for (key, value) in words[1..].iter().map(|it| it.split_once('=').unwrap()) {
                    self.values.insert(key.to_owned(), value.to_owned());
                }
            }
            ["step", revision, seconds] => self.step(number(revision), seconds.parse().unwrap()),
            ["at", seconds] => self.now_s = number(seconds),
            ["done", task] => self.finish(task, Some("")),
            ["done", task, result] => self.finish(task, Some(result)),
            ["fail", task] => self.finish(task, None),
            _ => panic!("unknown line: {line}"),
        }
        match words[0] {
            "at" | "done" | "fail" => self.start(),
            _ => Vec::new(),
        }
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.values
            .get(key)
            .map(String::as_str)
            .filter(|it| *it != "none")
    }

    fn add_base(&mut self, at: Point, bytes: u64) {
        let base = Base {
            bytes,
            time: at.time,
            state: BaseState::Listed,
        };
        self.bases.insert(at.revision, base);
    }

    fn step(&mut self, revision: u64, seconds: i64) {
        self.calendar.fold(&Envelope {
            first: revision,
            last: revision,
            position: Position::default(),
            slot: 0,
            time: Time::default(),
            id: ProposalId {
                uuid: Default::default(),
                attempt: 0,
            },
            actor: Actor::Server { name: "s1".into() },
            cause: Cause::default(),
            intent: Intent::Update,
            happened: EventKind::ClockStepped {
                by_ms: seconds * 1_000,
            },
        });
    }

    fn plan(&self) -> Vec<Action> {
        let defaults = Policy::default();
        let archived = self.value("archived").map(number);
        let proved = self.value("proved").map(point);
        let writer = Writer {
            archived,
            hold: self.value("hold").map(number),
            calendar: &self.calendar,
            inventory: &self.inventory,
            proved,
            damage: self.value("damage").map(|it| Damage {
                needs_base: it == "base",
            }),
        };
        let prover = archived.map(|archived| Prover {
            archived,
            proved: proved.map(|it| it.revision),
            list_from: self.value("list_from").map_or(0, number),
            has_older_changed: self.value("older").is_some(),
        });
        plan(&Inputs {
            now_s: self.now_s,
            policy: Policy {
                retention_s: self.value("retention").map(number),
                base_bytes: self.value("base_bytes").map_or(defaults.base_bytes, number),
                ..defaults
            },
            schedule: &self.schedule,
            writer: self.value("role").is_none().then_some(writer),
            reader: archived.map(|_| Reader {
                prover: prover.filter(|_| self.value("role") == Some("prover")),
            }),
        })
    }

    fn start(&mut self) -> Vec<String> {
        let lanes = self.lanes.clone();
        let is_shown = |lane: Lane| lanes.contains(&format!("{lane:?}"));
        if !is_shown(Lane::Ownership) {
            self.schedule.finish(Task::Claim, self.now_s, true);
        }
        let mut started = Vec::new();
        for action in self
            .plan()
            .into_iter()
            .filter(|it| is_shown(it.task().lane()))
        {
            started.push(match &action {
                Action::Merge { parts } => format!("Merge {}", show(parts)),
                Action::Delete { files } => format!("Delete {}", show(files)),
                Action::VerifyMerge { merged, parts } => {
                    format!("VerifyMerge {} has {}", show(&[*merged]), show(parts))
                }
                other => format!("{other:?}"),
            });
            self.schedule.start(action.task(), self.now_s);
            self.running.push(action);
        }
        started
    }

    fn finish(&mut self, task: &str, result: Option<&str>) {
        let at = self
            .running
            .iter()
            .position(|it| format!("{:?}", it.task()) == task);
        let action = self
            .running
            .remove(at.unwrap_or_else(|| panic!("{task} is not running")));
        self.schedule
            .finish(action.task(), self.now_s, result.is_some());
        match result {
            Some(result) => self.apply(action, result),
            None => self.inventory.forget_proofs(),
        }
    }

    fn apply(&mut self, action: Action, result: &str) {
        let inventory = &mut self.inventory;
        match (action, result) {
            (Action::List { from }, _) => {
                let listed = self.files.range(SegmentName::of_first(from)..);
                inventory.record_listing(
                    self.now_s,
                    from,
                    listed.map(|(name, bytes)| (*name, *bytes)),
                );
                for (revision, base) in &self.bases {
                    inventory.bases.entry(*revision).or_insert(*base);
                }
            }
            (Action::Merge { parts }, "damaged") => {
                inventory.set_state(parts[0], SegmentState::Unmergeable)
            }
            (Action::Merge { parts }, _) => {
                let name = merged(parts[0].first, parts[parts.len() - 1].reaches());
                let bytes = parts.iter().map(|it| self.files[it]).sum();
                self.files.insert(name, bytes);
                inventory.record_merge(name, bytes);
                parts
                    .iter()
                    .for_each(|it| inventory.set_state(*it, SegmentState::Replaced));
            }
            (Action::VerifyMerge { merged, .. }, "damaged") => {
                inventory.set_state(merged, SegmentState::Unmergeable)
            }
            (Action::VerifyMerge { parts, .. }, stray) => {
                for part in parts {
                    if show(&[part]) == stray {
                        inventory.set_state(part, SegmentState::Stray)
                    } else {
                        inventory.set_state(part, SegmentState::Replaced)
                    }
                }
            }
            (Action::Delete { files }, _) => {
                self.files.retain(|name, _| !files.contains(name));
                inventory.record_deletion(&files);
            }
            (Action::WriteBase { revision }, bytes) => {
                let time = Time::default();
                self.add_base(Point { revision, time }, number(bytes));
            }
            (Action::VerifyBase { revision }, result) => {
                inventory.bases.get_mut(&revision).unwrap().state = match result {
                    "unsuitable" => BaseState::Unsuitable,
                    _ => BaseState::Verified,
                };
            }
            (Action::Expire { base }, "interrupted") => {
                inventory.expired = base;
                inventory.forget_proofs();
            }
            (Action::Expire { base }, _) => {
                self.bases = self.bases.split_off(&base);
                self.files.retain(|name, _| name.reaches() > base);
                inventory.record_expiry(base);
            }
            _ => {}
        }
    }
}

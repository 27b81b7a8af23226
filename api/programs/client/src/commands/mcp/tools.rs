//! The tools, as a table of commands and the only flags that a caller can give them.

use anyhow::{Context, Result, bail, ensure};
use rmcp::model::{self, JsonObject, ToolAnnotations};
use serde_json::{Value, json};

pub struct Tool {
    pub name: &'static str,
    description: &'static str,
    /// With its fixed flags.
    command: &'static [&'static str],
    parameters: &'static [Parameter],
    required: &'static [&'static str],
}

/// Its name, its JSON type, how it is passed, and its description.
struct Parameter(&'static str, &'static str, Passed, &'static str);

enum Passed {
    Flag,
    /// As this flag, whose name is not the parameter's.
    OtherFlag(&'static str),
    Argument,
    Input,
}

pub struct Invocation {
    pub command: &'static str,
    pub arguments: Vec<String>,
    pub input: String,
}

const fn text(name: &'static str, description: &'static str) -> Parameter {
    Parameter(name, "string", Passed::Flag, description)
}

const OBJECT: Parameter = Parameter(
    "object",
    "string",
    Passed::Argument,
    "An object such as deployment/web",
);
const KIND_OR_OBJECT: Parameter = Parameter(
    "object",
    "string",
    Passed::Argument,
    "A kind such as pods, or an object such as deployment/web",
);
const NAMESPACE: Parameter = text("namespace", "The default is the kubeconfig's");
const ALL: Parameter = Parameter(
    "all_namespaces",
    "boolean",
    Passed::Flag,
    "The whole cluster",
);
const AT: Parameter = text(
    "at",
    "A revision, an RFC 3339 time, or an age such as 10m. The default is now",
);
const SINCE: Parameter = text("since", "The first revision or time, or an age such as 10m");
const UNTIL: Parameter = text("until", "The last revision or time");
const USER: Parameter = text("user", "Only this user's changes");

pub const TOOLS: &[Tool] = &[
    Tool {
        name: "why",
        description: "Follows a fault to what failed first, and names the change behind it. Without an object, it starts from all that is unhealthy.",
        command: &["why"],
        parameters: &[OBJECT, NAMESPACE, ALL, AT],
        required: &[],
    },
    Tool {
        name: "history",
        description: "Lists who changed what, and when. A change by Argo CD or Flux leads on to its commit.",
        command: &["history", "--wide"],
        parameters: &[
            KIND_OR_OBJECT,
            NAMESPACE,
            ALL,
            SINCE,
            UNTIL,
            USER,
            text("field", "Only changes of this field, such as spec.replicas"),
            text(
                "commit",
                "Only what Argo CD or Flux changed in a sync of this commit or chart version",
            ),
            Parameter(
                "limit",
                "integer",
                Passed::Flag,
                "Only this many of the newest changes",
            ),
        ],
        required: &[],
    },
    Tool {
        name: "diff",
        description: "Shows how objects differ between two moments.",
        command: &["diff"],
        parameters: &[
            KIND_OR_OBJECT,
            NAMESPACE,
            ALL,
            Parameter(
                "from",
                "string",
                Passed::OtherFlag("--since"),
                "The earlier revision, time or age",
            ),
            Parameter(
                "to",
                "string",
                Passed::OtherFlag("--until"),
                "The later one. The default is now",
            ),
        ],
        required: &["from"],
    },
    Tool {
        name: "blame",
        description: "Shows who set each field of an object.",
        command: &["blame"],
        parameters: &[OBJECT, NAMESPACE, AT],
        required: &["object"],
    },
    Tool {
        name: "get",
        description: "Shows a kind as a table, or one object as YAML, now or at a past moment.",
        command: &["get"],
        parameters: &[
            KIND_OR_OBJECT,
            NAMESPACE,
            ALL,
            AT,
            text("selector", "Only objects with these labels"),
        ],
        required: &["object"],
    },
    Tool {
        name: "logs",
        description: "Shows the end of a container's log, also after its pod was deleted or restarted.",
        command: &["logs"],
        parameters: &[
            Parameter("pod", "string", Passed::Argument, "The pod's name"),
            NAMESPACE,
            text("container", "The container, if the pod has several"),
            Parameter("previous", "boolean", Passed::Flag, "The run before"),
            Parameter(
                "tail",
                "integer",
                Passed::Flag,
                "The number of lines. The default is 100",
            ),
            AT,
        ],
        required: &["pod"],
    },
    Tool {
        name: "plan",
        description: "Shows what a change would do, by making it in a copy of the cluster.",
        command: &["plan"],
        parameters: &[
            Parameter(
                "manifests",
                "string",
                Passed::Input,
                "YAML or JSON to apply",
            ),
            Parameter(
                "force_conflicts",
                "boolean",
                Passed::Flag,
                "Take over fields that other managers own, instead of reporting the conflicts",
            ),
            text("delete", "An object to delete, such as service/web"),
            text("drain", "A node to drain"),
            NAMESPACE,
            AT,
        ],
        required: &[],
    },
    Tool {
        name: "undo_dry_run",
        description: "Shows what the undo of one revision, or of the changes since a moment, would do.",
        command: &["undo", "--dry-run"],
        parameters: &[
            Parameter(
                "revision",
                "integer",
                Passed::Argument,
                "The change to undo",
            ),
            SINCE,
            UNTIL,
            USER,
            NAMESPACE,
        ],
        required: &[],
    },
];

impl Tool {
    pub fn describe(&self) -> model::Tool {
        let properties = self
            .parameters
            .iter()
            .map(|Parameter(name, kind, _, description)| {
                (*name, json!({"type": kind, "description": description}))
            });
        let schema = json!({"type": "object", "properties": Value::from_iter(properties), "required": self.required, "additionalProperties": false});
        model::Tool::new(self.name, self.description, model::object(schema))
            .annotate(ToolAnnotations::new().read_only(true))
    }

    /// A value is attached to its flag or follows `--`, so that none can be read as another flag.
    pub fn invocation(&self, given: &JsonObject) -> Result<Invocation> {
        let mut arguments = Vec::from_iter(self.command[1..].iter().map(ToString::to_string));
        let (mut last, mut input) = (vec!["--".to_owned()], String::new());
        for (name, value) in given.iter().filter(|(_, value)| !value.is_null()) {
            let Parameter(_, kind, passed, _) = self
                .parameters
                .iter()
                .find(|it| it.0 == name)
                .with_context(|| format!("{} has no parameter {name:?}", self.name))?;
            let flag = format!("--{}", name.replace('_', "-"));
            let value = match (value, *kind) {
                (Value::Bool(is_set), "boolean") => {
                    arguments.extend(is_set.then_some(flag));
                    continue;
                }
                (Value::String(text), "string" | "integer") => text.clone(),
                (Value::Number(number), "string" | "integer") => number.to_string(),
                _ => bail!("{name} must have the type {kind}"),
            };
            match passed {
                Passed::Flag => arguments.push(format!("{flag}={value}")),
                Passed::OtherFlag(flag) => arguments.push(format!("{flag}={value}")),
                Passed::Argument => last.push(value),
                Passed::Input => {
                    arguments.push("--filename=-".to_owned());
                    input = without_policies(&value)?;
                }
            }
        }
        let names_object = last.iter().any(|it| it.contains('/'));
        match self.name {
            "get" if names_object => {
                arguments.extend(["--output=yaml", "--allow-masks"].map(str::to_owned))
            }
            "logs" if !arguments.iter().any(|it| it.starts_with("--tail=")) => {
                arguments.push("--tail=100".to_owned())
            }
            _ => {}
        }
        Ok(Invocation {
            command: self.command[0],
            arguments: [arguments, last].concat(),
            input,
        })
    }
}

fn without_policies(manifests: &str) -> Result<String> {
    let documents: Vec<Value> =
        encoding::yaml::file::read_all(manifests.as_bytes()).context("invalid manifests")?;
    let manifests = Vec::from_iter(documents.iter().map(Value::to_string)).join("\n---\n");
    ensure!(
        !manifests.contains("AdmissionPolicy"),
        "admission policies cannot be planned here, because their messages can quote Secrets; use 'reckon plan'"
    );
    Ok(manifests)
}

#[cfg(test)]
mod tests {
    use clap::Subcommand;

    use super::*;

    #[test]
    fn every_parameter_is_passed_as_a_flag_that_the_command_has() {
        let program = crate::program::Command::augment_subcommands(clap::Command::new("reckon"));
        for tool in TOOLS {
            let command = program.find_subcommand(tool.command[0]).unwrap();
            let flags = Vec::from_iter(command.get_arguments().filter_map(clap::Arg::get_long));

            for Parameter(name, kind, ..) in tool.parameters {
                let value = match (*name, *kind) {
                    (_, "boolean") => json!(true),
                    ("manifests", _) => json!("kind: Pod"),
                    _ => json!("1"),
                };
                let given = JsonObject::from_iter([((*name).to_owned(), value)]);
                let arguments = tool.invocation(&given).unwrap().arguments;

                for argument in arguments.iter().take_while(|it| *it != "--") {
                    let flag = argument[2..].split('=').next().unwrap();
                    assert!(flags.contains(&flag), "{}: {argument}", tool.name);
                }
            }
        }
    }
}

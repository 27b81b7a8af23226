//! CronJob: Jobs on a schedule. `types::cron` parses the schedule.

use super::job;
use crate::kind::{Column, Hooks, KindRow, Subresource};
use crate::resources::checks::Findings;
use crate::resources::core::pod::workload::{self, CONTAINERS, IMAGES};
use crate::restore::{Dependents, RestoreHooks};
use crate::table::{AGE, NAME, age, column, containers_and_images, name, or_none, selector};
use serde_json::{Value, json};
use types::cron::Schedule;
use types::error::FieldError;
use types::json::{items, map_at, object_at, set_default, set_default_zero, text};
use types::time_zone::Zone;

pub static KIND: KindRow = KindRow {
    group: "batch",
    kind: "CronJob",
    plural: "cronjobs",
    singular: "cronjob",
    short_names: &["cj"],
    categories: &["all"],
    subresources: &[Subresource::Status],
    schema: "io.k8s.api.batch.v1.CronJob",
    columns: COLUMNS,
    generation: true,
    hooks: Hooks {
        default,
        prepare_create: |object, _| object["status"] = json!({}),
        prepare_update: workload::prepare_update,
        validate,
        warnings,
        cells,
        restore: &CronJobRestore,
        ..Hooks::NONE
    },
    ..KindRow::DEFAULT
};

const COLUMNS: &[Column] = &[
    NAME,
    column(
        "Schedule",
        "string",
        0,
        "schedule is the schedule in Cron format, see https://en.wikipedia.org/wiki/Cron.",
    ),
    column(
        "Timezone",
        "string",
        0,
        "timeZone is the time zone name for the given schedule, see https://en.wikipedia.org/wiki/List_of_tz_database_time_zones. If not specified, this will default to the time zone of the kube-controller-manager process. The set of valid time zone names and the time zone offset is loaded from the system-wide time zone database by the API server during CronJob validation and the controller manager during execution. If no system-wide time zone database can be found a bundled version of the database is used instead. If the time zone name becomes invalid during the lifetime of a CronJob or due to a change in host configuration, the controller will stop creating new new Jobs and will create a system event with the reason UnknownTimeZone. More information can be found in https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/#time-zones",
    ),
    column(
        "Suspend",
        "boolean",
        0,
        "suspend is a flag that tells the controller to suspend subsequent executions, it does not apply to already started executions.  Defaults to false.",
    ),
    column(
        "Active",
        "integer",
        0,
        "A list of pointers to currently running jobs.",
    ),
    column(
        "Last Schedule",
        "string",
        0,
        "Information when was the last time the job was successfully scheduled.",
    ),
    AGE,
    CONTAINERS,
    IMAGES,
    job::SELECTOR,
];

/// Leaves 11 of a label's 63 characters for the suffix of a Job's name.
const NAME_BYTES_MAX: usize = 52;
const JOB_SPEC: &str = "spec.jobTemplate.spec";

fn job_spec(object: &Value) -> &Value {
    &object["spec"]["jobTemplate"]["spec"]
}

fn cells(object: &Value, now_ms: i64) -> Vec<Value> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let last = match &status["lastScheduleTime"] {
        Value::Null => String::new(),
        time => crate::age::since(time, now_ms),
    };
    let [containers, images] = containers_and_images(&job_spec(object)["template"]);
    vec![
        name(object),
        json!(text(&spec["schedule"])),
        or_none(text(&spec["timeZone"])),
        json!(if spec["suspend"] == true {
            "True"
        } else {
            "False"
        }),
        json!(items(&status["active"]).len()),
        or_none(&last),
        age(object, now_ms),
        containers,
        images,
        selector(&job_spec(object)["selector"]),
    ]
}

fn default(object: &mut Value) {
    let Some(spec) = object_at(object, "spec") else {
        return;
    };
    set_default_zero(spec, "concurrencyPolicy", "Allow");
    set_default(spec, "suspend", false);
    set_default(spec, "successfulJobsHistoryLimit", 3);
    set_default(spec, "failedJobsHistoryLimit", 1);
    if let Some(spec) = map_at(spec, "jobTemplate").and_then(|template| map_at(template, "spec")) {
        job::default_nested(spec);
    }
}

fn validate(object: &Value) -> Vec<FieldError> {
    let (spec, job_spec) = (&object["spec"], job_spec(object));
    let mut found = Findings::new();
    validate_schedule(text(&spec["schedule"]), &mut found);
    if let Some(zone) = spec["timeZone"].as_str()
        && let Err(why) = check_time_zone(zone)
    {
        found.invalid("spec.timeZone", zone, why);
    }
    found.one_of(
        "spec.concurrencyPolicy",
        &spec["concurrencyPolicy"],
        &["Allow", "Forbid", "Replace"],
    );
    for field in [
        "startingDeadlineSeconds",
        "successfulJobsHistoryLimit",
        "failedJobsHistoryLimit",
    ] {
        found.not_negative(format!("spec.{field}"), &spec[field]);
    }
    job::validation::spec(job_spec, JOB_SPEC, &mut found);
    if !job_spec["selector"].is_null() {
        found.invalid(
            format!("{JOB_SPEC}.selector"),
            job_spec["selector"].clone(),
            "`selector` will be auto-generated",
        );
    }
    if job_spec["manualSelector"] == true {
        found.not_supported(
            format!("{JOB_SPEC}.manualSelector"),
            true,
            &["nil", "false"],
        );
    }
    let name = text(&object["metadata"]["name"]);
    if name.len() > NAME_BYTES_MAX {
        found.invalid(
            "metadata.name",
            name,
            format!("must be no more than {NAME_BYTES_MAX} characters"),
        );
    }
    found.0
}

fn validate_schedule(schedule: &str, found: &mut Findings) {
    let path = "spec.schedule";
    if schedule.is_empty() {
        found.required(path, "");
    } else if schedule.contains("TZ") {
        found.invalid(
            path,
            schedule,
            "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
        );
    } else if let Err(why) = Schedule::parse(schedule) {
        found.invalid(path, schedule, why);
    }
}

fn check_time_zone(zone: &str) -> Result<(), String> {
    match Zone::named(zone) {
        Some(_) => Ok(()),
        None if zone.is_empty() => Err("timeZone must be nil or non-empty string".into()),
        None if zone.eq_ignore_ascii_case("Local") => Err(
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"
                .into(),
        ),
        None => Err(format!("unknown time zone {zone}")),
    }
}

fn warnings(old: Option<&Value>, new: &Value) -> Vec<String> {
    let of_spec = job::spec_warnings(old.map(job_spec), job_spec(new), JOB_SPEC);
    [workload::name_warnings(old, new), of_spec].concat()
}

/// Its Jobs are left to its controller, so that a past run is not started again.
#[derive(Debug)]
struct CronJobRestore;

impl RestoreHooks for CronJobRestore {
    fn dependents(&self, resource: &str) -> Dependents {
        match resource {
            "batch/jobs" => Dependents::Managed,
            _ => Dependents::Restored,
        }
    }

    /// A time that has been served is not served again. The controller finds the running Jobs by itself.
    fn carried_status(&self, past: &Value, last: &Value) -> Option<Value> {
        let times = ["lastScheduleTime", "lastSuccessfulTime"].into_iter();
        let times = times.filter_map(|field| {
            // Canonical times are in UTC, and so sort as text.
            let latest = (past["status"][field].as_str()).max(last["status"][field].as_str())?;
            Some((field.to_owned(), json!(latest)))
        });
        Some(Value::Object(times.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::cases::Cases;
    use crate::testing::template;

    #[test]
    fn validation_and_cells() {
        let cases = Cases::new(
            &KIND,
            json!({"spec": {"schedule": "@daily", "jobTemplate": {"spec": {"template": template("OnFailure")}}}}),
        );
        let long_name = json!({"metadata": {"name": "a".repeat(53)}}).to_string();
        cases.check_creates(&[
            (&long_name, &["metadata.name: Invalid"]),
            (r#"{"spec": {"schedule": "61 * * * *"}}"#, &["spec.schedule: Invalid value: \"61 * * * *\": end of range (61) above"]),
            (r#"{"spec": {"schedule": "TZ=UTC * * * * *"}}"#, &["spec.schedule: Invalid value: \"TZ=UTC * * * * *\": cannot use TZ"]),
            (r#"{"spec": {"timeZone": "Mars/Olympus"}}"#, &["spec.timeZone: Invalid value: \"Mars/Olympus\": unknown time zone"]),
            (r#"{"spec": {"timeZone": "Local", "concurrencyPolicy": "All"}}"#, &["spec.timeZone: Invalid value: \"Local\": timeZone must be an explicit", "spec.concurrencyPolicy: Unsupported"]),
            (r#"{"spec": {"jobTemplate": {"spec": {"manualSelector": true, "backoffLimit": -1}}}}"#, &["spec.jobTemplate.spec.backoffLimit: Invalid", "spec.jobTemplate.spec.manualSelector: Unsupported"]),
        ]);
        let created = cases.created(r#"{"spec": {"timeZone": "Europe/Paris"}}"#);
        assert_eq!(
            cases.cells(&created),
            "a|@daily|Europe/Paris|False|0|<none>|<unknown>|c|i:1|<none>"
        );
    }
}

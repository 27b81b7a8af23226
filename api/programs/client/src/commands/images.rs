//! `reckon images`: the images that ran in a period, from the pods at its start and their changes during it.

use super::get::{TABLE, row_objects};
use super::resource::escape;
use super::search::{MAX_PAGE, Search};
use super::unseen;
use crate::connection::Connection;
use crate::rest::RequestError;
use crate::{input, output};
use anyhow::Result;
use protocol::{Change, ChangeType};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;
use types::json::{items, text};

/// `sha256:` and twelve digits.
const SHOWN_DIGEST_BYTES: usize = 19;

#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  reckon images --since tuesday --until wednesday
  reckon images -n shop --since 30d -o json

An image counts if a container was started from it or was running in the period. A tag that moved has a row for each digest.")]
pub struct Args {
    /// The start of the period: a revision or a time
    #[arg(
        long,
        value_name = "MOMENT",
        allow_hyphen_values = true,
        default_value = "now"
    )]
    since: String,

    /// Its end
    #[arg(
        long,
        value_name = "MOMENT",
        allow_hyphen_values = true,
        default_value = "now"
    )]
    until: String,

    /// Only this namespace [default: all]
    #[arg(short, long)]
    namespace: Option<String>,

    /// All namespaces
    #[arg(short = 'A', long, conflicts_with = "namespace")]
    all_namespaces: bool,

    #[command(flatten)]
    connection: Connection,
}

/// One container's run.
#[derive(Default)]
struct Run {
    image: [String; 2],
    started: String,
    ended: Option<String>,
    is_in_period: bool,
}

/// The runs by their pod's namespace and uid, and by the container's id.
#[derive(Default)]
struct Runs(BTreeMap<[String; 2], BTreeMap<String, Run>>);

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Image<'a> {
    image: &'a str,
    #[serde(rename = "imageID")]
    image_id: &'a str,
    namespaces: BTreeSet<&'a str>,
    containers: usize,
    first_started: &'a str,
    /// None if one was running at the end of the period.
    last_ended: Option<&'a str>,
}

pub async fn run(args: Args) -> Result<ExitCode> {
    let (client, mut runs) = (args.connection.client()?, Runs::default());
    let (since, until) = (
        input::time::for_reading(&args.since, Some(&client)).await?,
        input::time::for_reading(&args.until, Some(&client)).await?,
    );

    let mut search = Search::new(&client);
    for (name, value) in [
        ("resource", "pods"),
        ("namespace", args.namespace.as_deref().unwrap_or_default()),
        ("unfold", "true"),
        ("objects", "true"),
        ("since", &since),
        ("until", &until),
    ] {
        search.set(name, value);
    }
    // It comes first, because its error names the time at which history begins.
    let mut page = search.page::<Change>("oldest", MAX_PAGE, None).await?;

    let scope = args
        .namespace
        .as_ref()
        .map_or_default(|name| format!("/namespaces/{}", escape(name)));
    let mut at_start = |page: Value| row_objects(&page).for_each(|pod| runs.see(pod, true));
    match client
        .pages(
            &format!(
                "/at/{}/api/v1{scope}/pods?includeObject=Object",
                escape(&since)
            ),
            TABLE,
            &mut at_start,
        )
        .await
    {
        Err(RequestError::Rejected { message, .. })
            if message.contains("before this cluster's first event") => {}
        listed => listed?,
    }

    let (coverage, mut outside) = (page.coverage.take(), Vec::new());
    loop {
        page.items.iter().for_each(|change| runs.change(change));
        unseen::add(&mut outside, page.unseen);
        let Some(token) = page.token else { break };
        page = search.page("oldest", MAX_PAGE, Some(&token)).await?;
    }

    let images = runs.images();
    let answer = unseen::with_coverage(json!({"items": images}), coverage.as_ref(), &outside);
    output::print(args.connection.output, &answer, || {
        output::table(
            &[
                "IMAGE",
                "DIGEST",
                "CONTAINERS",
                "FIRST STARTED",
                "LAST ENDED",
                "NAMESPACES",
            ],
            images.iter().map(row).collect(),
        )
    })?;
    unseen::print_with_coverage(coverage.as_ref(), &outside);
    Ok(ExitCode::SUCCESS)
}

fn row(image: &Image) -> Vec<String> {
    let digest = image
        .image_id
        .find("sha256:")
        .and_then(|start| image.image_id.get(start..start + SHOWN_DIGEST_BYTES));
    let namespaces = Vec::from_iter(image.namespaces.iter().copied()).join(",");
    [
        image.image,
        digest.unwrap_or("-"),
        &image.containers.to_string(),
        image.first_started,
        image.last_ended.unwrap_or("still running"),
        &namespaces,
    ]
    .map(str::to_owned)
    .into()
}

impl Runs {
    fn of(&mut self, pod: &Value) -> &mut BTreeMap<String, Run> {
        self.0
            .entry(["namespace", "uid"].map(|field| text(&pod["metadata"][field]).to_owned()))
            .or_default()
    }

    fn see(&mut self, pod: &Value, is_start: bool) {
        let runs = self.of(pod);
        for status in [
            "initContainerStatuses",
            "containerStatuses",
            "ephemeralContainerStatuses",
        ]
        .iter()
        .flat_map(|list| items(&pod["status"][list]))
        {
            let states = [
                &status["lastState"]["terminated"],
                &status["state"]["terminated"],
                &status["state"]["running"],
            ];
            for state in states
                .into_iter()
                .filter(|state| state["startedAt"].is_string())
            {
                let ended = state["finishedAt"].as_str().map(str::to_owned);
                let id =
                    text(state.get("containerID").unwrap_or(&status["containerID"])).to_owned();
                let new = || Run {
                    image: ["image", "imageID"].map(|field| text(&status[field]).to_owned()),
                    started: text(&state["startedAt"]).to_owned(),
                    ended: None,
                    is_in_period: !is_start || ended.is_none(),
                };
                let run = runs.entry(id).or_insert_with(new);
                run.ended = ended;
            }
        }
    }

    fn change(&mut self, change: &Change) {
        let Some(pod) = &change.object else { return };
        self.see(pod, false);
        if change.change == Some(ChangeType::Deleted) {
            for run in self.of(pod).values_mut().filter(|run| run.ended.is_none()) {
                run.ended = change
                    .event
                    .source_time
                    .as_ref()
                    .map(ToString::to_string)
                    .or(eventstore::Time::parse(&change.event.time).map(|time| time.to_string()));
            }
        }
    }

    fn images(&self) -> Vec<Image<'_>> {
        let mut images = BTreeMap::new();
        for ([namespace, _], runs) in &self.0 {
            for run in runs.values().filter(|run| run.is_in_period) {
                let image = images.entry(&run.image).or_insert_with(|| Image {
                    image: &run.image[0],
                    image_id: &run.image[1],
                    first_started: &run.started,
                    last_ended: Some(""),
                    ..Image::default()
                });
                image.namespaces.insert(namespace);
                image.containers += 1;
                image.first_started = image.first_started.min(&run.started);
                image.last_ended = image
                    .last_ended
                    .zip(run.ended.as_deref())
                    .map(|(one, other)| one.max(other));
            }
        }
        images.into_values().collect()
    }
}

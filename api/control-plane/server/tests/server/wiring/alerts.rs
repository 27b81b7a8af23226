//! Every metric that the shipped alert rules and the dashboard name is one that a server has.

use crate::harness::{Setup, caller, server_with};
use http::Request;
use http_body_util::Full;
use std::collections::BTreeSet;

const ALERTS: &str = include_str!("../../../../../../examples/prometheus/alerts.yaml");
const DASHBOARD: &str =
    include_str!("../../../../../../examples/prometheus/grafana-dashboard.json");

/// The names of the series that the page's families have.
fn series(page: &str) -> BTreeSet<String> {
    let families = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
    let mut names = BTreeSet::new();
    for (name, kind) in families.filter_map(|family| family.split_once(' ')) {
        let endings: &[&str] = match kind {
            "counter" => &["_total"],
            "histogram" => &["_bucket", "_sum", "_count"],
            _ => &[""],
        };
        names.extend(endings.iter().map(|ending| format!("{name}{ending}")));
    }
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn alerts_and_the_dashboard_name_only_metrics_that_exist() {
    let backups = tempfile::tempdir().unwrap();
    let server = server_with(Setup {
        archive: Some(format!("file://{}", backups.path().display())),
        ..Setup::default()
    })
    .await;
    // The families of requests appear with their first sample.
    let (code, _) = server.get("/api/v1/namespaces").await;
    assert_eq!(code, 200);
    // The estimates of history appear with their first measurement, which this request makes.
    assert_eq!(server.get("/reckon/v1/retention").await.0, 200);
    let request = Request::get("/metrics").body(Full::default()).unwrap();
    let (_, _, page) = server.ask(request, caller()).await;
    let served = series(page.as_str().unwrap());
    for text in [ALERTS, DASHBOARD] {
        let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let named = BTreeSet::from_iter(words.filter(|word| word.starts_with("reckon_")));
        assert!(named.len() > 15, "{named:?}");
        let missing = Vec::from_iter(named.iter().filter(|name| !served.contains(**name)));
        assert!(missing.is_empty(), "{missing:?} are not among {served:?}");
    }
}

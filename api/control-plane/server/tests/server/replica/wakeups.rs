//! Background loops sleep while nothing changes.

use crate::harness::{map, server};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const MIN_INTERVAL: Duration = Duration::from_millis(100);

#[tokio::test(start_paused = true)]
async fn a_loop_runs_once_a_second_unless_something_changes() {
    let server = server().await;
    sleep(Duration::from_secs(10)).await;
    let mut wakeups = server.replica().wakeups(MIN_INTERVAL);
    for _ in 0..5 {
        wakeups.next().await;
    }
    let idle = Instant::now();
    for _ in 0..3 {
        wakeups.next().await;
    }
    assert_eq!(idle.elapsed(), Duration::from_secs(3));

    let changed = Instant::now();
    let path = "/api/v1/namespaces/default/configmaps";
    assert_eq!(server.json("POST", path, map("a", "1")).await.0, 201);
    // A cancelled wait keeps the change that it has seen.
    assert!(timeout(MIN_INTERVAL / 10, wakeups.next()).await.is_err());
    wakeups.next().await;
    assert_eq!(changed.elapsed(), MIN_INTERVAL);
}

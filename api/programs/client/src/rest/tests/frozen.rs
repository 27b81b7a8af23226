//! A client leaves a frozen server, and stays with a slow one. The cases wait in real time, so each test runs its cases at once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::join;
use tokio::time::{sleep, timeout};

use super::fake_server::{FakeServer, LARGE_BYTES, Link, PAUSE, start};
use crate::rest::{Client, RequestError};

const LIMIT: Duration = Duration::from_secs(10);
const UNKNOWN: &str = "the outcome of this request is unknown";

/// The number of the server that answers.
async fn read(client: &Client, path: &str) -> usize {
    client.read(path).await.unwrap()
}

async fn write(client: &Client, path: &str) -> Result<usize, RequestError> {
    client.ask(Method::POST, path).await
}

/// The client has a connection to server 1.
async fn connected(count: usize) -> (Client, Vec<Arc<FakeServer>>) {
    let (client, servers) = start(count).await;
    assert_eq!(read(&client, "/").await, 1);
    (client, servers)
}

fn writes(servers: &[Arc<FakeServer>]) -> Vec<usize> {
    servers.iter().map(|server| server.writes()).collect()
}

#[tokio::test]
async fn a_frozen_server_is_left_within_ten_seconds() {
    let cases = async {
        join!(
            an_unsent_write_goes_to_the_next_server(Link::Frozen),
            an_unsent_write_goes_to_the_next_server(Link::FrozenInHandshake),
            an_unsent_write_goes_on_after_its_time_out(),
            a_sent_write_is_not_repeated(),
            a_relayed_write_is_not_repeated(),
            only_the_first_read_waits(),
            several_frozen_servers_cost_one_wait(),
            a_query_is_repeated(),
            an_interrupted_download_is_repeated(),
            a_stream_fails(),
        )
    };
    timeout(LIMIT, cases).await.unwrap();
}

async fn an_unsent_write_goes_to_the_next_server(link: Link) {
    let (client, servers) = start(2).await;
    servers[0].set(link);

    assert_eq!(write(&client, "/").await.unwrap(), 2);

    servers[0].set(Link::Open);
    sleep(Duration::from_millis(200)).await;
    assert_eq!(writes(&servers), [0, 1]);
}

async fn an_unsent_write_goes_on_after_its_time_out() {
    let (client, servers) = start(2).await;
    let client = client.with_timeout(Some(Duration::from_secs(2)));
    servers[0].set(Link::Frozen);

    assert_eq!(write(&client, "/").await.unwrap(), 2);
    assert_eq!(client.failover_order().next().unwrap().name, "server-2");
}

async fn a_sent_write_is_not_repeated() {
    let (client, servers) = connected(2).await;
    let freeze = async {
        while servers[0].writes() == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        servers[0].set(Link::Frozen);
    };

    let (answer, ()) = join!(write(&client, "/slow"), freeze);

    let error = answer.unwrap_err().to_string();
    assert!(
        error.starts_with("server-1 ") && error.contains(UNKNOWN),
        "{error}"
    );
    assert_eq!(writes(&servers), [1, 0]);
    assert_eq!(write(&client, "/").await.unwrap(), 2);
}

async fn a_relayed_write_is_not_repeated() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Frozen);

    let answer = client
        .relay(&Method::POST, "/", "*/*", None, Bytes::new())
        .await;

    let error = answer.map(drop).unwrap_err().to_string();
    assert!(error.contains(UNKNOWN), "{error}");
    assert_eq!(writes(&servers), [0, 0]);
}

async fn only_the_first_read_waits() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Frozen);

    for _ in 0..3 {
        assert_eq!(read(&client, "/").await, 2);
    }
}

async fn several_frozen_servers_cost_one_wait() {
    let (client, servers) = start(3).await;
    servers[0].set(Link::Frozen);
    servers[1].set(Link::Frozen);

    assert_eq!(read(&client, "/").await, 3);
}

async fn a_query_is_repeated() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Frozen);

    let number: usize = client.query("/", &"question").await.unwrap();
    assert_eq!(number, 2);
}

async fn an_interrupted_download_is_repeated() {
    let (client, servers) = connected(2).await;
    let freeze = async {
        sleep(Duration::from_millis(500)).await;
        servers[0].set(Link::Frozen);
    };

    let (answer, ()) = join!(client.bytes("/stream"), freeze);
    assert_eq!(answer.unwrap(), "2\n2\n");
}

async fn a_stream_fails() {
    let (client, servers) = start(2).await;
    let mut lines = client.lines("/stream").await.unwrap();
    assert_eq!(lines.next::<usize>().await.unwrap(), Some(1));
    servers[0].set(Link::Frozen);

    let error = lines.next::<usize>().await.unwrap_err().to_string();

    assert!(
        error.ends_with("did not respond: it is silent while another server answers"),
        "{error}"
    );
    assert_eq!(read(&client, "/").await, 2);
}

#[tokio::test]
async fn a_slow_request_is_left_alone() {
    join!(
        a_busy_server_finishes_a_write(),
        a_quiet_stream_stays_open(),
        a_download_delays_the_probes_of_another_request(),
        an_upload_delays_its_own_probes(),
        a_pause_is_awaited_if_no_server_answers(1),
        a_pause_is_awaited_if_no_server_answers(2),
        a_lone_address_gets_a_new_connection_for_later_requests(),
    );
}

async fn a_busy_server_finishes_a_write() {
    let (client, servers) = start(2).await;

    assert_eq!(write(&client, "/slow").await.unwrap(), 1);
    assert_eq!(writes(&servers), [1, 0]);
    assert_eq!(read(&client, "/").await, 1);
}

async fn a_quiet_stream_stays_open() {
    let (client, _servers) = start(2).await;
    let mut lines = client.lines("/stream").await.unwrap();

    for expected in [Some(1), Some(1), None] {
        assert_eq!(lines.next::<usize>().await.unwrap(), expected);
    }
}

async fn a_download_delays_the_probes_of_another_request() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Slow);

    let (download, number) = join!(client.bytes("/large"), read(&client, "/slow"));

    let download = download.unwrap();
    assert_eq!((download[0], download.len()), (b'1', LARGE_BYTES));
    assert_eq!(number, 1);
}

async fn an_upload_delays_its_own_probes() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Slow);

    let number: usize = client.post("/", &"a".repeat(LARGE_BYTES)).await.unwrap();

    assert_eq!(number, 1);
    assert_eq!(writes(&servers), [1, 0]);
}

async fn a_pause_is_awaited_if_no_server_answers(count: usize) {
    let (client, servers) = connected(count).await;
    let set_all = |link: Link| servers.iter().for_each(|server| server.set(link));
    set_all(Link::Frozen);
    let resume = async {
        sleep(PAUSE).await;
        set_all(Link::Open);
    };

    let (answer, ()) = join!(write(&client, "/"), resume);

    assert_eq!(answer.unwrap(), 1);
    assert_eq!(writes(&servers).iter().sum::<usize>(), 1);
}

async fn a_lone_address_gets_a_new_connection_for_later_requests() {
    let (client, servers) = connected(1).await;
    servers[0].set(Link::FirstConnectionFrozen);

    assert!(timeout(PAUSE, client.bytes("/")).await.is_err());
    assert_eq!(timeout(LIMIT, read(&client, "/")).await.unwrap(), 1);
}

/// As when a pager blocks the output, or the user presses Ctrl-Z, while a probe is unanswered.
#[tokio::test]
async fn the_clients_own_pause_does_not_count() {
    let (client, servers) = connected(2).await;
    servers[0].set(Link::Frozen);
    let pause = async {
        sleep(Duration::from_millis(3_700)).await;
        std::thread::sleep(Duration::from_secs(3));
        sleep(Duration::from_millis(200)).await;
        servers[0].set(Link::Open);
    };

    let (answer, ()) = join!(write(&client, "/"), pause);
    assert_eq!(answer.unwrap(), 1);
}

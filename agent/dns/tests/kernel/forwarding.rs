//! Names outside the cluster, against mock upstream servers.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_network::cluster::Cluster;
use hickory_proto::op::ResponseCode;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::harness::{Dns, PATIENCE, receive, with_edns, write_upstreams};
use crate::objects::{query, set_service, summary};
use crate::upstream::{self, Behaviour};

fn cluster() -> Option<Cluster> {
    let mut cluster = Cluster::default();
    for name in ["www", "big", "missing"] {
        let spec = json!({"type": "ExternalName", "externalName": format!("{name}.test")});
        set_service(&mut cluster, &format!("shop/{name}"), Some(spec));
    }
    Some(cluster)
}

#[tokio::test]
#[ignore = "system"]
async fn outside_names_and_aliases_are_resolved_upstream() {
    let queries = upstream::start("127.1.1.2", Behaviour::Normal).await;
    let dns = Dns::start("127.1.1.1", "127.1.1.2", cluster()).await;
    assert_eq!(dns.ask("A gone.shop.svc.@").await, "NXDomain auth SOA");
    assert!(queries.lock().unwrap().is_empty());
    for (question, expected) in [
        ("A WWW.test", "NoError A 127.1.1.2"),
        ("A missing.test", "NXDomain"),
        ("A www.shop.svc.@", "NoError A 127.1.1.2, CNAME www.test."),
        ("A missing.shop.svc.@", "NXDomain CNAME missing.test."),
    ] {
        let request = query(question);
        for response in [dns.udp(&request).await.0, dns.tcp(&request).await] {
            assert_eq!(summary(&response), expected);
            assert!(response.queries[0].name.eq_case(&request.queries[0].name));
        }
    }

    // The upstream server truncates these over UDP.
    for (question, count) in [("A big.test", 200), ("A big.shop.svc.@", 201)] {
        let response = dns.tcp(&query(question)).await;
        let actual = (response.truncation, response.answers.len());
        assert_eq!(actual, (false, count));
        let (response, len) = dns.udp(&query(question)).await;
        assert!(response.truncation && len <= 512 && response.answers.len() > 20);
    }

    let mut request = with_edns(query("A www.test"), 4096);
    request.edns.as_mut().unwrap().set_dnssec_ok(true);
    request.metadata.checking_disabled = true;
    queries.lock().unwrap().clear();
    for _ in 0..20 {
        assert_eq!(dns.udp(&request).await.0.answers[0].ttl, 300);
    }
    let queries = queries.lock().unwrap();
    let ports: BTreeSet<_> = queries.iter().map(|(from, _)| from.port()).collect();
    let ids: BTreeSet<_> = queries.iter().map(|(_, query)| query.id).collect();
    assert!(ports.len() > 15 && ids.len() > 15, "{ports:?} {ids:?}");
    let seen = &queries[0].1;
    assert!(seen.recursion_desired && seen.checking_disabled);
    assert!(seen.edns.as_ref().unwrap().flags().dnssec_ok);
    assert_eq!(seen.max_payload(), 1232);
}

#[tokio::test]
#[ignore = "system"]
async fn failing_upstreams_are_passed_over() {
    for (ip, behaviour) in [
        ("127.1.2.2", Behaviour::Normal),
        ("127.1.2.3", Behaviour::Fail(ResponseCode::ServFail)),
        ("127.1.2.4", Behaviour::Fail(ResponseCode::Refused)),
        ("127.1.2.5", Behaviour::Mismatched),
        ("127.1.2.6", Behaviour::LoseFirstQuery),
        ("127.1.2.7", Behaviour::Slow),
        ("127.1.2.8", Behaviour::Silent),
    ] {
        upstream::start(ip, behaviour).await;
    }
    // Nothing listens on 127.1.2.9.
    let rows = [
        ("127.1.2.2 127.1.2.5", "NoError A 127.1.2.2"),
        ("127.1.2.3 127.1.2.4 127.1.2.2", "NoError A 127.1.2.2"),
        ("127.1.2.9 127.1.2.2", "NoError A 127.1.2.2"),
        ("127.1.2.3 127.1.2.4", "Refused"),
        ("127.1.2.5", "NoError A 127.1.2.5"),
        ("127.1.2.6", "NoError A 127.1.2.6"),
        ("127.1.2.7 127.1.2.8", "NoError A 127.1.2.7"),
    ];
    for (row, (upstreams, expected)) in rows.into_iter().enumerate() {
        let dns = Dns::start(&format!("127.1.2.{}", 100 + row), upstreams, None).await;
        assert_eq!(dns.ask("A www.test").await, expected, "{upstreams}");
    }
}

#[tokio::test]
#[ignore = "system"]
async fn silent_upstream_is_asked_last_afterwards() {
    let silent = upstream::start("127.1.3.2", Behaviour::Silent).await;
    upstream::start("127.1.3.3", Behaviour::Normal).await;
    let dns = Dns::start("127.1.3.1", "127.1.3.2 127.1.3.3", None).await;
    assert_eq!(dns.ask("A www.test").await, "NoError A 127.1.3.3");
    assert_eq!(dns.ask("A missing.test").await, "NXDomain");
    let silent = silent.lock().unwrap();
    let names = silent.iter().map(|(_, q)| q.queries[0].name.to_ascii());
    assert_eq!(names.collect::<BTreeSet<_>>(), ["www.test.".into()].into());
}

#[tokio::test]
#[ignore = "system"]
async fn without_a_usable_upstream_queries_fail_at_once() {
    // No server, and one whose port is closed.
    for (ip, upstreams) in [("127.1.4.1", ""), ("127.1.4.2", "127.1.4.9")] {
        let dns = Dns::start(ip, upstreams, cluster()).await;
        let start = Instant::now();
        assert_eq!(dns.ask("A www.test").await, "ServFail");
        let aliased = dns.ask("A www.shop.svc.@").await;
        assert_eq!(aliased, "ServFail CNAME www.test.");
        assert!(start.elapsed() < Duration::from_secs(1), "{upstreams}");
    }
}

#[tokio::test]
#[ignore = "system"]
async fn server_never_forwards_to_itself() {
    // Each turn of a loop would ask the second server once more.
    let queries = upstream::start("127.1.5.2", Behaviour::Fail(ResponseCode::Refused)).await;
    let upstreams = "127.1.5.1 ::ffff:127.1.5.1 127.1.5.2";
    let dns = Dns::start("127.1.5.1", upstreams, None).await;
    assert_eq!(dns.ask("A www.test").await, "Refused");
    assert_eq!(queries.lock().unwrap().len(), 1);
}

#[tokio::test]
#[ignore = "system"]
async fn forwarded_queries_are_bounded_and_time_out() {
    let queries = upstream::start("127.1.6.2", Behaviour::Silent).await;
    let dns = Dns::start("127.1.6.1", "127.1.6.2", cluster()).await;
    let was_forwarded = |id: u16| {
        let name = format!("n{id}.test.");
        let queries = queries.lock().unwrap();
        let mut names = queries.iter().rev().map(|(_, q)| &q.queries[0].name);
        names.any(|asked| asked.to_ascii() == name)
    };
    let send = async |id: u16, client: [u8; 4]| {
        let socket = dns.socket(client.into()).await;
        let request = query(&format!("A n{id}.test")).to_vec().unwrap();
        socket.send(&request).await.unwrap();
        // The server reads in order, so it has then taken the query. Cluster names do not wait for upstream servers.
        assert_eq!(dns.ask("A 1-2-3-4.a.pod.@").await, "NoError A 1.2.3.4");
        socket
    };
    let start = Instant::now();
    let mut sockets = Vec::new();
    for id in 0..256 {
        sockets.push(send(id, [127, 1, 6, 10]).await);
    }
    let excess = send(256, [127, 1, 6, 10]).await;
    assert_eq!(summary(&receive(&excess).await.0), "ServFail");
    sockets.push(send(257, [127, 1, 6, 11]).await);
    for socket in &sockets {
        assert_eq!(summary(&receive(socket).await.0), "ServFail");
    }
    assert!((Duration::from_secs(4)..PATIENCE).contains(&start.elapsed()));
    assert_eq!([255, 256, 257].map(was_forwarded), [true, false, true]);
}

#[tokio::test]
#[ignore = "system"]
async fn upstreams_are_reloaded_when_the_file_changes() {
    upstream::start("127.1.7.2", Behaviour::Normal).await;
    upstream::start("127.1.7.3", Behaviour::Normal).await;
    let dns = Dns::start("127.1.7.1", "127.1.7.2", None).await;
    std::fs::remove_file(dns.resolv_conf()).unwrap();
    sleep(Duration::from_millis(2500)).await;
    assert_eq!(dns.ask("A www.test").await, "NoError A 127.1.7.2");
    write_upstreams(&dns.config, "127.1.7.3");
    dns.wait_for("A www.test", "NoError A 127.1.7.3").await;
}

#[tokio::test]
#[ignore = "system"]
async fn stub_domains_have_their_own_servers_and_replies_are_cached() {
    let outside = upstream::start("127.1.20.2", Behaviour::Normal).await;
    upstream::start("127.1.20.3", Behaviour::Normal).await;
    // Nothing listens at the fourth address.
    let stub_domains = [
        "corp.test=127.1.20.4",
        "corp.test=127.1.20.3",
        "lab.corp.test=127.1.20.4",
        "loop.test=127.1.20.1",
    ]
    .map(|it| it.parse().unwrap())
    .into();
    let dns = Dns::start_with(
        "127.1.20.1",
        "127.1.20.2",
        cluster(),
        agent_dns::ServerConfig {
            stub_domains,
            cache_s: 30,
            ..Default::default()
        },
    )
    .await;
    for (question, expected) in [
        ("A db.CORP.test", "NoError A 127.1.20.3"),
        ("A db.lab.corp.test", "ServFail"),
        ("A loop.test", "ServFail"),
        ("A acorp.test", "NoError A 127.1.20.2"),
        ("A ACORP.test", "NoError A 127.1.20.2"),
    ] {
        let (response, _) = dns.udp(&query(question)).await;
        assert_eq!(summary(&response), expected);
        assert!(
            response.queries[0]
                .name
                .eq_case(&query(question).queries[0].name)
        );
    }
    assert_eq!(outside.lock().unwrap().len(), 1);
}

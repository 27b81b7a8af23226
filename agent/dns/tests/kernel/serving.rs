//! Cluster names over UDP and TCP: updates, size limits, bad requests and start-up errors.

use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use agent_dns::{Server, ServerConfig};
use agent_network::cluster::Cluster;
use hickory_proto::op::{Message, OpCode};
use hickory_proto::rr::{DNSClass, RecordType};
use nix::sys::socket::{self, AddressFamily, SockFlag, SockType, SockaddrIn, sockopt};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::process::Command;
use tokio::time::timeout;

use crate::harness::{Dns, PATIENCE, frame, port_53, read_frame, receive, with_edns};
use crate::objects::{query, set_service, set_slice, summary};

const WEB: &str = "A web.shop.svc.@";
const WEB_ANSWER: &str = "NoError A 10.96.0.2";

/// `web` has a cluster IP, and `nN` is headless with N endpoints.
fn cluster() -> Option<Cluster> {
    let mut cluster = Cluster::default();
    let ports = json!([{"name": "http", "port": 80}]);
    let web = json!({"clusterIP": "10.96.0.2", "ports": ports});
    set_service(&mut cluster, "shop/web", Some(web));
    for count in [8, 29, 50, 200] {
        let name = format!("shop/n{count}");
        set_service(&mut cluster, &name, Some(json!({"clusterIP": "None"})));
        let endpoints: Vec<_> = (0..count).map(|i| format!("10.1.{count}.{i}")).collect();
        set_slice(&mut cluster, &name, ports.clone(), &endpoints.join(" "));
    }
    Some(cluster)
}

#[tokio::test]
#[ignore = "system"]
async fn records_follow_the_cluster_and_outlive_its_watch() {
    let mut dns = Dns::start("127.0.1.1", "", None).await;
    assert_eq!(dns.ask(WEB).await, "ServFail");
    dns.cluster.send_replace(cluster());
    dns.wait_for(WEB, WEB_ANSWER).await;
    assert_eq!(dns.ask("PTR 10.96.0.2").await, "NoError PTR web.shop.svc.@");

    dns.cluster.send_modify(|cluster| {
        let cluster = cluster.as_mut().unwrap();
        set_service(cluster, "shop/web", None);
        set_service(cluster, "shop/api", Some(json!({"clusterIP": "10.96.0.2"})));
    });
    dns.cluster = Default::default();
    dns.wait_for(WEB, "NXDomain auth SOA").await;
    assert_eq!(dns.ask("PTR 10.96.0.2").await, "NoError PTR api.shop.svc.@");
}

#[tokio::test]
#[ignore = "system"]
async fn busybox_nslookup_reads_the_answers() {
    let _dns = Dns::start("127.0.2.1", "", cluster()).await;
    #[rustfmt::skip]
    let rows = [
        ("-type=a", "web.shop.svc.cluster.local.", "Address: 10.96.0.2"),
        ("-type=srv", "_http._tcp.web.shop.svc.cluster.local.", "service = 0 100 80 web.shop.svc.cluster.local"),
        ("-type=ptr", "2.0.96.10.in-addr.arpa.", "name = web.shop.svc.cluster.local"),
        ("-type=txt", "dns-version.cluster.local.", "text = \"1.1.0\""),
        ("-type=a", "gone.shop.svc.cluster.local.", "NXDOMAIN"),
    ];
    for (record_type, name, expected) in rows {
        let mut command = Command::new("busybox");
        command.args(["nslookup", record_type, name, "127.0.2.1"]);
        let output = command.output().await.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(text.contains(expected), "{name}: {output:?}");
    }
}

#[tokio::test]
#[ignore = "system"]
async fn responses_fit_the_clients_size_limit() {
    let dns = Dns::start("127.0.3.1", "", cluster()).await;
    // Question, EDNS payload; then the size limit, TC, answers and additional records. An A record takes 16 bytes, and
    // the encoder stops when the next uncompressed name would not fit.
    let rows = [
        ("A n8.shop.svc.@", None, 512, (false, 8, 0)),
        ("A n29.shop.svc.@", None, 512, (false, 29, 0)),
        ("A n50.shop.svc.@", None, 512, (true, 28, 0)),
        ("A n50.shop.svc.@", Some(100), 512, (true, 27, 0)),
        ("A n50.shop.svc.@", Some(700), 700, (true, 39, 0)),
        ("A n50.shop.svc.@", Some(1232), 1232, (false, 50, 0)),
        ("A n200.shop.svc.@", Some(4096), 1232, (true, 72, 0)),
        ("SRV n8.shop.svc.@", None, 512, (false, 8, 0)),
        ("SRV n8.shop.svc.@", Some(1232), 1232, (false, 8, 8)),
    ];
    for (question, payload, limit, expected) in rows {
        let request = payload.into_iter().fold(query(question), with_edns);
        let (response, len) = dns.udp(&request).await;
        let (answers, additionals) = (response.answers.len(), response.additionals.len());
        let actual = (response.truncation, answers, additionals);
        assert_eq!(actual, expected, "{question} {payload:?}");
        assert!(len <= limit, "{question} {payload:?}: {len} bytes");
        let advertised = response.edns.map(|edns| edns.max_payload());
        assert_eq!(advertised, payload.map(|_| 1232));
    }
    let response = dns.tcp(&query("SRV n200.shop.svc.@")).await;
    let counts = (response.answers.len(), response.additionals.len());
    assert_eq!((response.truncation, counts), (false, (200, 200)));
}

#[tokio::test]
#[ignore = "system"]
async fn bad_requests_get_an_error_or_no_response() {
    let dns = Dns::start("127.0.4.1", "", cluster()).await;
    type Change = fn(&mut Message);
    #[rustfmt::skip]
    let rows: [(Change, u16); 7] = [
        (|m| m.queries.clear(), 1),
        (|m| m.queries.push(m.queries[0].clone()), 1),
        (|m| m.metadata.op_code = OpCode::Update, 4),
        (|m| m.queries[0].query_class = DNSClass::CH, 5),
        (|m| m.queries[0].query_type = RecordType::AXFR, 5),
        (|m| m.queries[0].query_type = RecordType::IXFR, 5),
        (|m| _ = m.edns.get_or_insert_default().set_version(1), 16),
    ];
    for (change, code) in rows {
        let mut request = query(WEB);
        change(&mut request);
        for response in [dns.udp(&request).await.0, dns.tcp(&request).await] {
            assert_eq!(u16::from(response.response_code), code, "{request}");
            assert!(response.answers.is_empty());
        }
    }

    // Responses keep the order of the requests, so one to an ignored message would be noticed.
    let socket = dns.socket(dns.address.ip()).await;
    let request = query(WEB).to_vec().unwrap();
    let response = query(WEB).into_response().to_vec().unwrap();
    for len in 0..=request.len() {
        socket.send(&response[..len]).await.unwrap();
        socket.send(&request[..len]).await.unwrap();
        if len >= 12 {
            let whole = len == request.len();
            let expected = if whole { WEB_ANSWER } else { "FormErr" };
            assert_eq!(summary(&receive(&socket).await.0), expected, "{len}");
        }
    }
}

#[tokio::test]
#[ignore = "system"]
async fn tcp_connections_are_pipelined_bounded_and_timed_out() {
    let dns = Dns::start("127.0.5.1", "", cluster()).await;
    let connect = async || {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.5.2:0".parse().unwrap()).unwrap();
        socket.connect(dns.address).await.unwrap()
    };
    let is_closed = async |stream: &mut TcpStream, within| {
        matches!(timeout(within, stream.read(&mut [0])).await, Ok(Ok(0)))
    };
    let mut streams = Vec::new();
    for _ in 0..64 {
        streams.push(connect().await);
    }
    assert!(is_closed(&mut connect().await, Duration::from_secs(3)).await);
    // Another client is still served.
    assert_eq!(summary(&dns.tcp(&query(WEB)).await), WEB_ANSWER);

    let two = [frame(&query(WEB)), frame(&query("A gone.shop.svc.@"))].concat();
    streams[63].write_all(&two).await.unwrap();
    for expected in [WEB_ANSWER, "NXDomain auth SOA"] {
        assert_eq!(summary(&read_frame(&mut streams[63]).await), expected);
    }
    streams[0].write_all(&two[..5]).await.unwrap();
    for stream in &mut streams {
        assert!(is_closed(stream, PATIENCE).await);
    }
    let mut stream = connect().await;
    stream.write_all(&frame(&query(WEB))).await.unwrap();
    assert_eq!(summary(&read_frame(&mut stream).await), WEB_ANSWER);
}

#[tokio::test]
#[ignore = "system"]
async fn server_restarts_at_once_and_shares_the_port_with_a_wildcard_socket() {
    let flags = SockFlag::SOCK_CLOEXEC;
    let other = socket::socket(AddressFamily::Inet, SockType::Datagram, flags, None).unwrap();
    socket::setsockopt(&other, sockopt::ReuseAddr, &true).unwrap();
    socket::bind(other.as_raw_fd(), &SockaddrIn::new(0, 0, 0, 0, 53)).unwrap();

    // The first server leaves a closing connection behind.
    let mut streams = Vec::new();
    for _ in 0..2 {
        let dns = Dns::start("127.0.6.1", "", cluster()).await;
        assert_eq!(dns.ask(WEB).await, WEB_ANSWER);
        let mut stream = TcpStream::connect(dns.address).await.unwrap();
        stream.write_all(&frame(&query(WEB))).await.unwrap();
        assert_eq!(summary(&read_frame(&mut stream).await), WEB_ANSWER);
        streams.push(stream);
        dns.task.abort();
        dns.task.await.unwrap_err();
    }
}

#[tokio::test]
#[ignore = "system"]
async fn bind_errors_name_the_cause() {
    let dns = Dns::start("127.0.7.1", "", cluster()).await;
    let (free, file) = (port_53("127.0.7.2"), dns.resolv_conf());
    #[rustfmt::skip]
    let rows: [(SocketAddr, _, _, _); 5] = [
        (dns.address, "cluster.local", file.clone(), "failed to listen for DNS on 127.0.7.1:53"),
        (port_53("0.0.0.0"), "cluster.local", file.clone(), "needs a specific address"),
        (free, "", file.clone(), "\"\" is not a valid domain name"),
        (free, "my cluster", file.clone(), "\"my cluster\" is not a valid domain name"),
        (free, "cluster.local", file.with_extension("gone"), "resolv.gone"),
    ];
    for (address, domain, file, expected) in rows {
        let config = ServerConfig {
            domain: domain.into(),
            resolv_conf: Some(file),
            ..ServerConfig::default()
        };
        let error = Server::bind(address, config).await.err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(dns.ask(WEB).await, WEB_ANSWER);
}

//! A running server with a `resolv.conf` of its own, and a client for it.

use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use agent_dns::{Server, ServerConfig};
use agent_network::cluster::Cluster;
use hickory_proto::op::{Edns, Message};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::objects::{query, summary};

pub const PATIENCE: Duration = Duration::from_secs(15);

pub fn port_53(ip: &str) -> SocketAddr {
    SocketAddr::new(ip.parse().unwrap(), 53)
}

pub struct Dns {
    pub address: SocketAddr,
    pub cluster: watch::Sender<Option<Cluster>>,
    pub config: ServerConfig,
    pub task: JoinHandle<()>,
    _dir: TempDir,
}

impl Dns {
    pub async fn start(ip: &str, upstreams: &str, cluster: Option<Cluster>) -> Self {
        Self::start_with(ip, upstreams, cluster, ServerConfig::default()).await
    }

    pub async fn start_with(
        ip: &str,
        upstreams: &str,
        cluster: Option<Cluster>,
        config: ServerConfig,
    ) -> Self {
        prerequisites::require_isolation();

        let dir = tempfile::tempdir().unwrap();
        let config = ServerConfig {
            domain: "cluster.local".into(),
            resolv_conf: Some(dir.path().join("resolv.conf")),
            ..config
        };
        write_upstreams(&config, upstreams);
        let address = port_53(ip);
        let server = Server::bind(address, config.clone()).await.unwrap();
        let (cluster, watch) = watch::channel(cluster);
        Self {
            address,
            cluster,
            config,
            task: tokio::spawn(server.run(watch)),
            _dir: dir,
        }
    }

    pub fn resolv_conf(&self) -> PathBuf {
        self.config.resolv_conf.clone().unwrap()
    }

    /// The summary of the response over UDP.
    pub async fn ask(&self, question: &str) -> String {
        summary(&self.udp(&query(question)).await.0)
    }

    pub async fn wait_for(&self, question: &str, expected: &str) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let actual = self.ask(question).await;
            if actual == expected {
                return;
            }
            assert!(Instant::now() < deadline, "{actual} is not {expected}");
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// The response and its size.
    pub async fn udp(&self, request: &Message) -> (Message, usize) {
        let socket = self.socket(self.address.ip()).await;
        socket.send(&request.to_vec().unwrap()).await.unwrap();
        let (response, len) = receive(&socket).await;
        assert_eq!(response.id, request.id);
        (response, len)
    }

    pub async fn tcp(&self, request: &Message) -> Message {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(&frame(request)).await.unwrap();
        let response = read_frame(&mut stream).await;
        assert_eq!(response.id, request.id);
        response
    }

    pub async fn socket(&self, client: IpAddr) -> UdpSocket {
        let socket = UdpSocket::bind((client, 0)).await.unwrap();
        socket.connect(self.address).await.unwrap();
        socket
    }
}

pub fn write_upstreams(config: &ServerConfig, upstreams: &str) {
    let lines = upstreams.split_whitespace();
    let text: Vec<_> = lines.map(|ip| format!("nameserver {ip}")).collect();
    fs::write(config.resolv_conf.as_ref().unwrap(), text.join("\n")).unwrap();
}

pub fn with_edns(mut request: Message, payload: u16) -> Message {
    let mut edns = Edns::new();
    edns.set_max_payload(payload);
    request.set_edns(edns);
    request
}

pub async fn receive(socket: &UdpSocket) -> (Message, usize) {
    let mut buffer = [0; 8192];
    let len = timeout(PATIENCE, socket.recv(&mut buffer)).await;
    let len = len.expect("no response").unwrap();
    (Message::from_vec(&buffer[..len]).unwrap(), len)
}

pub fn frame(message: &Message) -> Vec<u8> {
    let bytes = message.to_vec().unwrap();
    [&u16::try_from(bytes.len()).unwrap().to_be_bytes(), &*bytes].concat()
}

pub async fn read_frame(stream: &mut TcpStream) -> Message {
    let len = timeout(PATIENCE, stream.read_u16()).await;
    let mut bytes = vec![0; len.expect("no message").unwrap().into()];
    stream.read_exact(&mut bytes).await.unwrap();
    Message::from_vec(&bytes).unwrap()
}

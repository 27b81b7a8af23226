//! A network namespace of a test's own, and servers and clients inside it.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::sched::{CloneFlags, setns, unshare};

/// How long a client waits before it takes its packets for dropped.
const SILENCE: Duration = Duration::from_millis(700);

/// It has no name, and ends with its last socket or thread.
pub struct Namespace(File);

impl Namespace {
    /// With loopback up and no other link.
    pub fn new() -> Self {
        prerequisites::require_isolation();

        let create = || {
            unshare(CloneFlags::CLONE_NEWNET).expect("these tests need root");
            File::open("/proc/thread-self/ns/net").unwrap()
        };
        let namespace = Self(thread::spawn(create).join().unwrap());
        namespace.ip("link set lo up");
        namespace
    }

    /// For `ip link … netns PATH`.
    pub fn path(&self) -> String {
        format!("/proc/{}/fd/{}", std::process::id(), self.0.as_raw_fd())
    }

    /// Starts a thread inside. The sockets, threads and processes that it creates are inside too.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let namespace = self.0.try_clone().unwrap();
        thread::spawn(move || {
            setns(namespace, CloneFlags::CLONE_NEWNET).unwrap();
            work()
        })
    }

    /// Runs a future inside, on a runtime of its own.
    pub fn block_on<T: Send>(&self, work: impl Future<Output = T> + Send) -> T {
        self.enter(|| {
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            runtime.enable_all().build().unwrap().block_on(work)
        })
    }

    pub fn enter<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let inside = || {
            setns(&self.0, CloneFlags::CLONE_NEWNET).unwrap();
            work()
        };
        thread::scope(|scope| scope.spawn(inside).join().unwrap())
    }

    /// Runs a program, and returns its output or, if it fails, its error output.
    pub fn try_run(&self, command: &[&str], input: &str) -> Result<String, String> {
        let mut child = self.enter(|| {
            let mut child = Command::new(command[0]);
            child.args(&command[1..]).stdin(Stdio::piped());
            child
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap()
        });
        child
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        let output = child.wait_with_output().unwrap();
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).unwrap())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }

    /// One command of `ip` on each line.
    pub fn ip(&self, commands: &str) -> String {
        self.try_run(&["ip", "-batch", "-"], commands)
            .expect(commands)
    }

    pub fn nft(&self, commands: &str) -> String {
        self.try_run(&["nft", commands], "").expect(commands)
    }

    /// `name` is a path below /proc/sys/net.
    pub fn sysctl(&self, name: &str, value: &str) {
        self.enter(|| std::fs::write(format!("/proc/sys/net/{name}"), value).expect(name));
    }

    /// Answers each TCP connection and UDP datagram with `NAME CLIENT-IP`, until the test ends.
    pub fn serve(&self, name: &'static str, port: u16) {
        self.serve_at(name, SocketAddr::from(([0, 0, 0, 0], port)));
    }

    /// `[::]` serves both families.
    pub fn serve_at(&self, name: &'static str, address: SocketAddr) {
        let tcp = self.enter(|| TcpListener::bind(address).unwrap());
        thread::spawn(move || {
            while let Ok((mut stream, client)) = tcp.accept() {
                let _ =
                    stream.write_all(format!("{name} {}", client.ip().to_canonical()).as_bytes());
            }
        });
        let udp = self.enter(|| UdpSocket::bind(address).unwrap());
        thread::spawn(move || {
            while let Ok((_, client)) = udp.recv_from(&mut [0; 16]) {
                let _ = udp.send_to(
                    format!("{name} {}", client.ip().to_canonical()).as_bytes(),
                    client,
                );
            }
        });
    }

    /// The server's answer to a new connection, `refused` or `dropped`.
    pub fn tcp(&self, address: &str) -> String {
        self.tcp_exchange(address, "")
    }

    pub fn tcp_exchange(&self, address: &str, request: &str) -> String {
        outcome(self.enter(|| {
            let mut stream = TcpStream::connect_timeout(&address.parse().unwrap(), SILENCE)?;
            stream.set_read_timeout(Some(Duration::from_secs(10)))?;
            stream.write_all(request.as_bytes())?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        }))
    }

    /// As [`Self::tcp`], from a new source port.
    pub fn udp(&self, address: &str) -> String {
        self.udp_flow(address).ask()
    }

    pub fn udp_flow(&self, address: &str) -> UdpFlow {
        let any = if address.starts_with('[') {
            "[::]:0"
        } else {
            "0.0.0.0:0"
        };
        let socket = self.enter(|| UdpSocket::bind(any).unwrap());
        socket.connect(address).unwrap();
        socket.set_read_timeout(Some(SILENCE)).unwrap();
        UdpFlow(socket)
    }
}

/// A client that keeps its source port.
pub struct UdpFlow(UdpSocket);

impl UdpFlow {
    pub fn ask(&self) -> String {
        let mut answer = [0; 64];
        let sent = match self.0.send(b"?") {
            // The host's own rules rejected or dropped it. Only a rejection is followed by an ICMP error.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(0),
            sent => sent,
        };
        let length = sent.and_then(|_| self.0.recv(&mut answer));
        outcome(length.map(|length| String::from_utf8_lossy(&answer[..length]).into_owned()))
    }
}

fn outcome(result: io::Result<String>) -> String {
    result.unwrap_or_else(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => "refused".to_owned(),
        io::ErrorKind::TimedOut | io::ErrorKind::WouldBlock => "dropped".to_owned(),
        _ => error.to_string(),
    })
}

#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(20);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

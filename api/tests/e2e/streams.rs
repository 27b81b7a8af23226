//! `kubectl exec`, `attach`, `cp` and `port-forward`, and the proxy subresources, with real containers. Each server is used, so also
//! those that do not hold the node's session.

mod proxy;
mod websocket;

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use crate::harness::cluster::{Cluster, Options, run, said_by};
use crate::harness::{image, wait};

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
const PATIENCE: Duration = Duration::from_secs(60);

/// `web` serves HTTP on 8080 and echoes on 7000. On 9000 it answers with the request's head and its body's digest, or upgrades to an
/// echo. The container `echo` repeats its input.
const PODS: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: web
    image: "reckon.test/web:v1"
    ports: [{name: http, containerPort: 8080}, {name: mirror, containerPort: 9000}]
    readinessProbe: {httpGet: {path: /version, port: 8080}, periodSeconds: 1, timeoutSeconds: 30}
    command:
    - sh
    - -c
    - |
      cat > /mirror <<'END'
      head=$(while read -r line && [ ${#line} -gt 1 ]; do echo "$line"; done | tr -d '\r')
      if echo "$head" | grep -q '^upgrade:'; then
        printf 'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: echo\r\n\r\n'
        exec cat
      fi
      length=$(echo "$head" | sed -n 's/^content-length: //p')
      digest=$(dd bs=65536 count=${length:-0} iflag=count_bytes,fullblock 2>/dev/null | sha256sum)
      printf 'HTTP/1.1 200 OK\r\n\r\n%s\n%s\n' "$head" "$digest"
      END
      mkdir -p /www/folder /tmp
      nc -ll -p 7000 -e cat &
      nc -ll -p 9000 -e sh /mirror &
      exec httpd -f -p 8080 -h /www
  - name: echo
    image: "reckon.test/web:v1"
    stdin: true
    command: [sh, -c, 'while read -r line; do echo "got $line"; done']
---
apiVersion: v1
kind: Pod
metadata: {name: host}
spec:
  terminationGracePeriodSeconds: 0
  hostNetwork: true
  containers: [{name: c, image: "reckon.test/web:v1", command: [sleep, "1000"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: done}
spec:
  restartPolicy: Never
  containers: [{name: c, image: "reckon.test/web:v1", command: ["true"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: waits}
spec:
  containers: [{name: c, image: "reckon.test/nowhere:v1", imagePullPolicy: Never}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  selector: {app: web}
  ports: [{name: ui, port: 80, targetPort: http}, {name: mirror, port: 90, targetPort: 9000}]
"#;

fn start() -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    cluster.apply(PODS);
    let wait =
        |arguments: &[&str]| cluster.kubectl(&[&["wait", "--timeout=90s"], arguments].concat());
    wait(&["pod/web", "pod/host", "--for=condition=Ready"]);
    wait(&["pod/done", "--for=jsonpath={.status.phase}=Succeeded"]);
    cluster
}

#[test]
#[ignore = "system"]
fn exec_attach_cp_and_port_forward() {
    let cluster = start();
    for server in SERVERS {
        for websockets in [true, false] {
            eprintln!("{server}, WebSocket: {websockets}");
            let kubectl = Kubectl {
                cluster: &cluster,
                server,
                websockets,
            };
            check_exec(&kubectl);
            check_terminal(&kubectl);
            check_attach(&kubectl);
            check_cp(&kubectl);
            check_port_forward(&kubectl);
        }
    }
}

/// A ping must not cost the output that is unread when the command ends. Which size leaves its end in the runtime's
/// socket depends on the buffers on the way.
#[test]
#[ignore = "long"]
fn full_a_slow_reader_gets_all_output() {
    let cluster = start();
    let kubectl = Kubectl {
        cluster: &cluster,
        server: SERVERS[0],
        websockets: false,
    };
    let sizes = [2u64, 4, 5, 6, 7, 8, 9, 10, 12, 14, 16].map(|mib| mib << 20);
    let mut readers = sizes.map(|size| {
        let size = size.to_string();
        let mut command =
            kubectl.command(&["exec", "host", "--", "head", "-c", &size, "/dev/zero"]);
        command.stdout(Stdio::piped()).spawn().unwrap()
    });
    // All buffers fill before the first ping, which comes after 5 s.
    std::thread::sleep(Duration::from_secs(15));
    let received = readers.each_mut().map(|child| {
        let bytes = std::io::copy(child.stdout.as_mut().unwrap(), &mut std::io::sink()).unwrap();
        assert!(child.wait().unwrap().success());
        bytes
    });
    assert_eq!(received, sizes);
}

#[test]
#[ignore = "long"]
fn full_websocket_clients_proxy_and_limits() {
    let cluster = start();
    let mut proxies = Vec::new();
    for server in SERVERS {
        eprintln!("{server}");
        let kubectl = Kubectl {
            cluster: &cluster,
            server,
            websockets: true,
        };
        // Spares the clients below TLS and credentials.
        let mut local = Running::start(kubectl.command(&["proxy", "-p", "0", "--reject-paths=^$"]));
        let port = local.port_after("Starting to serve on 127.0.0.1:");
        websocket::check_v4(port);
        proxy::check(&kubectl, port);
        check_errors(&kubectl);
        proxies.push((local, port));
    }
    let ports: Vec<u16> = proxies.iter().map(|(_, port)| *port).collect();
    crate::custom_resources::conversion::check_service(&cluster);
    proxy::check_node_limit(&ports);
    websocket::check_stalled_clients(&cluster, &ports);
}

/// kubectl with one server and one transport.
struct Kubectl<'a> {
    cluster: &'a Cluster,
    server: &'a str,
    websockets: bool,
}

impl Kubectl<'_> {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.cluster.kubectl_command(&["--context", self.server]);
        let websockets = self.websockets.to_string();
        command
            .args(arguments)
            .env("KUBECTL_REMOTE_COMMAND_WEBSOCKETS", &websockets)
            .env("KUBECTL_PORT_FORWARD_WEBSOCKETS", &websockets);
        command
    }

    fn succeed(&self, arguments: &[&str]) -> String {
        let output = run(&mut self.command(arguments), "");
        assert!(
            output.status.success(),
            "{arguments:?}: {}",
            said_by(&output)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// kubectl falls back to SPDY silently, so its log at `-v=6` has to show which handshake succeeded.
    fn assert_transport(&self, log: &str) {
        let method = if self.websockets { "GET" } else { "POST" };
        let upgrades = log
            .lines()
            .filter(|line| line.contains("101 Switching Protocols"));
        let upgrades: Vec<&str> = upgrades.collect();
        assert!(
            matches!(upgrades[..], [line] if line.contains(method)),
            "{log}"
        );
    }
}

/// A process whose output, both streams, is read as it comes. Killed when dropped.
struct Running {
    child: Child,
    lines: mpsc::Receiver<String>,
    seen: String,
}

impl Running {
    fn start(mut command: Command) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        command.stdout(writer.try_clone().unwrap()).stderr(writer);
        let child = command.stdin(Stdio::piped()).spawn().unwrap();
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
            lines.try_for_each(|line| sender.send(line))
        });
        let seen = String::new();
        Self { child, lines, seen }
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    /// The rest of the next line that contains `text`.
    fn after(&mut self, text: &str) -> String {
        loop {
            let line = self.lines.recv_timeout(PATIENCE);
            let line =
                line.unwrap_or_else(|error| panic!("no {text:?} ({error}) in:\n{}", self.seen));
            self.seen += &format!("{line}\n");
            if let Some((_, rest)) = line.split_once(text) {
                return rest.trim().to_owned();
            }
        }
    }

    fn port_after(&mut self, text: &str) -> u16 {
        self.after(text).split(' ').next().unwrap().parse().unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Bytes without a short period, so that a lost or repeated chunk shows.
fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    let random = fs::File::open("/dev/urandom");
    random.unwrap().read_exact(&mut bytes).unwrap();
    bytes
}

/// `cat` ends only if the end of the input arrives.
fn check_exec(kubectl: &Kubectl) {
    let script = "cat; echo \"$0\" >&2; exit 42";
    let arguments = [
        "-v=6", "exec", "-i", "web", "-c", "web", "--", "sh", "-c", script, "a&b c",
    ];
    let output = run(&mut kubectl.command(&arguments), "some input");
    assert_eq!(output.status.code(), Some(42), "{}", said_by(&output));
    assert_eq!(output.stdout, b"some input");
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(log.lines().any(|line| line == "a&b c"), "{log}");
    kubectl.assert_transport(&log);
}

/// `script` gives kubectl a pseudo-terminal, which `stty` resizes from outside.
fn check_terminal(kubectl: &Kubectl) {
    let remote = r#"
        for size in '24 80' '50 132'; do
            until [ "$(stty size)" = "$size" ]; do sleep 0.05; done
            echo "size is $size"
        done
        read -r line; echo "typed $line"; exit 7"#;
    let exec = kubectl.command(&[]);
    let local = format!(
        r#"echo "terminal is $(tty)"; stty rows 24 cols 80; exec "$PROGRAM" --context {} exec -it web -c web -- sh -c "$REMOTE""#,
        kubectl.server
    );
    let mut script = Command::new("script");
    script
        .args(["--quiet", "--return", "--command", &local, "/dev/null"])
        .envs(
            exec.get_envs()
                .filter_map(|(name, value)| Some((name, value?))),
        )
        .env("SHELL", "/bin/sh")
        .env("PROGRAM", exec.get_program())
        .env("REMOTE", remote);
    let mut terminal = Running::start(script);
    let device = terminal.after("terminal is ");
    terminal.after("size is 24 80");
    let resize = ["-F", &device, "rows", "50", "cols", "132"];
    assert!(
        Command::new("stty")
            .args(resize)
            .status()
            .unwrap()
            .success()
    );
    terminal.after("size is 50 132");
    terminal.type_line("hello");
    assert_eq!(terminal.after("typed "), "hello");
    assert_eq!(terminal.child.wait().unwrap().code(), Some(7));
}

fn check_attach(kubectl: &Kubectl) {
    let mut attached = Running::start(kubectl.command(&["attach", "-qi", "web", "-c", "echo"]));
    let line = format!("{} {}", kubectl.server, kubectl.websockets);
    attached.type_line(&line);
    attached.after(&format!("got {line}"));
}

fn check_cp(kubectl: &Kubectl) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let content = noise(24 << 20);
    fs::write(path("sent"), &content).unwrap();
    kubectl.succeed(&["cp", "-c", "web", &path("sent"), "web:/tmp/file"]);
    kubectl.succeed(&["cp", "-c", "web", "web:/tmp/file", &path("received")]);
    assert!(fs::read(path("received")).unwrap() == content);
}

fn check_port_forward(kubectl: &Kubectl) {
    let arguments = [
        "-v=6",
        "port-forward",
        "--address=127.0.0.1",
        "pod/web",
        ":8080",
        ":7000",
    ];
    let mut forwarding = Running::start(kubectl.command(&arguments));
    let [http, echo] = [(); 2].map(|()| forwarding.port_after("Forwarding from 127.0.0.1:"));
    kubectl.assert_transport(&forwarding.seen);

    // Two connections at once, one of them with more data than any buffer on the way.
    let (mut echoing, sent) = (connect(echo), noise(2 << 20));
    let mut received = vec![0; sent.len()];
    std::thread::scope(|scope| {
        let (mut writer, sent) = (echoing.try_clone().unwrap(), &sent);
        scope.spawn(move || writer.write_all(sent).unwrap());
        echoing.read_exact(&mut received).unwrap();
    });
    assert!(received == sent);
    let answer = proxy::exchange(http, "GET /version", &[]);
    assert!(answer.trim_end().ends_with("\r\n\r\nv1"), "{answer}");
    echoing.shutdown(Shutdown::Write).unwrap();
    assert_eq!(echoing.read(&mut [0]).unwrap(), 0);
}

fn check_errors(kubectl: &Kubectl) {
    for (arguments, expected) in [
        (
            "exec waits -- id",
            "container not found (\"c\"): it is not running",
        ),
        ("exec web -c web -- missing", "executable file not found"),
        (
            "get --raw /api/v1/namespaces/default/pods/web:1/proxy/",
            "Connection refused",
        ),
    ] {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let output = run(&mut kubectl.command(&arguments), "");
        let said = said_by(&output);
        assert!(
            !output.status.success() && said.contains(expected),
            "{said}"
        );
    }
    // The sandbox is stopped shortly after the pod has ended.
    wait::until("a finished pod to be refused", 30, || {
        let path = "/api/v1/namespaces/default/pods/done/proxy/";
        let said = said_by(&run(&mut kubectl.command(&["get", "--raw", path]), ""));
        said.contains("pod \"done\" is not running")
            .then_some(())
            .ok_or(said)
    });
}

//! `serve` between a real WebSocket client and a scripted runtime.

use std::assert_matches;
use std::io::Write;

use futures::{SinkExt, StreamExt};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};

use super::*;

const SWITCHING: &str =
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n";
const TERMINAL: Service = Service::RemoteCommand(Channels {
    stdin: true,
    stdout: true,
    stderr: false,
    tty: true,
});

type Client = WebSocketStream<DuplexStream>;

fn start(service: Service) -> (DuplexStream, DuplexStream) {
    let ((client, client_end), (runtime, runtime_end)) = (duplex(4096), duplex(4096));
    let url = "http://runtime.test/exec/token".parse().unwrap();
    tokio::spawn(serve(service, client_end, url, runtime_end));
    (client, runtime)
}

async fn read_head(io: &mut DuplexStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(io.read_u8().await.unwrap().into());
    }
    head
}

/// The client, the runtime's connection, and the request that the runtime got and gave `answer` to.
async fn connect(
    service: Service,
    protocol: &str,
    answer: &str,
) -> (Result<Client, Error>, DuplexStream, String) {
    let (client, mut runtime) = start(service);
    let mut request = "ws://api.test/".into_client_request().unwrap();
    let headers = request.headers_mut();
    headers.insert("sec-websocket-protocol", protocol.parse().unwrap());
    let (client, head) = tokio::join!(tokio_tungstenite::client_async(request, client), async {
        let head = read_head(&mut runtime).await;
        runtime.write_all(answer.as_bytes()).await.unwrap();
        head
    });
    (client.map(|(client, _)| client), runtime, head)
}

/// A frame's first word, its flags and its body.
async fn read_frame(runtime: &mut DuplexStream) -> (u32, u8, Vec<u8>) {
    let first = runtime.read_u32().await.unwrap();
    let second = runtime.read_u32().await.unwrap();
    let mut body = vec![0; second as usize & 0xff_ffff];
    runtime.read_exact(&mut body).await.unwrap();
    (first, (second >> 24) as u8, body)
}

/// A v5 session with a terminal, its streams open.
async fn terminal() -> (Client, DuplexStream) {
    let (client, mut runtime, head) = connect(TERMINAL, "v5.channel.k8s.io", SWITCHING).await;
    assert!(head.starts_with("POST /exec/token HTTP/1.1\r\n"), "{head}");
    assert!(head.contains("x-stream-protocol-version: v4.channel.k8s.io"));
    let mut headers = flate2::write::ZlibDecoder::new(Vec::new());
    for (stream, name) in [(1, "stdin"), (3, "stdout"), (7, "error"), (9, "resize")] {
        let (first, _, body) = read_frame(&mut runtime).await;
        assert_eq!((first, &body[..4]), (0x8003_0001, &[0, 0, 0, stream][..]));
        headers.write_all(&body[10..]).unwrap();
        headers.flush().unwrap();
        let length = [0, 0, 0, name.len() as u8];
        let expected = [
            &b"\0\0\0\x01\0\0\0\x0astreamtype"[..],
            &length,
            name.as_bytes(),
        ];
        assert_eq!(std::mem::take(headers.get_mut()), expected.concat());
        let reply = [0x80, 3, 0, 2, 0, 0, 0, 4, 0, 0, 0, stream];
        runtime.write_all(&reply).await.unwrap();
    }
    let mut client = client.unwrap();
    assert_eq!(receive(&mut client).await, "\x01");
    (client, runtime)
}

async fn receive(client: &mut Client) -> String {
    let data = client.next().await.unwrap().unwrap().into_data();
    String::from_utf8(data.to_vec()).unwrap()
}

async fn send(client: &mut Client, data: &'static [u8]) {
    client.send(Message::binary(data)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn v5_carries_input_resize_half_close_output_and_status() {
    let (mut client, mut runtime) = terminal().await;
    // Empty messages, unknown channels and output channels are ignored.
    for ignored in [&b""[..], b"\x00", b"\x09x", b"\x01x", b"\xff", b"\xff\x09"] {
        send(&mut client, ignored).await;
    }
    for (sent, stream, flags, body) in [
        (&b"\x00ls"[..], 1, 0, &b"ls"[..]),
        (b"\x04{\"Width\":80}", 9, 0, b"{\"Width\":80}"),
        (b"\xff\x00", 1, 1, b""),
    ] {
        send(&mut client, sent).await;
        assert_eq!(
            read_frame(&mut runtime).await,
            (stream, flags, body.to_vec())
        );
    }
    let output = [
        spdy::data(3, b"out"),
        spdy::data(7, b"{"),
        spdy::data(7, b"}"),
    ];
    runtime.write_all(&output.concat()).await.unwrap();
    drop(runtime);
    assert_eq!(receive(&mut client).await, "\x01out");
    assert_eq!(receive(&mut client).await, "\x03{}");
    let last = client.next().await.unwrap().unwrap();
    assert_matches!(last, Message::Close(Some(frame)) if u16::from(frame.code) == 1000);
}

#[tokio::test(start_paused = true)]
async fn v5_reports_a_lost_runtime_as_a_failure() {
    let (mut client, runtime) = terminal().await;
    assert!(client.next().await.unwrap().unwrap().is_pong());
    drop(runtime);
    let status = receive(&mut client).await;
    assert!(status.starts_with('\x03') && status.contains("\"Failure\""));
}

#[tokio::test(start_paused = true)]
async fn runtime_connection_closes_when_the_client_leaves() {
    let (client, mut runtime) = terminal().await;
    drop(client);
    assert_eq!(runtime.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn tunnelled_spdy_is_unwrapped() {
    let protocol = "SPDY/3.1+portforward.k8s.io";
    let (client, mut runtime, head) = connect(Service::PortForward, protocol, SWITCHING).await;
    assert!(head.contains("upgrade: SPDY/3.1"), "{head}");
    assert!(head.contains("x-stream-protocol-version: portforward.k8s.io"));
    let mut client = client.unwrap();
    send(&mut client, b"\0\0\0\x01\0\0").await;
    send(&mut client, b"\0\x02hi").await;
    assert_eq!(read_frame(&mut runtime).await, (1, 0, b"hi".to_vec()));
    runtime.write_all(b"back").await.unwrap();
    drop(runtime);
    assert_eq!(receive(&mut client).await, "back");
    assert!(client.next().await.unwrap().unwrap().is_close());
}

#[tokio::test(start_paused = true)]
async fn other_protocols_and_refusals_are_passed_through() {
    let refusal = "HTTP/1.1 403 Forbidden\r\nContent-Length: 2\r\n\r\nno";
    let (client, _, head) = connect(TERMINAL, "v4.channel.k8s.io", refusal).await;
    assert!(head.starts_with("GET /exec/token HTTP/1.1\r\n"), "{head}");
    assert!(head.contains("sec-websocket-protocol: v4.channel.k8s.io"));
    assert_matches!(client, Err(Error::Http(response)) if response.status() == 403);
}

#[tokio::test(start_paused = true)]
async fn handshake_without_a_key_is_refused() {
    let (mut client, _runtime) = start(TERMINAL);
    let request = "GET / HTTP/1.1\r\nHost: a\r\nSec-WebSocket-Protocol: v5.channel.k8s.io\r\n\r\n";
    client.write_all(request.as_bytes()).await.unwrap();
    assert!(read_head(&mut client).await.starts_with("HTTP/1.1 400"));
}

#[tokio::test(start_paused = true)]
async fn pings_are_answered_and_never_reach_the_runtime() {
    let spdy_ping = |id| vec![0x80, 3, 0, 6, 0, 0, 0, 4, 0, 0, 0, id];
    let websocket_frames = [
        &b"\x82\x81maskx"[..],
        b"\x82\xfe\x01\x00mask",
        &[0x89; 256],
        b"\x82\x7f\0\0\0\0\0\0\x02\0",
        &[0x89; 512],
    ];
    for (header, ping, pong, frames) in [
        (
            "Upgrade: SPDY/3.1",
            spdy_ping(1),
            spdy_ping(1),
            [spdy::data(1, &spdy_ping(3)), spdy::fin(1), spdy_ping(2)].concat(),
        ),
        (
            "Upgrade: websocket\r\nSec-WebSocket-Key: a",
            b"\x89\x85    HELLO".to_vec(),
            b"\x8a\x05hello".to_vec(),
            websocket_frames.concat(),
        ),
    ] {
        let (mut client, mut runtime) = start(TERMINAL);
        let request =
            format!("GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\n{header}\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
        read_head(&mut runtime).await;
        runtime.write_all(SWITCHING.as_bytes()).await.unwrap();
        read_head(&mut client).await;

        // The ping arrives in the middle of a frame of output, and its answer must not split that frame.
        let pause = || tokio::time::sleep(std::time::Duration::from_secs(1));
        let (most, last) = frames.split_at(frames.len() - 1);
        runtime.write_all(most).await.unwrap();
        pause().await;
        client
            .write_all(&[&frames[..], &ping, &frames].concat())
            .await
            .unwrap();
        pause().await;
        runtime.write_all(last).await.unwrap();
        pause().await;
        runtime.shutdown().await.unwrap();

        let (mut output, mut input) = (Vec::new(), Vec::new());
        client.read_to_end(&mut output).await.unwrap();
        drop(client);
        runtime.read_to_end(&mut input).await.unwrap();
        assert_eq!(output, [&frames[..], &pong].concat(), "{header}");
        assert_eq!(input, frames.repeat(2), "{header}");
    }
}

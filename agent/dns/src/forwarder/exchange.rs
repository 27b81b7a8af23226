//! One query to one upstream server: over UDP, then over TCP if the reply is truncated.
//!
//! Against forged replies, each query has a random id and a socket of its own with a random port, and a reply must repeat the
//! question (RFC 5452).

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use hickory_proto::op::{Header, Message, MessageType, Query};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::wire::{self, UDP_BUFFER_LEN};

const RESEND_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for as long as the caller does.
pub(super) async fn exchange(
    server: SocketAddr,
    mut query: Message,
) -> io::Result<(Header, Vec<u8>)> {
    query.metadata.id = rand::random();
    let request = query.to_vec().map_err(io::Error::other)?;
    let (header, reply) = over_udp(server, &query, &request).await?;
    // A full buffer means that the kernel may have cut the datagram.
    if !header.truncation && reply.len() < UDP_BUFFER_LEN {
        return Ok((header, reply));
    }
    let mut stream = TcpStream::connect(server).await?;
    wire::write_frame(&mut stream, &request).await?;
    let reply = wire::read_frame(&mut stream).await?;
    let header = check_reply(&query, &reply)
        .ok_or_else(|| io::Error::other("the reply does not match the query"))?;
    Ok((header, reply))
}

async fn over_udp(
    server: SocketAddr,
    query: &Message,
    request: &[u8],
) -> io::Result<(Header, Vec<u8>)> {
    let any_port: SocketAddr = match server {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(any_port).await?;
    // A connected socket receives only from the server, and reports a closed port at once.
    socket.connect(server).await?;
    loop {
        socket.send(request).await?;
        if let Ok(result) = timeout(RESEND_INTERVAL, receive(&socket, query)).await {
            return result;
        }
    }
}

async fn receive(socket: &UdpSocket, query: &Message) -> io::Result<(Header, Vec<u8>)> {
    let mut reply = vec![0; UDP_BUFFER_LEN];
    loop {
        let len = socket.recv(&mut reply).await?;
        if let Some(header) = check_reply(query, &reply[..len]) {
            reply.truncate(len);
            return Ok((header, reply));
        }
    }
}

fn check_reply(query: &Message, reply: &[u8]) -> Option<Header> {
    let mut decoder = BinDecoder::new(reply);
    let header = Header::read(&mut decoder).ok()?;
    let matches = header.id == query.id
        && header.message_type == MessageType::Response
        && header.op_code == query.op_code
        && header.counts.queries == 1
        && query.queries == [Query::read(&mut decoder).ok()?];
    matches.then_some(header)
}

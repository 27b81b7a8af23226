//! A mock upstream name server. Any name has the mock's own address, except those that `answer` lists.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::{Name, Record};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, UdpSocket};

use crate::harness::{frame, port_53, read_frame};

#[derive(Clone, Copy)]
pub enum Behaviour {
    Normal,
    Silent,
    Fail(ResponseCode),
    /// Replies after 1.5 s.
    Slow,
    LoseFirstQuery,
    /// Sends replies that do not match the query before the right one.
    Mismatched,
}

/// The UDP queries received so far.
pub type Queries = Arc<Mutex<Vec<(SocketAddr, Message)>>>;

pub async fn start(ip: &str, behaviour: Behaviour) -> Queries {
    let address = port_53(ip);
    let udp = UdpSocket::bind(address).await.unwrap();
    let tcp = TcpListener::bind(address).await.unwrap();
    let queries = Queries::default();
    tokio::spawn(serve_udp(udp, behaviour, queries.clone()));
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = tcp.accept().await.unwrap();
            let reply = answer(&read_frame(&mut stream).await, address.ip());
            stream.write_all(&frame(&reply)).await.unwrap();
        }
    });
    queries
}

async fn serve_udp(socket: UdpSocket, behaviour: Behaviour, queries: Queries) {
    let own = socket.local_addr().unwrap().ip();
    let mut buffer = [0; 512];
    for count in 0..u64::MAX {
        let (len, client) = socket.recv_from(&mut buffer).await.unwrap();
        let query = Message::from_vec(&buffer[..len]).unwrap();
        queries.lock().unwrap().push((client, query.clone()));
        let mut reply = answer(&query, own);
        if reply.to_vec().unwrap().len() > query.max_payload().into() {
            reply = reply.truncate();
        }
        match behaviour {
            Behaviour::Silent => continue,
            Behaviour::LoseFirstQuery if count == 0 => continue,
            Behaviour::Normal | Behaviour::LoseFirstQuery => {}
            Behaviour::Slow => tokio::time::sleep(Duration::from_millis(1500)).await,
            Behaviour::Fail(code) => {
                reply.answers.clear();
                reply.metadata.response_code = code;
            }
            Behaviour::Mismatched => {
                let changes: [fn(&mut Message); 5] = [
                    |wrong| wrong.metadata.id ^= 1,
                    |wrong| wrong.metadata.message_type = MessageType::Query,
                    |wrong| wrong.queries[0].name = Name::root(),
                    |wrong| wrong.queries[0].query_type = "MX".parse().unwrap(),
                    |wrong| wrong.queries.clear(),
                ];
                socket.send_to(b"short", client).await.unwrap();
                for change in changes {
                    let mut wrong = answer(&query, IpAddr::from([192, 0, 2, 66]));
                    change(&mut wrong);
                    let wrong = wrong.to_vec().unwrap();
                    socket.send_to(&wrong, client).await.unwrap();
                }
            }
        }
        let reply = reply.to_vec().unwrap();
        socket.send_to(&reply, client).await.unwrap();
    }
}

fn answer(query: &Message, own: IpAddr) -> Message {
    let mut reply = query.clone().into_response();
    let name = &query.queries[0].name;
    let addresses = match name.to_ascii().as_str() {
        "big.test." => (0..200).map(|i| IpAddr::from([192, 0, 2, i])).collect(),
        "missing.test." => {
            reply.metadata.response_code = ResponseCode::NXDomain;
            Vec::new()
        }
        _ => vec![own],
    };
    for address in addresses {
        reply.add_answer(Record::from_rdata(name.clone(), 300, address.into()));
    }
    reply
}

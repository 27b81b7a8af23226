//! DNS messages on the wire: size limits, truncation, and the length prefix of TCP.

use std::io;

use hickory_proto::op::{Header, Message};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const PORT: u16 = 53;
/// The largest UDP payload that is sent or advertised: it needs no fragmentation at an MTU of 1280.
pub(crate) const MAX_UDP_PAYLOAD: u16 = 1232;
/// Larger than [`MAX_UDP_PAYLOAD`], because some name servers ignore the advertised size.
pub(crate) const UDP_BUFFER_LEN: usize = 4096;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

impl Transport {
    pub fn max_response_len(self, request: &Message) -> u16 {
        match self {
            Self::Udp => request.max_payload().min(MAX_UDP_PAYLOAD),
            Self::Tcp => u16::MAX,
        }
    }
}

/// Additional records are optional, so they are dropped first and without the TC flag (RFC 2181, section 9). If that is not enough,
/// the answers that fit are kept, for clients that cannot retry over TCP.
pub(crate) fn encode(mut message: Message, max_len: u16) -> Option<Vec<u8>> {
    // Tried without a limit first: the encoder counts each name uncompressed, and so would truncate a message that just fits.
    let mut bytes = message.to_vec().ok()?;
    let fits = bytes.len() <= max_len.into();
    if !message.additionals.is_empty() && (!fits || Header::from_bytes(&bytes).ok()?.truncation) {
        message.additionals.clear();
        return encode(message, max_len);
    }
    if !fits {
        bytes.clear();
        let mut encoder = BinEncoder::new(&mut bytes);
        encoder.set_max_size(max_len);
        message.emit(&mut encoder).ok()?;
    }
    Some(bytes)
}

pub(crate) async fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let len = stream.read_u16().await?;
    // The buffer grows with the bytes that arrive, not with the length that the peer claims.
    let mut bytes = Vec::new();
    if stream.take(len.into()).read_to_end(&mut bytes).await? < len.into() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

pub(crate) async fn write_frame(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<()> {
    let len = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    let frame = [&len.to_be_bytes(), bytes].concat();
    stream.write_all(&frame).await
}

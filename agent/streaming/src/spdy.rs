//! The part of SPDY/3.1 that a client of the remote command protocol needs: open streams, and exchange data on them.
//!
//! The runtime's SPDY has no flow control. The headers that it sends carry nothing of use, so they are never decompressed, and the
//! protocol's zlib dictionary (which a sender may leave unused) is not needed.

use std::io::{self, Write};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use flate2::Compression;
use flate2::write::ZlibEncoder;
use tokio_util::codec::Decoder;

const HEAD_BYTES: usize = 8;
/// The first 16 bits of a control frame: the control bit, and version 3.
const CONTROL_V3: u32 = 0x8003;
const SYN_STREAM: u32 = 1;
const SYN_REPLY: u32 = 2;
const RST_STREAM: u32 = 3;
const GOAWAY: u32 = 7;
const FLAG_FIN: u8 = 1;
const LENGTH_MAX: usize = (1 << 24) - 1;

/// A frame from the server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    Data { stream: u32, data: Bytes, fin: bool },
    Reply { stream: u32 },
    Reset { stream: u32 },
    GoAway,
}

/// Reads frames, and skips the kinds that `Frame` lacks.
pub(crate) struct Frames;

impl Decoder for Frames {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<Frame>> {
        while let Some(mut head) = buffer.get(..HEAD_BYTES) {
            let (first, flags, length) = (head.get_u32(), head.get_u8(), head.get_uint(3) as usize);
            if buffer.len() < HEAD_BYTES + length {
                break;
            }
            buffer.advance(HEAD_BYTES);
            let mut body = buffer.split_to(length).freeze();
            if first >> 31 == 0 {
                return Ok(Some(Frame::Data {
                    stream: first,
                    data: body,
                    fin: flags & FLAG_FIN != 0,
                }));
            }
            let invalid = || io::Error::new(io::ErrorKind::InvalidData, "invalid SPDY/3 frame");
            let stream = body.try_get_u32().map_err(|_| invalid());
            return Ok(Some(match (first >> 16, first & 0xffff) {
                (CONTROL_V3, SYN_REPLY) => Frame::Reply { stream: stream? },
                (CONTROL_V3, RST_STREAM) => Frame::Reset { stream: stream? },
                (CONTROL_V3, GOAWAY) => Frame::GoAway,
                (CONTROL_V3, _) => continue,
                _ => return Err(invalid()),
            }));
        }
        Ok(None)
    }
}

/// Makes the frames that open streams. The header blocks of a connection form one zlib stream.
pub(crate) struct Opener(ZlibEncoder<Vec<u8>>);

impl Opener {
    pub fn new() -> Self {
        Self(ZlibEncoder::new(Vec::new(), Compression::none()))
    }

    /// A SYN_STREAM with one header. A client's stream ids are odd and ascending.
    pub fn open(&mut self, stream: u32, name: &str, value: &str) -> io::Result<Vec<u8>> {
        self.0.write_all(&1u32.to_be_bytes())?;
        for text in [name, value] {
            self.0.write_all(&(text.len() as u32).to_be_bytes())?;
            self.0.write_all(text.as_bytes())?;
        }
        self.0.flush()?;
        let mut body = stream.to_be_bytes().to_vec();
        // No associated stream, default priority, no credential slot.
        body.put_bytes(0, 6);
        body.append(self.0.get_mut());
        Ok(frame((CONTROL_V3 << 16) | SYN_STREAM, 0, &body))
    }
}

/// `data` is shorter than 16 MiB.
pub(crate) fn data(stream: u32, data: &[u8]) -> Vec<u8> {
    frame(stream, 0, data)
}

/// Ends this side's direction of a stream.
pub(crate) fn fin(stream: u32) -> Vec<u8> {
    frame(stream, FLAG_FIN, &[])
}

fn frame(first: u32, flags: u8, body: &[u8]) -> Vec<u8> {
    debug_assert!(body.len() <= LENGTH_MAX);
    let mut frame = Vec::with_capacity(HEAD_BYTES + body.len());
    frame.put_u32(first);
    frame.put_u8(flags);
    frame.put_uint(body.len() as u64, 3);
    frame.put_slice(body);
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_however_they_are_split() {
        let wire: &[&[u8]] = &[
            &[0x80, 3, 0, 2, 0, 0, 0, 6, 0, 0, 0, 5, 0xaa, 0xbb],
            &[0x80, 3, 0, 6, 0, 0, 0, 4, 0, 0, 0, 2],
            &[0, 0, 0, 5, 1, 0, 0, 2, b'h', b'i'],
            &[0x80, 3, 0, 3, 0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 0, 5],
            &[0x80, 3, 0, 7, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0],
        ];
        let expected = [
            Frame::Reply { stream: 5 },
            Frame::Data {
                stream: 5,
                data: "hi".into(),
                fin: true,
            },
            Frame::Reset { stream: 1 },
            Frame::GoAway,
        ];
        for size in [1, 7, 100] {
            let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
            for piece in wire.concat().chunks(size) {
                buffer.extend_from_slice(piece);
                frames.extend(std::iter::from_fn(|| Frames.decode(&mut buffer).unwrap()));
            }
            assert_eq!(frames, expected, "in pieces of {size}");
        }
    }

    #[test]
    fn malformed_control_frames_are_errors() {
        let other_version = [0x80, 2, 0, 7, 0, 0, 0, 0];
        let reply_without_stream = [0x80, 3, 0, 2, 0, 0, 0, 0];
        for wire in [other_version, reply_without_stream] {
            assert!(Frames.decode(&mut BytesMut::from(&wire[..])).is_err());
        }
    }
}

//! SPDY: the frames do not depend on how the bytes are split into reads, and any data survives a round trip.

#[allow(dead_code, reason = "only frames are decoded here")]
#[path = "../../../agent/streaming/src/spdy.rs"]
mod codec;

use bytes::{Bytes, BytesMut};
use codec::{Frame, Frames};
use tokio_util::codec::Decoder;

pub fn check(input: &[u8]) {
    let Some((read_size, bytes)) = input.split_first() else {
        return;
    };
    let read_size = usize::from(*read_size) + 1;
    assert_eq!(decode(bytes, read_size), decode(bytes, usize::MAX));
    let frame = Frame::Data {
        stream: 1,
        data: Bytes::copy_from_slice(bytes),
        fin: false,
    };
    assert_eq!(decode(&codec::data(1, bytes), read_size), Ok(vec![frame]));
}

/// The error has the frames before the invalid one.
fn decode(bytes: &[u8], read_size: usize) -> Result<Vec<Frame>, Vec<Frame>> {
    let (mut buffer, mut frames) = (BytesMut::new(), Vec::new());
    for read in bytes.chunks(read_size) {
        buffer.extend_from_slice(read);
        loop {
            match Frames.decode(&mut buffer) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(_) => return Err(frames),
            }
        }
    }
    Ok(frames)
}

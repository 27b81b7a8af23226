//! A tonic codec that sends bytes as they are, without protobuf.

use std::marker::PhantomData;

use bytes::{Buf, BufMut, Bytes};
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// A message with its own wire encoding.
pub(crate) trait RawMessage: Sized + Send + 'static {
    fn put(self, into: &mut EncodeBuf<'_>);
    fn take(from: &mut DecodeBuf<'_>) -> Result<Self, Status>;
}

impl RawMessage for Bytes {
    fn put(self, into: &mut EncodeBuf<'_>) {
        into.reserve(self.len());
        into.put(self);
    }

    fn take(from: &mut DecodeBuf<'_>) -> Result<Self, Status> {
        Ok(from.copy_to_bytes(from.remaining()))
    }
}

/// The codec for one [`RawMessage`] type.
pub(crate) struct RawCodec<T>(PhantomData<T>);

impl<T> RawCodec<T> {
    pub(crate) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<T: RawMessage> Codec for RawCodec<T> {
    type Encode = T;
    type Decode = T;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::new()
    }

    fn decoder(&mut self) -> Self {
        Self::new()
    }
}

impl<T: RawMessage> Encoder for RawCodec<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, item: T, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        item.put(into);
        Ok(())
    }
}

impl<T: RawMessage> Decoder for RawCodec<T> {
    type Item = T;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<T>, Status> {
        T::take(from).map(Some)
    }
}

//! Compresses a body piece by piece, so that the client decompresses the start of a list while the server still works on its end.

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use std::io::Write;

/// The compressed form of `pieces`. A piece of it may be empty.
pub(super) struct Gzipped<I> {
    pieces: I,
    /// None after the last piece.
    encoder: Option<GzEncoder<Vec<u8>>>,
}

impl<I> Gzipped<I> {
    pub fn new(pieces: I) -> Self {
        let encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
        Self { pieces, encoder }
    }
}

impl<I: Iterator<Item = Bytes>> Iterator for Gzipped<I> {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        const IN_MEMORY: &str = "writing into memory does not fail";
        let mut encoder = self.encoder.take()?;
        let Some(piece) = self.pieces.next() else {
            return Some(encoder.finish().expect(IN_MEMORY).into());
        };

        encoder.write_all(&piece).expect(IN_MEMORY);
        let compressed = std::mem::take(encoder.get_mut());
        self.encoder = Some(encoder);
        Some(compressed.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::read::GzDecoder;
    use std::io::Read;

    #[test]
    fn the_pieces_are_one_stream_that_begins_before_the_input_ends() {
        for count in [0, 1, 20] {
            let numbers =
                |piece: u64| (0..20_000).map(move |number| format!("{},", number * piece));
            let pieces = Vec::from_iter((1..=count).map(|piece| String::from_iter(numbers(piece))));
            let input = pieces.iter().cloned().map(Bytes::from);
            let compressed = Vec::from_iter(Gzipped::new(input));

            let mut read = String::new();
            GzDecoder::new(&compressed.concat()[..])
                .read_to_string(&mut read)
                .unwrap();
            assert_eq!(read, pieces.concat());

            let first_half = compressed[..compressed.len() / 2].concat();
            assert!(count < 20 || first_half.len() > compressed.concat().len() / 3);
        }
    }
}

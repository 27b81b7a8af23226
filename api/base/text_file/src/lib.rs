//! Reads a key, a certificate or a token from a file that an editor or PowerShell may have saved as UTF-16, or with a byte-order mark.

use std::io;
use std::path::Path;

use encoding::yaml::decode_text;
use encoding_rs::Encoding;

/// The content as UTF-8 without a mark. A file that has no mark is returned as it is.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    if Encoding::for_bom(&bytes).is_none() {
        return Ok(bytes);
    }
    let text = decode_text(&bytes).map_err(invalid)?;
    Ok(text.into_owned().into_bytes())
}

/// Like [`read`], and fails unless the content is text.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|_| invalid("the file is not valid UTF-8"))
}

fn invalid(cause: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn every_encoding_gives_the_same_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let marked = "\u{feff}key\r\n";
        for (content, expected) in [
            (b"key\r\n".to_vec(), Ok("key\r\n")),
            (marked.into(), Ok("key\r\n")),
            (utf16(marked, u16::to_le_bytes), Ok("key\r\n")),
            (utf16(marked, u16::to_be_bytes), Ok("key\r\n")),
            (b"\xff\xfek".to_vec(), Err("not valid UTF-16")),
            (b"\xff\xfe\x00\xd8k\x00".to_vec(), Err("not valid UTF-16")),
            (b"\xef\xbb\xbfk\xff".to_vec(), Err("not valid UTF-8")),
            (
                utf16("\u{feff}\u{feff}🔑", u16::to_be_bytes),
                Ok("\u{feff}🔑"),
            ),
            (b"k\xff".to_vec(), Err("not valid UTF-8")),
        ] {
            std::fs::write(&file, &content).unwrap();
            match (read_to_string(&file), expected) {
                (Ok(text), Ok(expected)) => assert_eq!(text, expected),
                (Err(error), Err(cause)) => assert!(error.to_string().contains(cause), "{error}"),
                (found, _) => panic!("{content:?}: {found:?}"),
            }
        }
    }
}

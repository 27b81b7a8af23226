//! Protobuf's wire format: tags, varints and length-delimited fields. Source: protobuf.dev, Encoding.

#[derive(Clone, Copy, Debug)]
pub(super) enum Wire<'a> {
    Varint(u64),
    Fixed64(u64),
    Fixed32,
    Bytes(&'a [u8]),
}

impl<'a> Wire<'a> {
    pub fn bytes(self) -> Result<&'a [u8], String> {
        if let Self::Bytes(bytes) = self {
            Ok(bytes)
        } else {
            Err("unexpected wire type".to_owned())
        }
    }

    pub fn text(self) -> Result<String, String> {
        String::from_utf8(self.bytes()?.to_vec())
            .map_err(|_| "string field contains invalid UTF-8".to_owned())
    }

    pub fn varint(self) -> Result<u64, String> {
        if let Self::Varint(number) = self {
            Ok(number)
        } else {
            Err("unexpected wire type".to_owned())
        }
    }
}

/// The fields of a message, in the order they came. Ends at the first that is malformed.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Iterator for Reader<'a> {
    type Item = Result<(u32, Wire<'a>), String>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_err() {
            self.0 = &[];
        }
        Some(field)
    }
}

impl<'a> Reader<'a> {
    fn field(&mut self) -> Result<(u32, Wire<'a>), String> {
        let tag = varint(&mut self.0)?;
        let number = u32::try_from(tag >> 3)
            .ok()
            .filter(|number| *number > 0)
            .ok_or("illegal tag")?;
        let wire = match tag & 7 {
            0 => Wire::Varint(varint(&mut self.0)?),
            1 => Wire::Fixed64(u64::from_le_bytes(
                self.take(8)?.try_into().map_err(|_| END)?,
            )),
            2 => {
                let length = usize::try_from(varint(&mut self.0)?).map_err(|_| END)?;
                Wire::Bytes(self.take(length)?)
            }
            5 => {
                self.take(4)?;
                Wire::Fixed32
            }
            other => return Err(format!("proto: illegal wireType {other}")),
        };
        Ok((number, wire))
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(END)?;
        self.0 = rest;
        Ok(taken)
    }
}

const END: &str = "unexpected EOF";

pub(super) fn varint(bytes: &mut &[u8]) -> Result<u64, String> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first().ok_or(END)?;
        *bytes = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok(number);
        }
    }
    Err("proto: integer overflow".to_owned())
}

/// Appends fields to a message.
pub(super) struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub fn varint(&mut self, number: u32, value: u64) {
        self.raw_varint(u64::from(number) << 3);
        self.raw_varint(value);
    }

    pub fn double(&mut self, number: u32, value: f64) {
        self.raw_varint((u64::from(number) << 3) | 1);
        self.0.extend_from_slice(&value.to_le_bytes());
    }

    pub fn bytes(&mut self, number: u32, bytes: &[u8]) {
        self.header(number, bytes.len());
        self.0.extend_from_slice(bytes);
    }

    /// The tag and length of a field whose content follows.
    pub fn header(&mut self, number: u32, length: usize) {
        self.raw_varint((u64::from(number) << 3) | 2);
        self.raw_varint(length as u64);
    }

    /// Begins a field whose length is not known yet. Pass the result to [`Self::close`].
    pub fn open(&mut self, number: u32) -> usize {
        self.header(number, 0);
        self.0.len()
    }

    /// Fills in the length. One byte was reserved for it, so a longer field is moved to make room.
    pub fn close(&mut self, start: usize) {
        let end = self.0.len();
        let mut length = end - start;
        let extra = prost::encoding::encoded_len_varint(length as u64) - 1;
        if extra > 0 {
            self.0.resize(end + extra, 0);
            self.0.copy_within(start..end, start + extra);
        }
        for byte in &mut self.0[start - 1..start - 1 + extra] {
            *byte = length as u8 | 0x80;
            length >>= 7;
        }
        self.0[start - 1 + extra] = length as u8;
    }

    fn raw_varint(&mut self, mut value: u64) {
        while value > 0x7f {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }
}

//! Transcodes JSON text to a protobuf message. Fields keep the order of the text, which protobuf allows.

use super::messages::{Count, Field, Message, SCHEMA_PROPS, Table, Ty};
use super::wire::Writer;
use base64::Engine;
use chrono::DateTime;
use encoding::base64::STANDARD;
use encoding::json::MAX_DEPTH;
use encoding::scan::Scanner;
use std::str::FromStr;

/// Appends the object in `json` as the field `number`.
pub(super) fn field(message: &Message, number: u32, json: &[u8], into: &mut Vec<u8>) {
    let mut transcoder = Transcoder {
        table: Table::get(),
        json: Scanner::new(json),
        out: Writer(into),
        depth: 0,
    };
    transcoder.message(message, number);
}

/// Each method consumes exactly one JSON value.
struct Transcoder<'a> {
    table: &'static Table,
    json: Scanner<'a>,
    out: Writer<'a>,
    depth: usize,
}

impl Transcoder<'_> {
    fn message(&mut self, message: &Message, number: u32) {
        if self.json.peek() != b'{' || self.depth == MAX_DEPTH {
            return self.skip();
        }
        self.json.enter();
        self.depth += 1;
        let start = self.out.open(number);
        let mut next = 0;
        while let Some(key) = self.json.key() {
            match message.field(&key, &mut next) {
                Some(field) if self.json.peek() != b'n' => self.field(field, field.inlined),
                _ => self.skip(),
            }
        }
        self.out.close(start);
        self.depth -= 1;
    }

    /// An inlined message is written once for each of its fields. Decoders merge the repetitions.
    fn field(&mut self, field: &Field, inlined: &[u32]) {
        if let [outer, inner @ ..] = inlined {
            let start = self.out.open(*outer);
            self.field(field, inner);
            return self.out.close(start);
        }
        match field.count {
            Count::One => self.value(field.ty, field.number),
            Count::List => self.list(field.ty, field.number),
            Count::Map | Count::MapOfLists => self.map(field),
        }
    }

    fn list(&mut self, ty: Ty, number: u32) {
        if self.json.peek() != b'[' {
            return self.skip();
        }
        self.json.enter();
        while self.json.has_item() {
            self.value(ty, number);
        }
    }

    fn map(&mut self, field: &Field) {
        if self.json.peek() != b'{' {
            return self.skip();
        }
        self.json.enter();
        while let Some(key) = self.json.key() {
            let entry = self.out.open(field.number);
            self.out.bytes(1, &key);
            if field.count == Count::MapOfLists {
                let list = self.out.open(2);
                self.list(field.ty, 1);
                self.out.close(list);
            } else {
                self.value(field.ty, 2);
            }
            self.out.close(entry);
        }
    }

    fn value(&mut self, ty: Ty, number: u32) {
        match (ty, self.json.peek()) {
            (Ty::Message(index), _) => self.message(self.table.at(index), number),
            (Ty::String, b'"') => self.out.bytes(number, &self.json.string()),
            (Ty::Bytes, b'"') => {
                let bytes = STANDARD.decode(self.json.string()).unwrap_or_default();
                self.out.bytes(number, &bytes);
            }
            (Ty::Int32 | Ty::Int64, _) => {
                if let Some(value) = parse::<i64>(self.json.value()) {
                    self.out.varint(number, value as u64);
                }
            }
            (Ty::Double, _) => {
                if let Some(value) = parse::<f64>(self.json.value()) {
                    self.out.double(number, value);
                }
            }
            (Ty::Bool, b't' | b'f') => self
                .out
                .varint(number, u64::from(self.json.value() == b"true")),
            (Ty::String | Ty::Bytes | Ty::Bool, _) => self.skip(),
            (_, first) => {
                let start = self.out.open(number);
                self.special(ty, first);
                self.out.close(start);
            }
        }
    }

    /// The fields of a message whose JSON form is not an object of them. `first` is the value's first byte.
    fn special(&mut self, ty: Ty, first: u8) {
        match (ty, first) {
            (_, b'n') => self.skip(),
            (Ty::Raw, _) | (Ty::Quantity, b'-' | b'0'..=b'9') => {
                self.out.bytes(1, self.json.value())
            }
            (Ty::Quantity, _) => self.value(Ty::String, 1),
            (Ty::IntOrString, b'"') => {
                self.out.varint(1, 1);
                self.value(Ty::String, 3);
            }
            (Ty::IntOrString, _) => self.value(Ty::Int32, 2),
            (Ty::Time | Ty::MicroTime, b'"') => self.time(ty),
            (Ty::SchemaOrSchemas | Ty::SchemaOrStrings, b'{') => self.schema(1),
            (Ty::SchemaOrSchemas, b'[') => {
                self.json.enter();
                while self.json.has_item() {
                    self.schema(2);
                }
            }
            (Ty::SchemaOrStrings, _) => self.list(Ty::String, 2),
            (Ty::BoolOrSchema, b'{') => {
                self.out.varint(1, 1);
                self.schema(2);
            }
            (Ty::BoolOrSchema, _) => self.value(Ty::Bool, 1),
            _ => self.skip(),
        }
    }

    fn schema(&mut self, number: u32) {
        self.message(self.table.extra(SCHEMA_PROPS), number);
    }

    /// The seconds are written even when zero, because an empty message is an unset time.
    fn time(&mut self, ty: Ty) {
        let text = self.json.string();
        if let Ok(time) = DateTime::parse_from_rfc3339(&String::from_utf8_lossy(&text)) {
            self.out.varint(1, time.timestamp() as u64);
            if ty == Ty::MicroTime {
                self.out.varint(2, u64::from(time.timestamp_subsec_nanos()));
            }
        }
    }

    fn skip(&mut self) {
        self.json.value();
    }
}

fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    std::str::from_utf8(text).ok()?.parse().ok()
}

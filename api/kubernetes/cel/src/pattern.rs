//! Measures a regular expression, so that compiling and matching it can be charged in advance.

use encoding::pattern::translate;
use regex::{Regex, RegexBuilder};

/// The cost of parsing a class that may hold much of Unicode. Case folding visits each of its characters.
const WIDE_CLASS_COST: usize = 200;
const FOLDED_WIDE_CLASS_COST: usize = 20_000;
/// At compile time, a pattern that costs more than this per byte to parse is left unchecked.
const MAX_CHECK_COST_PER_BYTE: usize = 100;

/// Whether a pattern is certainly malformed.
pub(super) fn is_malformed(source: &str) -> bool {
    Pattern::new(source).map_or(true, |pattern| {
        pattern.parse_cost() <= MAX_CHECK_COST_PER_BYTE * source.len()
            && pattern.build(0, 0).is_err()
    })
}

#[derive(Default)]
pub(super) struct Pattern {
    /// In the syntax of the `regex` crate. It has no captures, whose memory would grow with groups times states.
    text: String,
    /// Roughly the automaton's states, with repetitions written out.
    pub states: usize,
    wide_classes: usize,
    ignores_case: bool,
}

impl Pattern {
    /// From Go's syntax.
    pub fn new(source: &str) -> Result<Self, String> {
        let translated = translate(source)?;
        let (mut this, mut rest) = (Self::default(), translated.as_str());
        // The states before each open group, and before the last atom.
        let (mut groups, mut before_atom) = (Vec::new(), 0);
        while !rest.is_empty() {
            let mut token;
            (token, rest) = rest.split_at(token_length(rest));
            let before = this.states;
            this.states = before.saturating_add(1);
            match token.as_bytes() {
                // Go has no such flag, and the spaces that it allows would hide what a repetition applies to.
                [b'(', b'?', flags @ .., b':' | b')'] if flags.contains(&b'x') => {
                    return Err(format!(
                        "error parsing regexp: invalid or unsupported Perl syntax: `{token}`"
                    ));
                }
                [b'*' | b'+' | b'?'] => {}
                [b'(', .., b')'] => this.ignores_case |= token.contains('i'),
                [b'(', ..] => {
                    if !token.ends_with(':') {
                        token = "(?:";
                    }
                    this.ignores_case |= token.contains('i');
                    groups.push(before);
                }
                [b')'] => before_atom = groups.pop().unwrap_or(0),
                [b'{', ..] => {
                    let counts = token.split(['{', ',', '}']).flat_map(str::parse::<usize>);
                    let repeated =
                        (before - before_atom).saturating_mul(counts.fold(1, usize::max));
                    this.states = before_atom.saturating_add(repeated);
                }
                _ => {
                    this.wide_classes += wide_classes(token);
                    before_atom = before;
                }
            }
            this.text.push_str(token);
        }
        Ok(this)
    }

    /// In CEL's units.
    pub fn parse_cost(&self) -> usize {
        let each = if self.ignores_case {
            FOLDED_WIDE_CLASS_COST
        } else {
            WIDE_CLASS_COST
        };
        self.text.len() + self.wide_classes.saturating_mul(each)
    }

    /// None if the automaton is larger than `max_bytes`.
    pub fn build(&self, max_bytes: usize, cache_bytes: usize) -> Result<Option<Regex>, String> {
        let mut builder = RegexBuilder::new(&self.text);
        builder.size_limit(max_bytes).dfa_size_limit(cache_bytes);
        match builder.build() {
            Ok(regex) => Ok(Some(regex)),
            Err(regex::Error::CompiledTooBig(_)) => Ok(None),
            Err(error) => {
                let text = error.to_string();
                let cause = text.lines().last().unwrap_or_default();
                let cause = cause.trim_start_matches("error: ");
                Err(format!("error parsing regexp: {cause}"))
            }
        }
    }
}

/// Of the class, escape, repetition, opening of a group or character that starts the text.
fn token_length(text: &str) -> usize {
    let through = |ends: &[char]| text.find(ends).map_or(text.len(), |end| end + 1);
    match text.as_bytes() {
        [b'{', ..] | [b'\\', b'x' | b'p' | b'P', b'{', ..] => through(&['}']),
        [b'(', b'?', ..] => through(&[':', ')', '>']),
        [b'\\', ..] => text.ceil_char_boundary(2),
        // The translation has escaped every literal bracket in a class.
        [b'[', ..] => {
            let mut depth = 0;
            let end = text.bytes().position(|byte| {
                depth += i32::from(byte == b'[') - i32::from(byte == b']');
                depth == 0
            });
            end.map_or(text.len(), |end| end + 1)
        }
        _ => text.ceil_char_boundary(1),
    }
}

/// Unicode classes, negated classes inside a class, and ranges that end beyond Latin-1.
fn wide_classes(token: &str) -> usize {
    let inside = token.trim_prefix('[');
    let marks = ["\\p", "\\P", "[^", "[:^"].map(|mark| inside.matches(mark).count());
    let ends = inside.split("-\\x{").skip(1);
    marks.iter().sum::<usize>() + ends.filter(|end| end.find('}') > Some(2)).count()
}

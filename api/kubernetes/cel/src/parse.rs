//! Parses with the `cel` crate, within limits on length and nesting, and prints errors as cel-go does.

use cel_parser::IdedExpr;
use cel_parser::parser::pratt_parser::{Lexer, TokenKind};
use cel_parser::parser::{ParseErrors, PrattParser};

/// cel-go's limits.
const MAX_CODE_POINTS: usize = 100_000;
pub(super) const MAX_NESTING: usize = 250;

pub(super) fn parse(source: &str) -> Result<IdedExpr, String> {
    let size = source.chars().count();
    if size > MAX_CODE_POINTS {
        return Err(format!(
            "ERROR: <input>:-1:0: expression code point size exceeds limit: size: {size}, limit {MAX_CODE_POINTS}"
        ));
    }
    if nests_too_deeply(source) {
        return Err(format!("ERROR: <input>:-1:0: {}", too_deep()));
    }
    run_parser(source).map_err(|errors| {
        let Some(error) = errors.errors.iter().find(|error| error.pos.0 > 0) else {
            return format!("ERROR: <input>:-1:0: {}", too_deep());
        };
        let lines = source.split_inclusive('\n').take(error.pos.0 as usize - 1);
        let offset = lines.map(str::len).sum::<usize>() + error.pos.1.max(1) as usize - 1;
        let message = error.msg.trim_start_matches("Syntax error: ");
        let of_macro = message.contains("macro") || message.contains("simple name");
        let prefix = if of_macro { "" } else { "Syntax error: " };
        report(source, offset, &format!("{prefix}{message}"))
    })
}

/// Whether an expression calls a method with one of these names. It need not compile.
pub fn calls_method(source: &str, names: &[&str]) -> bool {
    use TokenKind::*;
    let mut lexer = Lexer::new(source);
    let tokens = std::iter::repeat_with(|| lexer.lex())
        .take_while(|token| !matches!(token.kind, TokEnd | TokError))
        .filter(|token| !matches!(token.kind, TokWhitespace | TokComment));
    let tokens = Vec::from_iter(tokens);
    tokens.array_windows().any(|[dot, name, bracket]| {
        (dot.kind, name.kind, bracket.kind) == (TokDot, TokIdent, TokLeftParen)
            && names.contains(&&source[name.start..name.end])
    })
}

pub(super) fn too_deep() -> String {
    format!("expression recursion limit exceeded: {MAX_NESTING}")
}

/// An error at the node `id` of an expression that was parsed.
pub(super) fn report_at_node(source: &str, id: u64, message: &str) -> String {
    // The parser gives out the positions of nodes only along with an error, so this provokes one after the last node.
    let errors = run_parser(&format!("{source}\n)")).err();
    let mut errors = errors.into_iter().flat_map(|errors| errors.errors);
    let offsets = errors.find_map(|error| error.source_info?.offset_for(id));
    let offset = offsets.map_or(0, |(start, _)| start as usize);
    report(source, offset, message)
}

fn run_parser(source: &str) -> Result<IdedExpr, ParseErrors> {
    let parser = PrattParser::new()
        .enable_optional_syntax(true)
        .max_recursion_depth(MAX_NESTING as u16)
        .error_recovery_limit(0);
    parser.parse(source)
}

fn report(source: &str, offset: usize, message: &str) -> String {
    let before = &source[..source.floor_char_boundary(offset)];
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let (line, column) = (
        before.matches('\n').count(),
        before[start..].chars().count(),
    );
    let text = source[start..].lines().next().unwrap_or_default();
    let (text, dots) = (text.replace('\t', " "), ".".repeat(column));
    let (line, column) = (line + 1, column + 1);
    format!("ERROR: <input>:{line}:{column}: {message}\n | {text}\n | {dots}^")
}

/// The depth of the tree so far, within one pair of brackets.
#[derive(Default)]
struct Level {
    /// Since the last comma: `?:` nests, and `&&` and `||` make a balanced tree.
    conditionals: usize,
    logicals: usize,
    /// In the current chain of other binary operators.
    operators: usize,
    deepest_operand: usize,
    operand: usize,
    /// Of all that came before.
    deepest: usize,
}

impl Level {
    fn depth(&self) -> usize {
        let logical = (self.logicals + 1).ilog2() as usize;
        let chain = self.operators + self.deepest_operand.max(self.operand);
        self.deepest.max(self.conditionals + logical + chain)
    }

    fn end_chain(&mut self) {
        self.deepest = self.depth();
        (self.operators, self.deepest_operand, self.operand) = (0, 0, 0);
    }
}

/// The crate limits only brackets. It also recurses over `a.b.c…`, `a+b+c…` and `a?b:c?d:…`, so the tokens are measured first.
fn nests_too_deeply(source: &str) -> bool {
    use TokenKind::*;
    let mut lexer = Lexer::new(source);
    let (mut level, mut outer) = (Level::default(), Vec::new());
    let mut previous = [TokEnd; 2];
    loop {
        let token = lexer.lex().kind;
        match token {
            // The parser stops at its first error.
            TokEnd | TokError => return false,
            TokWhitespace | TokComment => continue,
            TokLeftParen | TokLeftBracket | TokLeftBrace => {
                // `.f()` is one level, which the closing bracket counts.
                if token == TokLeftParen && previous[0] == TokDot {
                    level.operand = level.operand.saturating_sub(1);
                }
                outer.push(std::mem::take(&mut level));
            }
            TokRightParen | TokRightBracket | TokRightBrace => {
                let inner = level.depth();
                level = outer.pop().unwrap_or_default();
                level.operand = level.operand.max(inner) + 1;
            }
            TokDot | TokExclamation => level.operand += 1,
            TokQuestion
                if matches!(
                    previous[1],
                    TokDot | TokLeftBracket | TokLeftBrace | TokComma
                ) => {}
            TokQuestion | TokColon | TokLogicalAnd | TokLogicalOr => {
                level.end_chain();
                level.conditionals += usize::from(token == TokQuestion);
                level.logicals += usize::from(matches!(token, TokLogicalAnd | TokLogicalOr));
            }
            TokComma => {
                level.end_chain();
                (level.conditionals, level.logicals) = (0, 0);
            }
            TokMinus | TokPlus | TokAsterisk | TokSlash | TokPercent | TokIn | TokEqualEqual
            | TokExclamationEqual | TokLess | TokLessEqual | TokGreater | TokGreaterEqual => {
                level.operators += 1;
                level.deepest_operand = level.deepest_operand.max(level.operand);
                level.operand = 0;
            }
            _ => {}
        }
        // The parser may be recursing in every enclosing level at once.
        let enclosing = outer.iter().map(|level: &Level| 1 + level.conditionals);
        if enclosing.sum::<usize>() + level.depth() > MAX_NESTING {
            return true;
        }
        previous = [previous[1], token];
    }
}

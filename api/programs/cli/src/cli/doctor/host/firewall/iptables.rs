//! Reads the output of `iptables -S` for one packet. nft lists these rules too, but without the options of their extensions.

use super::rules::{Match, Packet, Rule, Table, Verdict, all, any};

pub fn table(text: &str, packet: &Packet) -> Table {
    let mut table = Table::default();
    let mut policy = None;
    for line in text.lines() {
        match &words(line)[..] {
            ["-P", "INPUT", "DROP"] => policy = Some(format!("the iptables policy '{line}'")),
            ["-A", chain, options @ ..] => {
                let rules = table.chains.entry((*chain).to_owned()).or_default();
                rules.extend(rule(options, packet, line));
            }
            _ => {}
        }
    }
    table.hooks.push(("INPUT".to_owned(), policy));
    table
}

/// A quoted comment is one word.
fn words(line: &str) -> Vec<&str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let split = line.split(|c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        c == ' ' && !is_quoted
    });
    split.collect()
}

fn rule(words: &[&str], packet: &Packet, line: &str) -> Option<Rule> {
    let at = words.iter().position(|word| matches!(*word, "-j" | "-g"))?;
    let verdict = match (words[at], *words.get(at + 1)?) {
        (_, "ACCEPT") => Verdict::Accept,
        (_, "DROP" | "REJECT") => Verdict::Drop,
        (_, "RETURN") => Verdict::Return,
        (_, "NFQUEUE" | "QUEUE") => Verdict::Unknown,
        ("-g", chain) => Verdict::Goto(chain.to_owned()),
        // A target such as LOG acts like an empty chain.
        (_, chain) => Verdict::Jump(chain.to_owned()),
    };
    let mut conditions = Vec::new();
    for (index, option) in words[..at].iter().enumerate() {
        if option.starts_with('-') {
            let is_negated = index > 0 && words[index - 1] == "!";
            let holds = condition(option, words[index + 1], packet);
            conditions.push(holds.map(|holds| holds != is_negated));
        }
    }
    Some(Rule {
        matches: all(conditions),
        verdict,
        name: format!("the iptables rule '{line}'"),
    })
}

fn condition(option: &str, value: &str, packet: &Packet) -> Match {
    let lists = |word: &str| Some(value.split(',').any(|it| it == word));
    match option {
        "-m" | "--comment" | "--syn" => Some(true),
        "-p" => lists(packet.protocol),
        "-i" => packet.arrives_on(value, '+'),
        "-s" => packet.comes_from(value),
        "-d" => packet.goes_to(value),
        "--ctstate" | "--state" => lists("NEW"),
        "--dst-type" => lists("LOCAL"),
        "--dport" | "--dports" => any(value.split(',').map(|range| {
            let (first, last) = range.split_once(':').unwrap_or((range, range));
            Some((first.parse::<u16>().ok()?..=last.parse().ok()?).contains(&packet.port))
        })),
        _ => None,
    }
}

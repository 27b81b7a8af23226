//! Matches names against shell-style patterns, such as those of registries' hosts and of Argo CD's sync windows.

use glob::Pattern;

/// Tenants write these patterns, and the matcher recurses at each `*`.
const MAX_PATTERN_BYTES: usize = 512;

/// `*` stands for any text, `?` for one character, and `[a-c]` or `[!a-c]` for one of a class. `/` is not special.
///
/// A pattern that is malformed or too long matches only itself.
pub fn matches(pattern: &str, text: &str) -> bool {
    if pattern == text {
        return true;
    }
    if pattern.len() > MAX_PATTERN_BYTES {
        return false;
    }

    // To the library, `**` is valid only as a whole component of a path.
    let mut characters = Vec::from_iter(pattern.chars());
    characters.dedup_by(|next, previous| *previous == '*' && *next == '*');
    Pattern::new(&String::from_iter(characters)).is_ok_and(|pattern| pattern.matches(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_and_classes_match() {
        let rows = [
            ("*", "shop", true),
            ("*", "", true),
            ("shop", "shop", true),
            ("shop", "shops", false),
            ("shop", "Shop", false),
            ("*-prod", "shop-prod", true),
            ("a*b*c", "a-b-c", true),
            ("a*b*c", "a-c", false),
            ("ab*b", "ab", false),
            ("shop-***", "shop-prod", true),
            ("https://*", "https://cluster.example/api", true),
            ("shop-?", "shop-1", true),
            ("shop-?", "shop-10", false),
            ("shop-[1-3]", "shop-2", true),
            ("shop-[!1-3]", "shop-2", false),
            ("shop-[", "shop-[", true),
            ("*[", "shop-[", false),
        ];
        for (pattern, text, expected) in rows {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn the_work_of_a_pattern_is_bounded() {
        let text = "a".repeat(100_000);
        let longest = "a*".repeat(MAX_PATTERN_BYTES / 2);
        assert!(matches(&longest, &text));
        assert!(!matches(&format!("{}b", &longest[2..]), &text));
        assert!(!matches(&"a*".repeat(text.len()), &text));
    }
}

//! Pure functions that check the text of one file.

/// Returns the numbers (from 1) of the lines that contain `word` as a whole word. The match is
/// case-sensitive.
pub fn lines_with_word(text: &str, word: &str) -> Vec<usize> {
    let is_word_char = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    let contains_word = |line: &str| {
        line.match_indices(word).any(|(at, _)| {
            !is_word_char(line[..at].chars().next_back())
                && !is_word_char(line[at + word.len()..].chars().next())
        })
    };
    text.lines()
        .enumerate()
        .filter(|(_, line)| contains_word(line))
        .map(|(at, _)| at + 1)
        .collect()
}

/// Returns Rust source without its comments and unit tests. Assumes that `mod tests` is the last
/// item in the file.
pub fn rust_code(text: &str) -> String {
    let code = text
        .split_once("\n#[cfg(test)]\nmod tests {")
        .map_or(text, |(code, _)| code);
    code.lines()
        .map(|line| {
            if line.trim_start().starts_with("//") {
                ""
            } else {
                line.split(" // ").next().unwrap_or("")
            }
        })
        .collect::<Vec<_>>()
        .join("\n")
}

/// Returns the string literals of Rust code, without the messages of `expect` and of lint
/// attributes. The names in format placeholders are removed, and continued lines are joined. A raw
/// string is read like an ordinary one, so it must not contain a quote.
pub fn string_literals(code: &str) -> Vec<String> {
    let code = code.replace(r#"'"'"#, "''");
    let mut literals = Vec::new();
    let mut chars = code.char_indices().peekable();
    while let Some((start, _)) = chars.find(|(_, c)| *c == '"') {
        let mut literal = String::new();
        while let Some((_, c)) = chars.next().filter(|(_, c)| *c != '"') {
            if c == '\\' && chars.peek().is_some_and(|(_, next)| *next == '\n') {
                while chars.next_if(|(_, c)| c.is_whitespace()).is_some() {}
                continue;
            }
            literal.push(c);
            match c {
                '\\' => literal.extend(chars.next().map(|(_, escaped)| escaped)),
                '{' => {
                    while chars
                        .next_if(|(_, c)| c.is_alphanumeric() || *c == '_')
                        .is_some()
                    {}
                }
                _ => {}
            }
        }
        if !["expect(", "reason =", "path ="]
            .iter()
            .any(|before| code[..start].trim_end().ends_with(before))
        {
            literals.push(literal.replace('\n', "\\n"));
        }
    }
    literals
}

/// Returns the lines of a Markdown text that are outside fenced code blocks.
fn prose_lines(markdown: &str) -> Vec<&str> {
    let mut in_code = false;
    let mut lines = Vec::new();
    for line in markdown.lines() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        } else if !in_code {
            lines.push(line);
        }
    }
    lines
}

/// Returns the file and the anchor of each link in a Markdown text, except for URLs. The file is
/// empty for a link within the page, and the anchor is empty for a link to a whole file.
pub fn local_links(markdown: &str) -> Vec<(&str, &str)> {
    let mut links = Vec::new();
    for line in prose_lines(markdown) {
        for (at, _) in line.match_indices("](") {
            let target = line[at + 2..].split([')', ' ']).next().unwrap_or("");
            let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
            if !target.is_empty() && !file.contains(':') {
                links.push((file, anchor));
            }
        }
    }
    links
}

/// Returns the anchors that GitHub gives to the headings of a Markdown text. A repeated heading
/// gets the suffix `-1`, `-2` and so on.
pub fn heading_anchors(markdown: &str) -> Vec<String> {
    let mut anchors: Vec<String> = Vec::new();
    for line in prose_lines(markdown) {
        let Some(title) = line
            .strip_prefix('#')
            .and_then(|rest| rest.trim_start_matches('#').strip_prefix(' '))
        else {
            continue;
        };
        let base = title
            .trim()
            .to_lowercase()
            .replace(|c: char| !c.is_alphanumeric() && !" -_".contains(c), "")
            .replace(' ', "-");
        let mut anchor = base.clone();
        let mut repeats = 0;
        while anchors.contains(&anchor) {
            repeats += 1;
            anchor = format!("{base}-{repeats}");
        }
        anchors.push(anchor);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn word_match_is_whole_word_and_case_sensitive() {
        let text = "the logbook\nLOG it\nLOGGED\n(LOG)";
        assert_eq!(lines_with_word(text, "LOG"), [2, 4]);
    }

    #[test]
    fn rust_code_strips_comments_and_tests() {
        let text = "//! HashMap\nuse x; // HashMap\n    // HashMap\n#[cfg(test)]\nmod x_tests;\nlet y;\n#[cfg(test)]\nmod tests {\nHashMap }";
        assert_eq!(
            rust_code(text),
            "\nuse x;\n\n#[cfg(test)]\nmod x_tests;\nlet y;"
        );
    }

    #[test]
    fn literals_do_not_depend_on_variable_names_or_line_breaks() {
        let code = "f('\"', \"a {name:?} \\\" b\").expect(\"no\"); \"c \\\n    d\"";
        assert_eq!(string_literals(code), ["a {:?} \\\" b", "c d"]);
    }

    #[test]
    fn local_links_exclude_urls_and_code_blocks() {
        let text =
            "[a](docs/a.md#part) [b](https://b) [c](#d)\n```\n[e](f)\n```\n[g](h.md \"title\")";
        assert_eq!(
            local_links(text),
            [("docs/a.md", "part"), ("", "d"), ("h.md", "")]
        );
    }

    #[test]
    fn anchors_drop_punctuation_and_number_repeated_headings() {
        let text = "# The site's time\n## `system/no-quorum`\n```sh\n# comment\n```\n#5\n### LAB1 a_b\n## Keys\n## Keys";
        assert_eq!(
            heading_anchors(text),
            [
                "the-sites-time",
                "systemno-quorum",
                "lab1-a_b",
                "keys",
                "keys-1"
            ]
        );
    }
}

//! Parses password files in PostgreSQL's `~/.pgpass` format: `host:port:database:user:password`,
//! where `*` matches anything.

/// Returns the password of the first matching line.
pub(super) fn password(file: &str, [host, port, database, user]: [&str; 4]) -> Option<String> {
    file.lines()
        .filter(|line| !line.starts_with('#'))
        .find_map(|line| {
            let fields = fields(line);
            let [line_host, line_port, line_database, line_user, password] = &fields[..] else {
                return None;
            };

            let is_match = [
                (line_host, host),
                (line_port, port),
                (line_database, database),
                (line_user, user),
            ]
            .into_iter()
            .all(|(pattern, wanted)| pattern == "*" || pattern == wanted);
            is_match.then(|| password.clone())
        })
}

/// Splits a line at colons. A backslash escapes the next character. The password may contain
/// unescaped colons.
fn fields(line: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let mut chars = line.trim_end_matches('\r').chars();
    while let Some(character) = chars.next() {
        let is_last = fields.len() == 5;
        match character {
            ':' if !is_last => fields.push(String::new()),
            character => {
                let character = if character == '\\' {
                    chars.next().unwrap_or(character)
                } else {
                    character
                };
                fields
                    .last_mut()
                    .into_iter()
                    .for_each(|field| field.push(character));
            }
        }
    }

    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_matching_line_wins() {
        let file = "# ours\ndb.example.org:5432:history:lab:s3:cr\\\\et\r\n*:*:*:lab:other\\:one\nshort:line\n";
        let lookup = |host, database, user| password(file, [host, "5432", database, user]);
        assert_eq!(
            lookup("db.example.org", "history", "lab").as_deref(),
            Some("s3:cr\\et")
        );
        assert_eq!(
            lookup("db2", "history", "lab").as_deref(),
            Some("other:one")
        );
        assert_eq!(lookup("db2", "history", "ann"), None);
    }
}

//! Splits a script command into its arguments: `set id=1 cryo/chiller-1/name "a text" by=ann`.

use std::collections::BTreeMap;

/// The positional and `key=value` arguments of a command. The command's name is the first
/// positional argument.
pub(crate) struct ScriptArgs {
    pub(crate) positional: Vec<String>,
    pub(crate) keyed: BTreeMap<String, String>,
    /// All `key=value` pairs in order, for commands that repeat a key.
    pub(crate) pairs: Vec<(String, String)>,
    /// The indented lines below the command.
    pub(crate) below: Vec<String>,
}

/// Joins each indented line to the command above it.
pub(crate) fn join_indented(lines: &[String]) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    for line in lines {
        match commands.last_mut().filter(|_| line.starts_with(' ')) {
            Some(command) => *command = format!("{command}\n{}", line.trim()),
            None => commands.push(line.clone()),
        }
    }
    commands
}

impl ScriptArgs {
    pub(crate) fn parse(command: &str) -> Result<Self, String> {
        let (first, below) = command.split_once('\n').unwrap_or((command, ""));
        let mut args = Self {
            positional: vec![],
            keyed: BTreeMap::new(),
            pairs: vec![],
            below: below.lines().map(str::to_owned).collect(),
        };
        for word in split(first)? {
            match word.split_once('=').filter(|_| !word.starts_with('"')) {
                Some((key, value)) => {
                    let value = value
                        .strip_prefix('"')
                        .and_then(|v| v.strip_suffix('"'))
                        .unwrap_or(value);
                    args.keyed.insert(key.to_owned(), value.to_owned());
                    args.pairs.push((key.to_owned(), value.to_owned()));
                }
                None => args.positional.push(word),
            }
        }
        Ok(args)
    }

    pub(crate) fn arg(&self, n: usize) -> Result<&str, String> {
        self.positional
            .get(n)
            .map(String::as_str)
            .ok_or_else(|| format!("argument {n} is missing"))
    }

    pub(crate) fn key(&self, key: &str) -> Option<&str> {
        self.keyed.get(key).map(String::as_str)
    }

    pub(crate) fn number(&self, key: &str) -> Result<Option<u64>, String> {
        self.key(key)
            .map(|text| {
                text.parse()
                    .map_err(|_| format!("{key}={text} is not a number"))
            })
            .transpose()
    }
}

/// Splits `text` at spaces, except inside double quotes.
fn split(text: &str) -> Result<Vec<String>, String> {
    let mut parts = vec![];
    let mut word = String::new();
    let mut quoted = false;
    for c in text.chars() {
        match c {
            ' ' if !quoted => parts.push(std::mem::take(&mut word)),
            _ => {
                quoted ^= c == '"';
                word.push(c);
            }
        }
    }
    parts.push(word);
    parts.retain(|word| !word.is_empty());
    if quoted {
        Err("a quotation mark is not closed".into())
    } else {
        Ok(parts)
    }
}

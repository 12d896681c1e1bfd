//! Decides which SCPI lines a user may send as a probe. Does no I/O.

/// The prefixes of keywords whose queries have side effects. Tests and calibrations switch relays.
/// A measurement reconfigures a meter, or turns on the output of a source. A request takes a lock.
const SIDE_EFFECT_PREFIXES: [&str; 8] =
    ["*TST", "*CAL", "TEST", "CAL", "DIAG", "MEAS", "READ", "REQ"];

fn header(line: &str) -> &str {
    line.split(' ').next().unwrap_or_default()
}

/// Returns whether a line is a single query and nothing else. Its first word must end in a question
/// mark.
pub fn is_query(line: &str) -> bool {
    let is_plain = line
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || " *:?,._+-(@)".contains(c));
    is_plain && header(line).ends_with('?')
}

/// Returns whether a query clears the data that it returns: an event register, the error queue, or
/// a meter's buffer of readings.
pub(super) fn clears_on_read(line: &str) -> bool {
    line.split(';').map(str::trim).any(single_query_clears)
}

fn single_query_clears(query: &str) -> bool {
    let header = header(query).to_ascii_uppercase();
    let Some(path) = header.strip_suffix('?') else {
        return false;
    };

    let keywords: Vec<&str> = path.trim_start_matches(':').split(':').collect();
    let starts_with_any = |keyword: &str, prefixes: &[&str]| {
        prefixes.iter().any(|prefix| keyword.starts_with(prefix))
    };

    match keywords[..] {
        ["*ESR" | "R"] => true,
        // The keyword `EVENt` is optional, so every query for a status register reads its events
        // unless it names another part.
        ["STAT" | "STATUS", .., last] => !starts_with_any(last, &["COND", "ENAB", "PTR", "NTR"]),
        ["SYST" | "SYSTEM", second, ..] => {
            starts_with_any(second, &["ERR", "EVEN"]) && !path.contains(":COUN")
        }
        ["DATA", second, ..] => second.starts_with("REM"),
        _ => false,
    }
}

/// Returns whether a line is a query that changes nothing according to the standard, so that it may
/// bypass limits and interlocks.
pub(super) fn is_read_only(line: &str) -> bool {
    let has_side_effect = |word: &str| {
        !word.starts_with("CALC")
            && SIDE_EFFECT_PREFIXES
                .iter()
                .any(|prefix| word.starts_with(prefix))
    };

    is_query(line)
        && !header(line)
            .to_ascii_uppercase()
            .split(':')
            .any(has_side_effect)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_and_side_effects_are_not_accepted_as_read_only_queries() {
        for line in ["*IDN?", "KRDG? 0", ":calc:data?", "VOLT? (@1,2)"] {
            assert!(is_read_only(line), "{line}");
        }
        for line in [
            "",
            "*RST",
            "VOLT 5 ?",
            "VOLT?;VOLT 5",
            "VOLT? \nVOLT 5",
            "VOLT\t5?",
        ] {
            assert!(!is_query(line), "{line}");
        }
        for line in ["*tst?", ":MEASure:VOLT?", "SYST:LOCK:REQ?"] {
            assert!(is_query(line) && !is_read_only(line), "{line}");
        }
    }

    #[test]
    fn queries_that_clear_events_or_data_are_recognized() {
        for line in [
            "*esr?",
            "STAT:QUES?",
            ":STATus:OPERation:EVENt?",
            "STAT:QUE?",
            "SYST:ERR?",
            "SYST:ERR:ALL?",
            "DATA:REM? 1",
            "R? 5",
        ] {
            assert!(clears_on_read(line), "{line}");
        }
        assert!(clears_on_read("VOLT?; *ESR?") && !clears_on_read("VOLT?;CURR?"));
        for line in [
            "*STB?",
            "*ESE?",
            "STATUS?",
            "STAT:QUES:COND?",
            "STAT:OPER:ENAB?",
            "SYST:ERR:COUN?",
            "SYST:REM?",
            "OUTP:STAT?",
            "",
        ] {
            assert!(!clears_on_read(line), "{line}");
        }
    }
}

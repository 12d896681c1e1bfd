use super::*;
use labkeeper_history::placement::HistoryScope;
use labkeeper_model::LeaseTerms;
use std::time::Duration;

/// The complete example from the command line's documentation.
const FULL: &str = r#"
[node]
name = "cryo-a"
data_dir = "/var/lib/labkeeper"
reach = ["cryo", "furnace"]
mail_password_file = "/etc/labkeeper/mail-password"

[listen]
grpc = "0.0.0.0:7600"
http = "0.0.0.0:7680"

[advertise]
grpc = "10.1.0.5:7600"
http = "http://10.1.0.5:7680/"

[cluster]
seeds = ["10.1.0.5:7600", "10.2.0.5:7600"]

[field]
source = "10.3.0.5"
check_paths = false

[timing]
heartbeat = "50ms"
election_timeout = ["150ms", "300ms"]
renew = "200ms"
lease = "1.4s"
guard = "600ms"
write_timeout = "350ms"
stall = "250ms"
drift_ppm = 5_000

[history]
dir = "/srv/history"
keep = "90d"
disk = "120GB"
segments = "own"
copies = 3
"#;

/// The minimal valid configuration.
const MINIMAL: &str = r#"
[node]
name = "a"
data_dir = "data"
reach = ["*"]
[listen]
grpc = "127.0.0.1:7600"
http = "127.0.0.1:7680"
"#;

fn parse_error(text: &str) -> String {
    NodeConfig::parse(text, "node.toml")
        .expect_err("the file is invalid")
        .to_string()
}

#[test]
fn every_key_is_read() {
    let config = NodeConfig::parse(FULL, "node.toml").expect("a valid file");
    assert_eq!(config.name.as_str(), "cryo-a");
    assert_eq!(config.data_dir, PathBuf::from("/var/lib/labkeeper"));
    assert_eq!(config.reach, ["cryo", "furnace"]);
    assert_eq!(
        (config.listen_grpc.port(), config.listen_http.port()),
        (7600, 7680)
    );
    assert_eq!(config.advertise_grpc, "10.1.0.5:7600");
    assert_eq!(
        config.advertise_http, "http://10.1.0.5:7680",
        "without the slash"
    );
    assert_eq!(config.seeds, ["10.1.0.5:7600", "10.2.0.5:7600"]);
    assert_eq!(config.field_source, Some([10, 3, 0, 5].into()));
    assert!(!config.check_paths);
    assert_eq!(
        config.mail_password_file,
        Some(PathBuf::from("/etc/labkeeper/mail-password"))
    );
    let dir = PathBuf::from("/srv/history");
    let keep = Duration::from_secs(90 * 86_400);
    assert_eq!(
        config.history,
        HistoryConfig {
            dir,
            keep,
            disk: Some(120_000_000_000),
            segments: HistoryScope::Own,
            copies: 3
        }
    );
    let ms = Duration::from_millis;
    let terms = LeaseTerms {
        renew: ms(200),
        lease: ms(1_400),
        guard: ms(600),
        drift_ppm: 5_000,
    };
    assert_eq!(config.timing.terms(), terms);
    let Timing {
        heartbeat,
        election_min,
        election_max,
        write_timeout,
        stall,
        ..
    } = config.timing;
    assert_eq!(
        [heartbeat, election_min, election_max, write_timeout, stall],
        [50, 150, 300, 350, 250].map(ms)
    );
}

#[test]
fn omitted_keys_get_their_defaults() {
    let config = NodeConfig::parse(MINIMAL, "node.toml").expect("a valid file");
    assert_eq!(
        (
            config.advertise_grpc.as_str(),
            config.advertise_http.as_str()
        ),
        ("127.0.0.1:7600", "http://127.0.0.1:7680")
    );
    assert_eq!(config.timing, Timing::default());
    assert_eq!(config.field_source, None);
    assert!(config.check_paths);
    assert_eq!(config.mail_password_file, None);
    assert_eq!(
        config.history,
        HistoryConfig {
            dir: "data/history".into(),
            keep: Duration::from_secs(30 * 86_400),
            disk: None,
            segments: HistoryScope::All,
            copies: 1
        }
    );
    assert_eq!(config.seeds, [""; 0]);
}

#[test]
fn invalid_address_is_reported_with_line_key_and_remedy() {
    assert_eq!(
        parse_error(&MINIMAL.replace("127.0.0.1:7600", "x")),
        "LAB1001 config_invalid: node.toml:7: listen.grpc: \"x\" is not an address; write it like \"0.0.0.0:7600\""
    );
    assert!(
        parse_error(&MINIMAL.replace("127.0.0.1:7600", "127.0.0.1:0"))
            .contains("would use a random port")
    );
    assert!(
        parse_error(&MINIMAL.replace(":7680", ":7600"))
            .contains("node.toml:8: listen.http: 127.0.0.1:7600 is also listen.grpc")
    );
}

#[test]
fn wildcard_address_cannot_be_advertised() {
    let wildcard = MINIMAL.replace("127.0.0.1:7600", "0.0.0.0:7600");
    let missing = parse_error(&wildcard);
    assert!(
        missing.contains("advertise.grpc: is missing")
            && missing.contains("add grpc = \"10.1.0.5:7600\" under [advertise]"),
        "{missing}"
    );
    assert!(
        NodeConfig::parse(
            &format!("{wildcard}[advertise]\ngrpc = \"10.1.0.5:7600\"\n"),
            "f"
        )
        .is_ok()
    );
    for (key, bad) in [
        ("grpc", "0.0.0.0:7600"),
        ("grpc", "[::]:7600"),
        ("http", "http://0.0.0.0:7680"),
        ("http", "10.1.0.5:7680"),
    ] {
        let text = format!("{MINIMAL}[advertise]\n{key} = \"{bad}\"\n");
        assert!(
            parse_error(&text).contains(&format!("node.toml:10: advertise.{key}: \"{bad}\" is")),
            "{bad}: {}",
            parse_error(&text)
        );
    }
}

#[test]
fn field_source_must_be_the_address_of_a_single_host() {
    for bad in ["0.0.0.0", "::", "224.0.0.1", "10.1.0.5:502", "plc"] {
        let error = parse_error(&format!("{MINIMAL}[field]\nsource = \"{bad}\"\n"));
        assert!(
            error.contains(&format!("node.toml:10: field.source: \"{bad}\" is not ")),
            "{error}"
        );
    }
}

#[test]
fn relative_paths_are_resolved_against_the_config_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("node.toml");
    let with_password_file = |file: &str| {
        MINIMAL.replace(
            "[listen]",
            &format!("mail_password_file = \"{file}\"\n[listen]"),
        )
    };
    std::fs::write(&path, with_password_file("secret")).expect("written");
    let config = NodeConfig::load(&path).expect("a valid file");
    assert_eq!(
        (config.data_dir, config.mail_password_file),
        (
            folder.path().join("data"),
            Some(folder.path().join("secret"))
        )
    );
    let empty = parse_error(&with_password_file(""));
    assert!(
        empty.contains(
            "node.toml:6: node.mail_password_file: is empty; name a file, or leave it out"
        ),
        "{empty}"
    );
}

#[test]
fn invalid_timing_values_are_reported_with_their_line() {
    for bad in ["999", "100_001", "-1", "1.5"] {
        assert!(
            parse_error(&format!("{MINIMAL}[timing]\ndrift_ppm = {bad}\n"))
                .contains("node.toml:10: timing.drift_ppm: "),
            "{bad}"
        );
    }
    let one = parse_error(&format!(
        "{MINIMAL}[timing]\nelection_timeout = [\"200ms\"]\n"
    ));
    assert!(
        one.contains("node.toml:10: timing.election_timeout: takes two durations, not 1"),
        "{one}"
    );
}

#[test]
fn all_errors_are_reported_at_once() {
    let text = MINIMAL
        .replace("name = \"a\"", "nmae = \"a\"")
        .replace("data_dir = \"data\"\n", "")
        + "[timing]\nlease = \"1s\"\n";
    let lines: Vec<String> = parse_error(&text)
        .lines()
        .map(|line| line.split("; ").next().unwrap_or("").to_owned())
        .collect();
    let expected = [
        "LAB1001 config_invalid: node.toml:2: node.name: is missing",
        "LAB1001 config_invalid: node.toml:2: node.data_dir: is missing",
        "LAB1001 config_invalid: node.toml:3: node.nmae: unknown key",
        "LAB1001 config_invalid: node.toml:9: timing.lease: 1s is shorter than 2 x renew + 2 x election_max + heartbeat = 600ms + 800ms \
         + 60ms = 1s 460ms: owners would lose their segments in an election",
    ];
    assert_eq!(lines, expected);
}

#[test]
fn empty_file_reports_the_missing_tables() {
    let text = parse_error("");
    assert!(
        text.contains("node.toml:1: node: is missing; add a table [node]")
            && text.contains("listen: is missing"),
        "{text}"
    );
}

#[test]
fn missing_or_malformed_file_is_rejected() {
    let missing =
        NodeConfig::load(Path::new("no/such/node.toml")).expect_err("the file does not exist");
    assert_eq!(missing.code, ErrorCode::ConfigUnreadable);
    assert!(
        missing
            .to_string()
            .starts_with("LAB1002 config_unreadable: no/such/node.toml: "),
        "{missing}"
    );
    assert!(
        parse_error("[node\n")
            .starts_with("LAB1001 config_invalid: node.toml:1: not TOML: unclosed table"),
        "{}",
        parse_error("[node\n")
    );
}

#[test]
fn history_retention_and_disk_size_are_validated() {
    let error = parse_error(&(MINIMAL.to_owned() + "[history]\nkeep = \"12h\"\ndisk = 5\n"));
    assert!(
        error.contains("history.keep: is less than a day; write it like \"30d\""),
        "{error}"
    );
    assert!(
        error.contains("history.disk: takes a disk size, not an integer; write it like \"120GB\""),
        "{error}"
    );
}

#[test]
fn optional_listen_keys_are_parsed_and_validated() {
    let optional_keys = "names = [\"Cryo.Lab.\"]\nproxies = [\"10.1.0.2\"]\nview = \"0.0.0.0:7690\"\nmetrics = \"[::1]:7691\"\n";
    let config =
        NodeConfig::parse(&format!("{MINIMAL}{optional_keys}"), "node.toml").expect("a valid file");
    assert_eq!(
        (config.names, config.proxies),
        (vec!["cryo.lab".to_owned()], vec![[10, 1, 0, 2].into()])
    );
    assert_eq!(
        [config.listen_view, config.listen_metrics].map(|address| address.expect("a port").port()),
        [7690, 7691]
    );
    assert!(
        !config.view_for_anyone,
        "the read-only view requires a token by default"
    );
    for (line, expected) in [
        (
            "view = \"127.0.0.1:7680\"",
            "listen.view: 127.0.0.1:7680 is also listen.http",
        ),
        ("view_for = \"anyone\"", "has no effect without listen.view"),
        (
            "http_cert = \"lab.crt\"",
            "has no effect without listen.http_key",
        ),
        ("metrics = \"0.0.0.0:7691\"", "is not on loopback"),
        ("names = [\"https://cryo.lab\"]", "without scheme"),
        (
            "proxies = [\"10.1.0.0/24\"]",
            "is not the address of a single host",
        ),
    ] {
        let error = parse_error(&format!("{MINIMAL}{line}\n"));
        assert!(
            error.contains(expected) && error.contains("node.toml:9"),
            "{error}"
        );
    }
}

fn documented_preset(heading: &str) -> crate::timing::Timing {
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/concepts/failover.md"
    ))
    .expect("the page");
    let (_, section) = page.split_once(heading).expect("the page has the section");
    let (_, block) = section
        .split_once("```toml\n")
        .expect("the section has a TOML block");
    let (preset, _) = block.split_once("```").expect("the block ends");
    NodeConfig::parse(&format!("{MINIMAL}{preset}"), "node.toml")
        .expect("a valid file")
        .timing
}

#[test]
fn documented_preset_for_shared_hosts_tolerates_pauses_and_slow_syncs() {
    let timing = documented_preset("## Timing preset for shared and virtual hosts");

    assert!(timing.lease_window() > Duration::from_secs(4) + timing.write_timeout);
    assert_eq!(timing.slow_disk_warning(Duration::from_millis(750)), None);
    assert_eq!(timing.terms().expiry_delay().as_millis() / 10, 732);
}

#[test]
fn documented_fast_preset_is_valid_and_reassigns_within_a_second() {
    let timing = documented_preset("## Fast timing preset");
    let ms = Duration::from_millis;
    // tests/sim/src/config.rs simulates these values.
    assert_eq!(
        timing.terms(),
        LeaseTerms {
            renew: ms(75),
            lease: ms(500),
            guard: ms(150),
            ..LeaseTerms::default()
        }
    );
    assert_eq!(
        [
            timing.write_timeout,
            timing.stall,
            timing.longest_election()
        ],
        [100, 50, 275].map(ms)
    );
    assert!(timing.longest_election() + timing.terms().expiry_delay() <= ms(936));
    assert_eq!(
        [75, 76].map(|sync| timing.slow_disk_warning(ms(sync)).is_some()),
        [false, true]
    );
}

#[test]
fn only_a_witness_may_keep_no_history() {
    let text = MINIMAL.to_owned() + "[history]\nsegments = \"none\"\n";
    assert!(parse_error(&text).contains("reach = []"));
    assert!(NodeConfig::parse(&text.replace("[\"*\"]", "[]"), "node.toml").is_ok());
}

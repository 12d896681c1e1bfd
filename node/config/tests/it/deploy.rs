//! Checks that the example files in `deploy/` are valid.

use labkeeper_config::{NodeConfig, SiteFile, Timing};
use std::path::PathBuf;

fn deploy(path: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
        .join("../../deploy")
        .join(path)
}

#[test]
fn every_site_file_is_accepted() {
    for path in ["demo/site.toml", "example/site.toml"] {
        assert_eq!(
            SiteFile::load(&deploy(path))
                .err()
                .map(|error| error.to_string()),
            None
        );
    }
}

#[test]
fn demo_site_has_devices_on_three_segments_and_no_warnings() {
    let SiteFile { site, warnings } =
        SiteFile::load(&deploy("demo/site.toml")).expect("the demo site is valid");
    assert_eq!(warnings, []);
    assert_eq!(site.segments.len(), 3);
    for segment in site.segments.keys() {
        assert!(
            site.devices
                .values()
                .any(|device| device.segment == *segment),
            "{segment} has a device"
        );
    }
    let tag = |name: &str| {
        site.tags()
            .find(|(path, ..)| path.as_str() == name)
            .map(|(_, _, tag)| tag.clone())
    };
    let setpoint =
        tag("cryo/chiller-1/temperature_setpoint").expect("the documentation refers to this tag");
    assert!(
        setpoint.access.is_writable()
            && setpoint
                .limits
                .is_some_and(|l| (l.min, l.max) == (5.0, 40.0))
    );
    assert!(tag("cryo/chiller-1/outlet_temperature").is_some());
    assert!(site.tags().count() >= 40);
}

#[test]
fn example_node_config_shows_the_default_timing() {
    let config = NodeConfig::load(&deploy("example/node.toml")).expect("the example");
    assert_eq!(config.timing, Timing::default());
    assert_eq!(config.name.as_str(), "cryo-a");
    assert_eq!(
        config.mail_password_file,
        Some("/etc/labkeeper/mail-password".into())
    );
}

#[test]
fn systemd_unit_runs_the_node_and_does_not_restart_on_bad_config() {
    let unit = std::fs::read_to_string(deploy("systemd/labkeeper.service")).expect("the unit");
    for line in [
        "ExecStart=/usr/local/bin/labkeeper node --config /etc/labkeeper/node.toml",
        "RestartPreventExitStatus=2",
        "WatchdogSignal=SIGKILL",
    ] {
        assert!(unit.lines().any(|l| l == line), "{line}");
    }
    assert!(
        unit.contains("LoadCredential=mail-password:/etc/labkeeper/mail-password"),
        "the file that the example node.toml names"
    );
}

#[test]
fn serial_gate_unit_passes_its_port_and_may_open_it() {
    let unit = std::fs::read_to_string(deploy("systemd/labkeeper-serial-gate@.service"))
        .expect("the unit");
    let command = unit
        .lines()
        .find(|line| line.starts_with("ExecStart="))
        .expect("a command");
    assert!(
        command.contains("--serial ${SERIAL} --line ${LINE}") && !command.contains("--device"),
        "{command}"
    );
    assert!(
        unit.lines()
            .any(|line| line == "SupplementaryGroups=dialout")
            && !unit.contains("PrivateDevices"),
        "{unit}"
    );
}

#[test]
fn drivers_and_gates_stop_after_the_node() {
    for name in ["drivers", "gate", "serial-gate"] {
        let path = deploy(&format!("systemd/labkeeper-{name}@.service"));
        let unit = std::fs::read_to_string(path).expect("the unit");

        assert!(unit.contains("\nBefore=labkeeper.service\n"), "{name}");
    }
}

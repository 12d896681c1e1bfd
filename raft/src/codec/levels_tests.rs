use super::*;
use crate::codec::command::{encode, tests::every_command};
use crate::codec::snapshot;
use labkeeper_machine::notifications::NodeFailure;
use labkeeper_machine::{
    CommandReport, Dump, EntryStamp, LogCommand, Machine, NotificationCommand, Operation,
    RequestOrigin,
};
use labkeeper_model::site::{
    DeviceSpec, DriverKind, HeaderSource, Hours, LineOptions, LineSource, RouteSpec, SiteSpec,
    TagSpec, ValueType,
};
use labkeeper_model::{CommandId, CommandState, Epoch, ErrorCode, Name, NodeId, Timestamp};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};
use std::collections::BTreeSet;

/// The top-level messages of all stored data.
const ROOTS: [&str; 8] = [
    "Batch",
    "CommandRecord",
    "DataDirRecord",
    "LogEntry",
    "LogId",
    "SnapshotMeta",
    "Snapshot",
    "Vote",
];

/// The protobuf descriptors, from which the expected lines of the level files are derived.
struct Descriptors {
    messages: BTreeMap<String, DescriptorProto>,
    enums: BTreeMap<String, EnumDescriptorProto>,
}

impl Descriptors {
    fn read() -> Self {
        let set = FileDescriptorSet::decode(labkeeper_proto::DESCRIPTORS).expect("descriptors");
        let mut messages = BTreeMap::new();
        let mut enums = BTreeMap::new();
        for file in set
            .file
            .into_iter()
            .filter(|file| file.package() == "labkeeper.v1")
        {
            enums.extend(
                file.enum_type
                    .into_iter()
                    .map(|descriptor| (descriptor.name().to_owned(), descriptor)),
            );
            for message in file.message_type {
                let inner = message.nested_type.iter().map(|inner| {
                    (
                        format!("{}.{}", message.name(), inner.name()),
                        inner.clone(),
                    )
                });
                messages.extend(inner.collect::<Vec<_>>());
                messages.insert(message.name().to_owned(), message);
            }
        }
        Self { messages, enums }
    }

    fn collect_stored_lines(
        &self,
        name: &str,
        seen: &mut BTreeSet<String>,
        lines: &mut BTreeSet<String>,
    ) {
        if !seen.insert(name.to_owned()) {
            return;
        }
        for field in self
            .messages
            .get(name)
            .into_iter()
            .flat_map(|message| &message.field)
        {
            let kind = match field.r#type() {
                Type::Message | Type::Enum => field
                    .type_name()
                    .trim_start_matches(".labkeeper.v1.")
                    .to_owned(),
                plain => plain
                    .as_str_name()
                    .trim_start_matches("TYPE_")
                    .to_lowercase(),
            };
            lines.insert(format!("{name} {} {} {kind}", field.number(), field.name()));
            self.collect_stored_lines(&kind, seen, lines);
        }
        for value in self
            .enums
            .get(name)
            .into_iter()
            .flat_map(|descriptor| &descriptor.value)
        {
            lines.insert(format!("{name} {} {}", value.number(), value.name()));
        }
    }
}

#[test]
fn every_stored_field_value_and_code_has_exactly_one_level() {
    let descriptors = Descriptors::read();
    let mut seen = BTreeSet::new();
    let mut stored = BTreeSet::new();
    for root in ROOTS {
        descriptors.collect_stored_lines(root, &mut seen, &mut stored);
    }
    stored.extend(
        ErrorCode::TABLE
            .iter()
            .map(|(code, name, ..)| format!("{CODE} {} {name}", code.number())),
    );
    let listed: Vec<String> = LEVEL_ADDITIONS
        .into_iter()
        .flat_map(|(_, text)| text.lines().map(str::to_owned))
        .collect();
    let unique: BTreeSet<String> = listed.iter().cloned().collect();
    let missing: Vec<_> = stored.difference(&unique).collect();
    assert!(
        missing.is_empty(),
        "without a level; add the lines to levels/{}.txt:\n{missing:#?}",
        FeatureLevel::NEWEST
    );
    let stale: Vec<_> = unique.difference(&stored).collect();
    assert!(
        stale.is_empty(),
        "a level lists something that was removed or changed; released formats must not change:\n{stale:#?}"
    );
    assert_eq!(listed.len(), unique.len(), "a line has two levels");
}

/// The format of version 0.1 is frozen. The checksum detects a change of even one character.
#[test]
fn level_1_file_is_frozen() {
    assert_eq!(
        crc32fast::hash(LEVEL_ADDITIONS[0].1.as_bytes()),
        0x3c36_83da,
        "levels/1.txt is the format of version 0.1; add a new field to the newest level"
    );
}

#[test]
fn level_2_file_is_frozen() {
    assert_eq!(
        crc32fast::hash(LEVEL_ADDITIONS[1].1.as_bytes()),
        0xe916_d093,
        "levels/2.txt is released; give a new field the newest level"
    );
}

#[test]
fn level_3_file_is_frozen() {
    assert_eq!(
        crc32fast::hash(LEVEL_ADDITIONS[2].1.as_bytes()),
        0x5de6_9663,
        "levels/3.txt is released; give a new field the newest level"
    );
}

#[test]
fn level_4_file_is_frozen() {
    assert_eq!(
        crc32fast::hash(LEVEL_ADDITIONS[3].1.as_bytes()),
        0x5255_d7b2,
        "levels/4.txt is released; give a new field a new level"
    );
}

#[test]
fn level_5_file_is_frozen() {
    assert_eq!(
        crc32fast::hash(LEVEL_ADDITIONS[4].1.as_bytes()),
        0xb67f_b985,
        "levels/5.txt is released; give a new field the newest level"
    );
}

#[test]
fn command_requires_the_level_of_its_newest_field() {
    for command in every_command() {
        let newer = matches!(
            command.operation(),
            Some(Operation::RaiseFeatureLevel { .. })
        );
        let level = required_level(&encode(&command)).map(|requirement| requirement.level);
        assert_eq!(
            level,
            Ok(if newer {
                FeatureLevel::Two
            } else {
                FeatureLevel::One
            }),
            "{command:?}"
        );
    }
    let report = |code| CommandReport {
        id: CommandId([1; 16]),
        epoch: Epoch(1),
        state: CommandState::Failed,
        time: Timestamp(0),
        error: Some((code, "why".into())),
        probe_before: None,
        output: String::new(),
        assignments: vec![],
    };
    let reported = |code| {
        required_level(&encode(&LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report(code)],
        }))
        .map(|requirement| requirement.field)
    };
    assert_eq!(reported(ErrorCode::WriteFailed), Ok(("", "")));
    assert_eq!(
        reported(ErrorCode::LevelNeeded),
        Ok((CODE, "level_needed")),
        "version 0.1 does not know the code"
    );
}

#[test]
fn webhook_headers_success_and_test_response_require_level_3() {
    let name = || Name::new("a").expect("a name");
    let apply = |route: RouteSpec| {
        let site = SiteSpec {
            routes: [(name(), route)].into(),
            ..SiteSpec::default()
        };
        Operation::ApplySite {
            site,
            expected_version: None,
        }
        .into_command(RequestOrigin::new("", ""))
    };
    let with_header = |source: HeaderSource| RouteSpec {
        headers: [("A".to_owned(), source)].into(),
        ..RouteSpec::default()
    };
    let level = |command: &LogCommand| {
        required_level(&encode(command)).map(|requirement| requirement.level)
    };
    assert_eq!(level(&apply(RouteSpec::default())), Ok(FeatureLevel::One));
    for (hours, needed) in [
        ("18:00-08:00", FeatureLevel::One),
        ("Sat", FeatureLevel::Five),
    ] {
        let route = RouteSpec {
            hours: Hours::parse(hours),
            ..RouteSpec::default()
        };
        assert_eq!(level(&apply(route)), Ok(needed));
    }
    for command in [
        apply(with_header(HeaderSource::Text("b".into()))),
        apply(with_header(HeaderSource::Secret(name()))),
        apply(RouteSpec {
            success: Some("ok".into()),
            ..RouteSpec::default()
        }),
        LogCommand::Notification(NotificationCommand::TestResponse {
            route: name(),
            text: "ok".into(),
        }),
    ] {
        assert_eq!(level(&command), Ok(FeatureLevel::Three), "{command:?}");
    }
}

#[test]
fn offsets_of_a_time_zone_require_level_6() {
    let table = labkeeper_model::site::ZoneOffsets {
        zone: "Europe/Berlin".into(),
        offsets: vec![],
    };
    let command = LogCommand::Notification(NotificationCommand::ZoneOffsets(table));
    let level = required_level(&encode(&command)).map(|requirement| requirement.level);
    assert_eq!(level, Ok(FeatureLevel::Six));
}

#[test]
fn failure_of_one_sender_requires_level_5() {
    let failure = NotificationCommand::NodeFailed(NodeFailure {
        number: 4,
        attempt: 1,
        node: NodeId(2),
        error: "401".into(),
        is_permanent: true,
        ends_attempt: false,
        posted: false,
        mailed: true,
    });
    let record = crate::codec::notifications::command_to_wire(&failure);
    let command = LogCommand::Notification(failure);

    assert_eq!(
        required_level(&encode(&command)).map(|requirement| requirement.level),
        Ok(FeatureLevel::Five)
    );
    assert_eq!(
        crate::codec::notifications::command_from_wire(record).ok(),
        Some(command)
    );
}

#[test]
fn permanent_failure_of_a_notification_requires_level_4() {
    let failure = NotificationCommand::FailedPermanently {
        number: 4,
        attempt: 1,
        error: "401".into(),
    };
    let record = crate::codec::notifications::command_to_wire(&failure);
    let command = LogCommand::Notification(failure);
    assert_eq!(
        required_level(&encode(&command)).map(|requirement| requirement.level),
        Ok(FeatureLevel::Four)
    );
    assert_eq!(
        crate::codec::notifications::command_from_wire(record).ok(),
        Some(command)
    );
}

#[test]
fn keyword_missing_from_level_1_requires_level_2() {
    let requiring_field = |driver, value_type| {
        let name = || Name::new("a").expect("a name");
        let device = DeviceSpec {
            driver,
            tags: [(
                name(),
                TagSpec {
                    value_type,
                    ..TagSpec::default()
                },
            )]
            .into(),
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name(), device)].into(),
            ..SiteSpec::default()
        };
        required_level(&encode(
            &Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("", "")),
        ))
        .map(|requirement| requirement.field)
    };
    assert_eq!(
        requiring_field(DriverKind::ModbusTcp, ValueType::U16),
        Ok(("", ""))
    );
    assert_eq!(
        requiring_field(DriverKind::ModbusRtu, ValueType::U16),
        Ok(("Device", "driver"))
    );
    assert_eq!(
        requiring_field(DriverKind::ModbusTcp, ValueType::Bcd16),
        Ok(("Tag", "type"))
    );
}

#[test]
fn computed_device_requires_level_3_even_without_tags() {
    let device = DeviceSpec {
        driver: DriverKind::Computed,
        ..DeviceSpec::default()
    };
    let site = SiteSpec {
        devices: [(Name::new("a").expect("a name"), device)].into(),
        ..SiteSpec::default()
    };
    let command = Operation::ApplySite {
        site,
        expected_version: None,
    }
    .into_command(RequestOrigin::new("", ""));
    assert_eq!(
        required_level(&encode(&command)).map(|requirement| requirement.level),
        Ok(FeatureLevel::Three)
    );
}

/// Version 0.2 rejects an empty terminator and `{label}`. Each needs a field of level 3, so that no
/// such node applies an accepted site.
#[test]
fn line_settings_that_version_0_2_rejects_require_level_3() {
    let level = |line: LineOptions, source: LineSource| {
        let name = || Name::new("a").expect("a name");
        let tags = [(
            name(),
            TagSpec {
                source: source.into(),
                ..TagSpec::default()
            },
        )]
        .into();
        let device = DeviceSpec {
            driver: DriverKind::Line,
            line: line.into(),
            tags,
            ..DeviceSpec::default()
        };
        let site = SiteSpec {
            devices: [(name(), device)].into(),
            ..SiteSpec::default()
        };
        required_level(&encode(
            &Operation::ApplySite {
                site,
                expected_version: None,
            }
            .into_command(RequestOrigin::new("", "")),
        ))
        .map(|requirement| requirement.level)
    };
    let silent = LineOptions {
        receive_end: String::new(),
        silence: Some(LineOptions::SILENCE_DEFAULT),
        ..LineOptions::default()
    };
    assert_eq!(
        level(LineOptions::scpi(), LineSource::default()),
        Ok(FeatureLevel::Two)
    );
    assert_eq!(
        level(silent, LineSource::default()),
        Ok(FeatureLevel::Three)
    );
    assert_eq!(
        level(
            LineOptions::scpi(),
            LineSource {
                writes_label: true,
                ..LineSource::default()
            }
        ),
        Ok(FeatureLevel::Three)
    );
}

/// Protobuf silently drops an unknown field, so the level check must keep it out of the log.
#[test]
fn unknown_field_is_reported_as_written_by_a_newer_version() {
    let mut bytes = encode(&LogCommand::ExpireCommands).to_vec();
    prost::encoding::uint32::encode(900, &1, &mut bytes);
    assert!(
        crate::codec::command::decode(&bytes).is_ok(),
        "protobuf silently drops the field"
    );
    assert!(matches!(required_level(&bytes), Err(CodecError::Newer(_))));
    for cut in 0..bytes.len() {
        // Any result is acceptable, as long as there is no panic.
        drop(required_level(&bytes[..cut]));
    }
}

#[test]
fn level_1_state_contains_no_fields_of_later_levels() {
    let mut machine = Machine::new();
    for (index, command) in (1..).zip(every_command()) {
        machine.apply(
            EntryStamp {
                index,
                time: Timestamp(1_000),
                term: 1,
            },
            command,
        );
    }
    assert_eq!(machine.feature_level(), FeatureLevel::One);
    let snapshot_index = SCHEMA
        .records
        .iter()
        .position(|record| record.name == "Snapshot")
        .expect("a record");
    let requirement = |dump: &Dump| {
        let mut requirement = LevelRequirement {
            level: FeatureLevel::One,
            field: ("", ""),
        };
        SCHEMA
            .scan(snapshot_index, &snapshot::encode(dump), &mut requirement)
            .map(|()| requirement)
    };
    assert_eq!(
        requirement(&machine.dump()),
        Ok(LevelRequirement {
            level: FeatureLevel::One,
            field: ("", "")
        })
    );
}

#[test]
fn reported_error_keeps_its_id_only_from_level_5() {
    let message = labkeeper_model::msg!(readback_differs, "", "20", "15");

    for (level, field) in [
        (FeatureLevel::Four, ("", "")),
        (
            FeatureLevel::Five,
            ("CommandReport", "error_message_has_id"),
        ),
    ] {
        let mut report = CommandReport {
            id: CommandId([1; 16]),
            epoch: Epoch(1),
            state: CommandState::VerifyFailed,
            time: Timestamp(0),
            error: Some((ErrorCode::VerifyFailed, message.clone())),
            probe_before: None,
            output: String::new(),
            assignments: vec![],
        };
        report.adapt_to(level);
        let command = LogCommand::ReportCommands {
            node: NodeId(1),
            reports: vec![report],
        };

        let bytes = encode(&command);

        assert_eq!(
            required_level(&bytes).map(|requirement| requirement.field),
            Ok(field)
        );
        assert_eq!(crate::codec::command::decode(&bytes).ok(), Some(command));
    }
}

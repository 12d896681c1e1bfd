use super::*;
use crate::codec::command::tests::every_command;
use labkeeper_machine::{EntryStamp, LogCommand, Machine};

/// Returns a state machine that has applied every example command, including setpoints that are
/// rejected.
fn populated_machine() -> Machine {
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
    machine
}

/// The round-trip tests cover only the parts of the state that the example populates.
#[test]
fn example_state_populates_every_part() {
    let dump = populated_machine().dump();
    assert!(
        !dump.sessions.is_empty() && dump.last_session > SessionId(0) && !dump.draining.is_empty()
    );
    assert!(
        !dump.reach_reports.is_empty()
            && !dump.takeovers.is_empty()
            && !dump.quarantined.is_empty()
    );
    assert!(dump.takeovers.iter().any(|record| record.report.is_some()));
    assert!(
        dump.control_locks
            .held
            .values()
            .any(|control| control.handover_request.is_some())
            && !dump.control_locks.lost.is_empty()
    );
    let lid = dump
        .interlocks
        .states
        .values()
        .next()
        .expect("an interlock");
    assert!(
        lid.latched && lid.verdict.is_some() && !lid.forced.is_empty() && lid.defeat.is_some(),
        "{lid:?} {:?}",
        dump.ownerships
    );
    assert!(
        dump.ownerships
            .values()
            .any(|ownership| ownership.session > SessionId(0))
    );
    let alarm = dump
        .alarms
        .records()
        .values()
        .find(|alarm| alarm.overrides.any())
        .expect("an alarm that is overridden");
    assert!(
        alarm.occurrence > 0 && alarm.chatter.episode.is_some() && !alarm.comments.is_empty(),
        "{alarm:?}"
    );
    let notifications = &dump.notifications;
    assert!(
        notifications
            .pending()
            .values()
            .any(|pending| pending.attempts > 0)
            && !notifications.given_up().is_empty(),
        "{notifications:?}"
    );
    assert!(
        notifications
            .routes()
            .values()
            .any(|route| route.last_sent_at.is_some())
            && notifications
                .routes()
                .values()
                .any(|route| route.failing.is_some())
    );
    let ramps: Vec<_> = dump.operate.ramps.values().collect();
    assert!(
        ramps.len() == 2
            && ramps
                .iter()
                .any(|ramp| ramp.start.is_some() && !ramp.by.is_empty()),
        "{ramps:?}"
    );
    assert_eq!(
        (dump.operate.selections.len(), dump.dedup_table.len()),
        (1, 1)
    );
    assert!(dump.alarms.journal().count() > 5 && !dump.alarms.floods().areas.is_empty());
}

#[test]
fn state_round_trips() {
    for machine in [Machine::new(), populated_machine()] {
        let dump = machine.dump();
        let decoded = decode(&encode(&dump)).expect("the encoded bytes decode");
        assert_eq!(encode(&decoded), encode(&dump));
        assert_eq!(
            Machine::restore(decoded).dump(),
            Machine::restore(dump).dump()
        );
    }
}

#[test]
fn result_of_a_takeover_round_trips() {
    for result in [None, Some(false), Some(true)] {
        let mut dump = Dump {
            feature_level: FeatureLevel::Four,
            ..populated_machine().dump()
        };
        Arc::make_mut(&mut dump.takeovers[0]).gained_control = result;
        assert_eq!(
            decode(&encode(&dump))
                .expect("the encoded bytes decode")
                .takeovers,
            dump.takeovers
        );
    }
}

#[test]
fn ids_of_messages_round_trip_and_texts_that_resemble_them_stay_texts() {
    use labkeeper_machine::alarms::Alarms;
    use labkeeper_machine::notifications::{
        OpenAttempt, Outbox, PendingNotification, Repeat, RouteStats,
    };
    use labkeeper_model::{ErrorCode, msg};

    let with_id = msg!(unknown_tag, "a/b/c");
    for message in [with_id.as_stored().into(), with_id] {
        let mut dump = Dump {
            feature_level: FeatureLevel::Four,
            ..populated_machine().dump()
        };
        dump.audit
            .iter_mut()
            .for_each(|entry| Arc::make_mut(entry).detail = message.clone());
        let mut command = dump.commands[0].load().expect("a command");
        Arc::make_mut(&mut command).error = Some((ErrorCode::UnknownTag, message.clone()));
        dump.commands[0] = command.into();

        let mut alarms = dump.alarms.records().clone();
        let mut journal = dump.alarms.journal().cloned().collect::<Vec<_>>();
        for alarm in alarms.values_mut().map(Arc::make_mut) {
            alarm.text = message.clone();
            alarm.quality = labkeeper_alarm::Quality::Bad {
                cause: message.clone(),
                since: Timestamp(1),
            };
        }
        journal
            .iter_mut()
            .for_each(|row| Arc::make_mut(row).text = message.clone());
        dump.alarms = Alarms::restore(
            alarms,
            journal,
            dump.alarms.journal_next(),
            dump.alarms.floods().clone(),
        );

        let first = dump
            .notifications
            .pending()
            .values()
            .next()
            .expect("a notification");
        let pending = PendingNotification {
            text: message.clone(),
            error: message.clone(),
            is_refused: true,
            mailed: true,
            open_attempt: Some(OpenAttempt {
                tried: [labkeeper_model::NodeId(2)].into(),
                error: "403".into(),
                is_permanent: true,
            }),
            ..PendingNotification::clone(first)
        };
        let repeat = Repeat {
            route: pending.route.clone(),
            alarm: pending.alarm.clone(),
        };
        let due = pending.next;
        let routes = [(
            pending.route.clone(),
            RouteStats {
                failing: Some(message),
                failed_senders: Some("a: 403".into()),
                ..RouteStats::default()
            },
        )]
        .into();
        dump.notifications = Outbox::restore(vec![pending], 0, vec![], routes);
        dump.notifications.repeats.set(repeat, due);
        dump.notifications.zone_offsets = Some(labkeeper_model::site::ZoneOffsets {
            zone: "America/Lima".into(),
            offsets: vec![labkeeper_model::site::ZoneOffset {
                from: due,
                seconds: -18_000,
            }],
        });

        let decoded = decode(&encode(&dump)).expect("the encoded bytes decode");
        assert_eq!(
            (decoded.audit, decoded.commands),
            (dump.audit, dump.commands)
        );
        assert_eq!(
            (decoded.alarms, decoded.notifications),
            (dump.alarms, dump.notifications)
        );
    }
}

/// Version 0.1 must be able to read the snapshot of a site that can still be downgraded to that
/// version, and must reject the snapshot of any other site.
#[test]
fn each_feature_level_has_its_own_format() {
    for (level, format) in [
        (FeatureLevel::One, 4),
        (FeatureLevel::Two, 5),
        (FeatureLevel::Three, 6),
        (FeatureLevel::Four, 7),
        (FeatureLevel::Five, 8),
        (FeatureLevel::Six, 9),
    ] {
        let bytes = encode(&Dump {
            feature_level: level,
            ..populated_machine().dump()
        });
        assert_eq!(
            v1::Snapshot::decode(bytes.clone()).map(|snapshot| snapshot.format),
            Ok(format)
        );
        assert_eq!(decode(&bytes).map(|dump| dump.feature_level), Ok(level));
    }
}

#[test]
fn encoding_does_not_depend_on_command_order() {
    let dump = populated_machine().dump();
    assert!(
        dump.commands.len() > 1,
        "the test needs more than one command"
    );
    let mut reversed = dump.clone();
    reversed.commands.reverse();
    assert_eq!(encode(&reversed), encode(&dump));
}

#[test]
fn restored_machine_reaches_the_same_state_as_an_uninterrupted_one() {
    let commands = every_command();
    for cut in 0..commands.len() {
        let apply = |machine: &mut Machine, from: usize, to: usize| {
            for (index, command) in (0..).zip(&commands).skip(from).take(to - from) {
                machine.apply(
                    EntryStamp {
                        index: index as u64 + 1,
                        time: Timestamp(index as i64 * 10),
                        term: 1,
                    },
                    LogCommand::clone(command),
                );
            }
        };
        let mut uninterrupted = Machine::new();
        apply(&mut uninterrupted, 0, commands.len());
        let mut stopped = Machine::new();
        apply(&mut stopped, 0, cut);
        let mut resumed =
            Machine::restore(decode(&encode(&stopped.dump())).expect("the encoded bytes decode"));
        apply(&mut resumed, cut, commands.len());
        assert_eq!(
            encode(&resumed.dump()),
            encode(&uninterrupted.dump()),
            "cut at {cut}"
        );
    }
}

#[test]
fn newer_format_and_invalid_bytes_are_rejected() {
    let snapshot = v1::Snapshot {
        format: FORMAT + 1,
        site: Some(v1::Site::default()),
        ..Default::default()
    };
    let error = decode(&snapshot.encode_to_vec()).expect_err("a later format");
    assert!(matches!(error, CodecError::Newer(_)), "{error}");
    assert!(decode(&[]).is_err());
    assert!(decode(&[0xff; 40]).is_err());
    let bytes = encode(&populated_machine().dump());
    for len in 0..bytes.len() {
        // Some truncations are valid messages. None may cause a panic.
        drop(decode(&bytes[..len]).map(Machine::restore));
    }
}

#[test]
fn large_state_is_written_in_small_pieces_with_the_generated_encoding() {
    let text = || "x".repeat(1_000);
    let version = || v1::NoteVersion {
        content: Some(v1::NoteContent {
            text: text(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let note = |n: u8| v1::NoteRecord {
        number: n.into(),
        request_id: vec![n; 16],
        current: Some(version()),
        ..Default::default()
    };
    let steps = (0..100)
        .map(|number| v1::RunStep {
            number,
            result: text(),
            ..Default::default()
        })
        .collect();
    let images = (0..100)
        .map(|n: u8| (n.to_string(), vec![n; 1_000]))
        .collect();
    let generated = v1::Snapshot {
        runs: vec![v1::ProgramRun {
            device: "anneal".into(),
            steps,
            full: true,
            ..Default::default()
        }],
        documents: Some(v1::DocumentStoreRecord {
            version: 1,
            documents: vec![],
            images,
        }),
        logbook: Some(v1::LogbookRecord {
            notes: (1..=100).map(note).collect(),
            last_number: 100,
        }),
        predecessors: vec![v1::PredecessorRecord {
            site_id: vec![1; 16],
            addresses: vec![],
        }],
        ..v1::Snapshot::decode(encode(&populated_machine().dump())).expect("a snapshot")
    };
    let bytes = generated.encode_to_vec();
    let dump = decode(&bytes).expect("a snapshot");
    assert!(
        encode(&dump) == bytes,
        "the bytes differ from those of the generated code"
    );
    write(&dump, &mut |piece: &[u8]| {
        assert!(piece.len() < 100_000, "a piece has {} bytes", piece.len())
    });
}

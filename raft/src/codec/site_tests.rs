//! Tests that encoding and decoding a site by device gives the same results as the generated code.

use super::*;
use crate::codec::{command, snapshot};
use labkeeper_machine::{Dump, LogCommand, Operation, RequestOrigin};
use labkeeper_model::site::TagSpec;
use labkeeper_proto::v1::command_record::Kind;
use std::sync::Arc;

/// Returns a site in which the devices `a` and `c` have equal tags, `b` has other tags, and `d` has
/// none.
fn example_site() -> SiteSpec {
    let name = |text: &str| Name::new(text).expect("a name");
    let device = |unit_id: u8, units: &[&str]| {
        let tags = units
            .iter()
            .map(|unit| {
                (
                    name(unit),
                    TagSpec {
                        unit: (*unit).to_owned(),
                        ..TagSpec::default()
                    },
                )
            })
            .collect();
        DeviceSpec {
            unit_id,
            tags,
            exclusive: true,
            ..DeviceSpec::default()
        }
    };
    let devices = [
        ("a", device(1, &["K", "V"])),
        ("b", device(2, &["K"])),
        ("c", device(3, &["K", "V"])),
        ("d", device(4, &[])),
    ];
    let devices = devices
        .into_iter()
        .map(|(key, device)| (name(key), device))
        .collect();
    SiteSpec {
        name: "lab".into(),
        timezone: "Europe/Berlin".into(),
        devices,
        ..SiteSpec::default()
    }
}

/// Encodes the command that applies a site with the generated code alone.
fn generated_command(site: &SiteSpec, is_authenticated: bool) -> Vec<u8> {
    let apply = v1::ApplySite {
        site: Some(site.into()),
        expected_version: Some(7),
        actor: "ann".into(),
        reason: "a new chiller".into(),
        client: String::new(),
    };
    let record = v1::CommandRecord {
        kind: Some(Kind::ApplySite(apply)),
    };
    if !is_authenticated {
        return record.encode_to_vec();
    }
    let who = Some(v1::WhoRecord {
        from: String::new(),
        proof: Some(v1::who_record::Proof::CredentialId(1)),
    });
    v1::CommandRecord {
        kind: Some(Kind::By(Box::new(v1::ByRecord {
            who,
            deed: Some(Box::new(record)),
        }))),
    }
    .encode_to_vec()
}

fn assert_equal_tags_are_shared(site: &SiteSpec) {
    assert_eq!(*site, example_site());
    assert!(std::ptr::eq(
        &raw const site.devices["a"].tags["K"],
        &raw const site.devices["c"].tags["K"]
    ));
}

#[test]
fn command_has_the_generated_encoding_and_shares_equal_tags() {
    for is_authenticated in [false, true] {
        let bytes = generated_command(&example_site(), is_authenticated);
        let by_device = encode_by_device(&example_site(), IN_COMMAND, |site| {
            generated_command(&site, is_authenticated)
        });
        assert_eq!(by_device.as_ref(), Some(&bytes));
        let decoded = command::decode(&bytes).expect("a command");
        assert_eq!(command::encode(&decoded), bytes);
        let LogCommand::Request(request) = decoded else {
            panic!("not a request")
        };
        let Operation::ApplySite { site, .. } = &request.operation else {
            panic!("not a site")
        };
        assert_equal_tags_are_shared(site);
    }
}

#[test]
fn snapshot_has_the_generated_encoding_and_shares_equal_tags() {
    let bytes = snapshot::encode(&Dump {
        site: Arc::new(example_site()),
        site_version: 3,
        ..Dump::default()
    });
    let generated = v1::Snapshot::decode(bytes.clone()).expect("a snapshot");
    assert_eq!(
        (generated.site, generated.site_version),
        (Some(v1::Site::from(&example_site())), 3)
    );
    assert_equal_tags_are_shared(&snapshot::decode(&bytes).expect("a snapshot").site);
}

#[test]
fn tags_of_the_last_configuration_are_shared_unless_they_differ() {
    let device = example_site().devices["a"].clone();
    let entry = v1::Site {
        devices: [("a".to_owned(), v1::Device::from(&device))].into(),
        ..Default::default()
    }
    .encode_to_vec();
    let mut last_tags = KnownTags::new();
    let (_, first) =
        decode_sharing_tags(&entry, &mut last_tags, &KnownTags::new()).expect("a device");
    let (_, second) =
        decode_sharing_tags(&entry, &mut KnownTags::new(), &last_tags).expect("a device");
    assert!(std::ptr::eq(
        &raw const first.tags["K"],
        &raw const second.tags["K"]
    ));
    last_tags.values_mut().for_each(|corrupt| corrupt.clear());
    assert_eq!(
        decode_sharing_tags(&entry, &mut KnownTags::new(), &last_tags)
            .expect("a device")
            .1,
        device
    );
}

#[test]
fn site_without_devices_round_trips() {
    let empty = Operation::ApplySite {
        site: SiteSpec::default(),
        expected_version: None,
    }
    .into_command(RequestOrigin::new("ann", ""));
    assert_eq!(command::decode(&command::encode(&empty)), Ok(empty));
}

/// Replicas of two versions must agree on every entry, including a corrupt one.
#[test]
fn corrupt_command_decodes_as_with_the_generated_code() {
    let valid = generated_command(&example_site(), true);
    for position in 0..valid.len() {
        for mask in [0x01, 0x02, 0x08, 0x10, 0x80] {
            let mut bytes = valid.clone();
            bytes[position] ^= mask;
            // The texts are compared, because a changed bit may produce NaN.
            assert_eq!(
                format!("{:?}", command::decode(&bytes)),
                format!("{:?}", command::decode_whole(&bytes)),
                "byte {position}"
            );
        }
    }
}

//! What the credential of a Python process allows, after a deployment and after the raise to level 6.

use labkeeper_machine::access::{
    AccessCommand, AccessOp, AuthenticatedCaller, Authentication, CallerKind, ProgramCredential,
    digest,
};
use labkeeper_machine::cluster::keys::KeyCommand;
use labkeeper_machine::{
    EntryStamp, FeatureLevel, LogCommand, Machine, NodeInfo, Operation, Recovery, RecoverySource,
    RequestOrigin,
};
use labkeeper_model::access::{AccessTarget, CredentialId, Grant, Permission};
use labkeeper_model::site::{DeviceSpec, DriverKind, PythonOptions, SegmentSpec, SiteSpec};
use labkeeper_model::{ErrorCode, LeaseTerms, Name, NodeId, Scope, SessionId, Timestamp};
use std::time::Duration;

const NODE: NodeId = NodeId(1);
const HOUR: Duration = Duration::from_secs(3_600);
const CREDENTIAL: &str = "lk_p_first";

fn name(text: &str) -> Name {
    Name::new(text).expect("a name")
}

/// The program `bake` and the device `near` are in the segment `a`, and `far` is in `b`.
fn site(class: &str, operates: Option<&[&str]>) -> SiteSpec {
    let plc = |segment: &str| DeviceSpec {
        segment: name(segment),
        address: format!("plc-{segment}:502"),
        ..DeviceSpec::default()
    };
    let program = DeviceSpec {
        segment: name("a"),
        driver: DriverKind::Python,
        address: PythonOptions::placeholder_address(&name("bake")),
        python: Some(PythonOptions {
            code: "bake 1".into(),
            digest: "a".repeat(PythonOptions::DIGEST_LEN),
            class: class.into(),
            operates: operates.map(|entries| entries.iter().map(ToString::to_string).collect()),
            ..PythonOptions::default()
        }),
        ..DeviceSpec::default()
    };

    let devices = [("bake", program), ("near", plc("a")), ("far", plc("b"))];
    SiteSpec {
        segments: ["a", "b"]
            .map(|it| (name(it), SegmentSpec::default()))
            .into(),
        devices: devices.map(|(device, spec)| (name(device), spec)).into(),
        ..SiteSpec::default()
    }
}

/// One node with a session, on a site that requires authentication and has no program yet.
struct Lab(Machine);

impl Lab {
    fn at(level: FeatureLevel) -> Self {
        let mut lab = Self(Machine::new());
        let node = NodeInfo {
            name: name("n1"),
            instance: [1; 16],
            grpc: "n1:7600".into(),
            http: "http://n1:7680".into(),
            reach: vec!["*".into()],
            driver_digests: ["a".repeat(PythonOptions::DIGEST_LEN)].into(),
        };
        let commands = [
            LogCommand::InitializeSite {
                site_id: [1; 16],
                node,
                level,
            },
            LogCommand::Keys(KeyCommand::Secure {
                authority: [1; 32],
                actor: String::new(),
            }),
            LogCommand::OpenSession {
                node: NODE,
                after: SessionId(0),
                terms: LeaseTerms::default(),
            },
        ];
        for command in commands {
            lab.apply(command).expect("accepted");
        }

        let renewal = LogCommand::RenewSession {
            node: NODE,
            session: lab.session(),
            seq: 1,
        };
        lab.apply(renewal).expect("accepted");
        lab.as_root(Operation::Access(AccessOp::EnableAuth));

        let mut site = site("Bake", None);
        site.devices.remove("bake");
        lab.as_root(Operation::ApplySite {
            site,
            expected_version: None,
        });
        lab
    }

    fn apply(&mut self, command: LogCommand) -> Result<(), ErrorCode> {
        let stamp = EntryStamp {
            index: self.0.applied() + 1,
            time: Timestamp::from_millis(1),
            term: 1,
        };
        let reply = self.0.apply(stamp, command).reply;
        self.0 = Machine::restore(self.0.dump());
        reply.map(drop).map_err(|rejection| rejection.code)
    }

    fn request(&mut self, by: Authentication, operation: Operation) -> Result<(), ErrorCode> {
        let caller = AuthenticatedCaller {
            authentication: by,
            from: String::new(),
        };
        let command = operation.into_command(RequestOrigin::default());
        self.apply(command.with_caller(caller))
    }

    fn as_root(&mut self, operation: Operation) {
        self.request(Authentication::Local("root@n1".into()), operation)
            .expect("accepted");
    }

    fn session(&self) -> SessionId {
        self.0.session(NODE).expect("a session").id
    }

    fn create_token(&mut self, token: &str, grants: &[&str]) -> Authentication {
        let grants = grants
            .iter()
            .map(|text| Grant::parse(text).expect("a grant"));
        self.as_root(Operation::Access(AccessOp::CreateToken {
            digest: digest(token),
            label: name(token),
            user: None,
            grants: grants.collect(),
            lifetime: HOUR,
        }));
        Authentication::Credential(CredentialId::from_digest(&digest(token)))
    }

    fn deploy(&mut self, by: &Authentication, site: SiteSpec) -> Result<(), ErrorCode> {
        let apply = Operation::ApplySite {
            site,
            expected_version: None,
        };
        self.request(by.clone(), apply)
    }

    fn issue(&mut self, token: &str, session: SessionId) -> Result<(), ErrorCode> {
        self.apply(LogCommand::Access(AccessCommand::IssueProgramCredential {
            device: name("bake"),
            credential: ProgramCredential {
                digest: digest(token),
                node: NODE,
            },
            session,
        }))
    }

    fn start_program(&mut self) {
        self.issue(CREDENTIAL, self.session()).expect("the owner");
    }

    fn report_token_file(&mut self, token: &str) {
        let report = AccessCommand::ReportTokenFile {
            node: NODE,
            token: Some(digest(token)),
        };
        self.apply(LogCommand::Access(report)).expect("accepted");
    }

    /// Returns the devices that the program may operate after some hours.
    fn operated_after(&self, hours: u32) -> Vec<&'static str> {
        let now = self.0.time().saturating_add(HOUR * hours);
        let authentication = self.0.authenticate(&digest(CREDENTIAL), now);
        let identity = self.0.identify(&authentication.expect("valid"), now);
        let identity = identity.expect("a program");
        assert_eq!(identity.name, "program a/bake");
        assert_eq!(identity.kind, CallerKind::Program);
        assert!(!identity.has_permission(Permission::Configure, &AccessTarget::Anywhere));

        let may_operate = |device: &&str| {
            let target = AccessTarget::Scope(Scope::Device(name(device)));
            identity.has_permission(Permission::Operate, &target)
        };
        ["bake", "near", "far"]
            .into_iter()
            .filter(may_operate)
            .collect()
    }
}

#[test]
fn program_operates_its_segment_or_what_the_site_declares_and_never_expires() {
    let mut lab = Lab::at(FeatureLevel::Six);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");
    lab.start_program();
    assert_eq!(lab.operated_after(100_000), ["bake", "near"]);

    for (operates, expected) in [
        (&[][..], &["bake"][..]),
        (&["device/far"], &["bake", "far"]),
        (&["site"], &["bake", "near", "far"]),
    ] {
        lab.deploy(&engineer, site("Bake", Some(operates)))
            .expect("deployed");
        assert_eq!(lab.operated_after(0), expected);
    }

    for unknown in ["device/missing", "far"] {
        let refused = lab.deploy(&engineer, site("Bake", Some(&[unknown])));
        assert_eq!(refused, Err(ErrorCode::SiteInvalid));
    }
}

#[test]
fn deployment_gives_no_more_than_the_deployer_has() {
    let mut lab = Lab::at(FeatureLevel::Six);
    let engineer = lab.create_token("ci", &["engineer"]);
    let limited = lab.create_token("limited", &["configure", "operator@device/far"]);
    lab.deploy(&limited, site("Other", None)).expect("deployed");
    lab.start_program();
    assert_eq!(lab.operated_after(0), ["bake"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");

    let refused = lab.deploy(&limited, site("Bake", Some(&["segment/b"])));
    assert_eq!(refused, Err(ErrorCode::Forbidden));

    // A change to another device is no deployment of the program.
    let mut described = site("Bake", None);
    described
        .devices
        .get_mut("far")
        .expect("a device")
        .description = "a pump".into();
    lab.deploy(&limited, described).expect("applied");
    assert_eq!(lab.operated_after(0), ["bake", "near"]);

    // The program would lose a device that it may be controlling.
    let refused = lab.deploy(&limited, site("Other", None));
    assert_eq!(refused, Err(ErrorCode::Forbidden));

    // A released site gives its programs their grants through `token_file`.
    lab.create_token("programs", &["operator@segment/b"]);
    lab.report_token_file("programs");
    lab.deploy(&limited, site("Other", None)).expect("deployed");
    assert_eq!(lab.operated_after(0), ["bake", "far"]);
}

#[test]
fn token_file_adds_its_grants_while_it_is_valid_unless_the_site_declares_them() {
    let mut lab = Lab::at(FeatureLevel::Six);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.create_token("programs", &["operator@segment/b"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");
    lab.start_program();

    lab.report_token_file("programs");
    assert_eq!(lab.operated_after(0), ["bake", "near", "far"]);
    assert_eq!(lab.operated_after(2), ["bake", "near"]);

    lab.deploy(&engineer, site("Bake", Some(&[])))
        .expect("deployed");
    assert_eq!(lab.operated_after(0), ["bake"]);
}

#[test]
fn released_program_keeps_exactly_the_grants_of_the_token_at_the_raise() {
    let mut lab = Lab::at(FeatureLevel::Five);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");
    lab.create_token("programs", &["operator@device/bake", "operator@segment/b"]);
    lab.create_token("later", &["operator"]);
    assert_eq!(lab.0.program_effects_of_raise().len(), 1);

    lab.as_root(Operation::RaiseFeatureLevel {
        level: FeatureLevel::Six,
        members: [NODE].into(),
    });
    lab.report_token_file("programs");
    lab.start_program();
    assert_eq!(lab.operated_after(2), ["bake", "far"]);

    lab.report_token_file("later");
    let configurer = lab.create_token("configurer", &["configure"]);
    lab.deploy(&configurer, site("Other", None))
        .expect("deployed");
    assert_eq!(lab.operated_after(2), ["bake", "far"]);
}

#[test]
fn program_without_a_valid_token_at_the_raise_inherits_from_the_next() {
    let mut lab = Lab::at(FeatureLevel::Five);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");
    lab.as_root(Operation::RaiseFeatureLevel {
        level: FeatureLevel::Six,
        members: [NODE].into(),
    });
    lab.report_token_file("unknown");
    lab.start_program();
    assert_eq!(lab.operated_after(0), ["bake"]);

    lab.create_token("programs", &["operator@segment/b"]);
    lab.report_token_file("programs");
    assert_eq!(lab.operated_after(2), ["bake", "far"]);
}

#[test]
fn restore_that_raises_the_level_lets_the_programs_inherit() {
    let mut lab = Lab::at(FeatureLevel::Five);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.create_token("programs", &["operator@segment/b"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");

    let stamp = EntryStamp {
        index: lab.0.applied() + 1,
        time: lab.0.time(),
        term: 2,
    };
    let recovery = Recovery {
        source: RecoverySource::Backup,
        site_id: [2; 16],
        node: lab.0.nodes()[&NODE].clone(),
        level: FeatureLevel::Six,
        actor: "root".into(),
    };
    lab.0.recover(stamp, recovery, Some([1; 32]));
    let report = AccessCommand::ReportTokenFile {
        node: NodeId(stamp.index),
        token: Some(digest("programs")),
    };
    lab.apply(LogCommand::Access(report)).expect("accepted");

    let grants = lab.0.program_grants(&name("bake"), None, lab.0.time());
    let expected = ["viewer", "operator@device/bake", "operator@segment/b"];
    assert_eq!(
        grants,
        expected.map(|it| Grant::parse(it).expect("a grant"))
    );
}

#[test]
fn credential_ends_with_its_successor_or_its_device_but_not_by_a_former_owner() {
    let mut lab = Lab::at(FeatureLevel::Six);
    let engineer = lab.create_token("ci", &["engineer"]);
    lab.deploy(&engineer, site("Bake", None)).expect("deployed");
    lab.start_program();
    let is_valid = |lab: &Lab, token| lab.0.authenticate(&digest(token), lab.0.time()).is_ok();

    let ended = SessionId(lab.session().0 - 1);
    assert_eq!(lab.issue("lk_p_late", ended), Err(ErrorCode::StaleEpoch));
    assert!(is_valid(&lab, CREDENTIAL));

    lab.issue("lk_p_next", lab.session()).expect("the owner");
    assert!(!is_valid(&lab, CREDENTIAL) && is_valid(&lab, "lk_p_next"));

    let mut without = site("Bake", None);
    without.devices.remove("bake");
    lab.deploy(&engineer, without).expect("applied");
    assert!(!is_valid(&lab, "lk_p_next"));
}

//! Builds the most expensive request for each call. The `match` has no default arm, so a new call
//! does not compile until it has an entry here.

use super::{TAGS, segment, tag};
use labkeeper_proto::{Call, v1};
use prost::Message;
use serde::Serialize;

/// One request, encoded for gRPC and for the call's HTTP routes.
#[derive(Clone, Default)]
pub(super) struct Request {
    pub(super) message: Vec<u8>,
    /// The body of a `POST`.
    pub(super) body: String,
    /// The query of a `GET`.
    pub(super) query: String,
    /// Whether the node must accept the request. A rejection would mean that the test did not cause
    /// the intended work.
    pub(super) must_succeed: bool,
}

impl Request {
    pub(super) fn of(message: &(impl Message + Serialize)) -> Self {
        Self {
            message: message.encode_to_vec(),
            body: serde_json::to_string(message).expect("JSON"),
            ..Self::default()
        }
    }

    pub(super) fn succeeds(self) -> Self {
        Self {
            must_succeed: true,
            ..self
        }
    }

    fn query(self, query: impl Into<String>) -> Self {
        Self {
            query: query.into(),
            ..self
        }
    }
}

/// Builds a request with the given fields, and defaults for the others.
macro_rules! request {
    ($name:ident { $($field:ident: $value:expr),* }) => {{
        #[allow(clippy::needless_update)]
        let message = v1::$name { $($field: $value,)* ..Default::default() };
        Request::of(&message)
    }};
}

/// Returns the maximum number of selectors. All but the last scan every name to its end and match
/// few tags. The last matches all tags.
pub(super) fn selectors() -> Vec<String> {
    let mut selectors: Vec<String> = (TAGS - 62..TAGS)
        .map(|n| format!("**/*?*/**/*?*/**/*{}{n}/**", "0*".repeat(30)))
        .collect();
    selectors.extend(["**/".repeat(84) + "*999", "**".into()]);
    selectors
}

/// Returns a text that nearly fills a request of 1 MiB.
fn long_text() -> String {
    "x".repeat((1 << 20) - 1_024)
}

/// Returns a text that nearly fills the 16 KiB that an unauthenticated client may send.
fn short_text() -> String {
    "x".repeat(15 << 10)
}

/// Returns a valid site configuration that is small but slow to validate. Each new condition
/// expands to about 900 expression nodes.
fn slow_to_validate(site: &v1::Site) -> Option<v1::Site> {
    let condition = |expr: String| v1::Condition {
        expr,
        ..Default::default()
    };
    let mut site = site.clone();
    site.conditions
        .insert("large".into(), condition(["1 < 2"; 60].join(" and ")));
    site.conditions.extend((0..5_000).map(|n| {
        (
            format!("c{n}"),
            condition(["condition large"; 5].join(" and ")),
        )
    }));
    Some(site)
}

/// Returns a valid site configuration that is larger by the given number of megabytes.
pub(super) fn enlarged(site: &v1::Site, megabytes: usize) -> Option<v1::Site> {
    let mut site = site.clone();
    let condition = v1::Condition {
        expr: "1 < 2".into(),
        description: "x".repeat(2_000),
    };
    site.conditions
        .extend((0..500 * megabytes).map(|n| (format!("c{n}"), condition.clone())));
    Some(site)
}

/// Returns an import with 260,000 samples spread over all tags. One message may have at most
/// 262,144.
fn samples() -> Request {
    let now = jiff::Timestamp::now().as_millisecond();
    let times: Vec<i64> = (0..26).map(|n| now - 3_600_000 + n * 1_000).collect();
    let history = |n| v1::TagHistory {
        tag: tag(n),
        time_ms: times.iter().flat_map(|time| time.to_le_bytes()).collect(),
        value: times.iter().flat_map(|_| 1.0_f64.to_le_bytes()).collect(),
        quality: times.iter().map(|_| v1::Quality::Good as u8).collect(),
        ..Default::default()
    };
    let header = (0..TAGS).fold("time".to_owned(), |line, n| line + "," + &tag(n));
    let body = times.iter().fold(header, |csv, time| {
        format!("{csv}\n{}{}", time - 60_000, ",1".repeat(TAGS))
    });
    let message = v1::IngestHistoryRequest {
        tags: (0..TAGS).map(history).collect(),
        ..Default::default()
    };
    Request {
        message: message.encode_to_vec(),
        body,
        ..Request::default()
    }
}

/// Returns the largest number of rows of a preset. Every row is checked, and the last one is
/// refused.
fn preset_rows() -> Vec<v1::PresetRow> {
    let value = Some(v1::Value {
        kind: Some(v1::value::Kind::Unsigned(1)),
    });
    (0..499)
        .map(tag)
        .chain(["no/such/tag".to_owned()])
        .map(|tag| v1::PresetRow {
            tag,
            value: value.clone(),
            ..Default::default()
        })
        .collect()
}

/// Returns the most expensive request for a call on this site. Returns `None` if the call has no
/// input of variable size and would change the cluster.
pub(super) fn most_expensive(call: Call, site: &v1::Site) -> Option<Request> {
    use Call::*;
    let id = || uuid::Uuid::now_v7().to_string();
    let value = || {
        Some(v1::Value {
            kind: Some(v1::value::Kind::Unsigned(1)),
        })
    };
    let alarm = || format!("{}/high", tag(0));
    let scope = || format!("segment/{}", segment());
    let selected = || {
        selectors()
            .iter()
            .map(|selector| format!("selector={selector}"))
            .collect::<Vec<_>>()
            .join("&")
    };
    let now = jiff::Timestamp::now().as_millisecond();
    Some(match call {
        GetTags => request!(GetTagsRequest {
            selectors: selectors()
        })
        .query(selected())
        .succeeds(),
        MeasureTags => request!(MeasureTagsRequest {
            selectors: selectors()
        }),
        SetAndMeasure => {
            let setpoints = (0..100).map(|n| v1::SetSetpointRequest {
                id: id(),
                tag: tag(n),
                value: value(),
                ..Default::default()
            });
            let measure = v1::MeasureTagsRequest {
                selectors: selectors(),
                wait_ms_max: 0,
            };
            request!(SetAndMeasureRequest {
                setpoints: setpoints.collect(),
                measure: Some(measure)
            })
        }
        WatchTags => request!(WatchTagsRequest {
            selectors: selectors(),
            rate_hz_max: 50
        })
        .succeeds(),
        QueryHistory => request!(QueryHistoryRequest {
            selectors: selectors(),
            from_unix_ms: now - 7_200_000
        })
        .query(selected())
        .succeeds(),
        ExportHistory => request!(ExportHistoryRequest {
            selectors: selectors(),
            from_unix_ms: now - 7_200_000
        })
        .succeeds(),
        FollowHistory => request!(FollowHistoryRequest {
            selectors: selectors(),
            everything: true
        })
        .succeeds(),
        IngestHistory => samples().succeeds(),
        RemoveImportedHistory => request!(RemoveImportedHistoryRequest {
            periods: vec![v1::HistoryPeriod {
                tag: "**".into(),
                from_unix_ms: 0,
                to_unix_ms: now
            }],
            dry_run: true
        })
        .succeeds(),
        CheckHistory => request!(CheckHistoryRequest {
            read: true,
            node: String::new()
        })
        .succeeds(),
        PlanSite => request!(PlanSiteRequest {
            site: slow_to_validate(site)
        })
        .succeeds(),
        ApplySite => request!(ApplySiteRequest {
            site: slow_to_validate(site),
            actor: "test".into()
        }),
        GetSiteKeys => request!(GetSiteKeysRequest { path: vec![] }).succeeds(),
        EditSite => request!(EditSiteRequest {
            base_version: 1,
            dry_run: true,
            edits: vec![v1::KeyEdit {
                path: vec!["devices".into()],
                json: long_text()
            }]
        }),
        ExploreDevice => request!(ExploreDeviceRequest { json: long_text() }),
        ApplySiteText => request!(ApplySiteTextRequest {
            text: long_text(),
            dry_run: true
        }),
        InviteHost => request!(InviteHostRequest {
            address: long_text()
        }),
        PairHost => request!(PairHostRequest {
            secret: short_text().into_bytes()
        }),
        GetHost => request!(GetHostRequest {
            address: long_text()
        })
        .succeeds(),
        DeployToHost => request!(DeployToHostRequest {
            address: "a:1".into(),
            digest: "0".repeat(32),
            archive: long_text().into_bytes()
        }),
        GetSiteText | GetSiteSchema | ListSiteVersions => Request::default().succeeds(),
        ListAlarms => request!(ListAlarmsRequest { all: true })
            .query("all=true")
            .succeeds(),
        WatchAlarms => request!(WatchAlarmsRequest { all: true }).succeeds(),
        ListAlarmJournal => request!(ListAlarmJournalRequest { limit: u32::MAX })
            .query("limit=1000")
            .succeeds(),
        ListAudit => request!(ListAuditRequest {
            limit: u32::MAX,
            targets: (0..100_000).map(|n| n.to_string()).collect()
        })
        .succeeds(),
        ListCommands => request!(ListCommandsRequest { limit: u32::MAX })
            .query("limit=1000")
            .succeeds(),
        GetClusterStatus => request!(GetClusterStatusRequest { why: true })
            .query("why=true")
            .succeeds(),
        // These return everything they have when the request is empty.
        GetSite | GetBackup | GetMetrics | GetTree | WatchTree | GetLogEnd | ListControl
        | ListInterlocks | ListNotices | ListPeople | ListTokens | ListSecrets | GetOidc
        | WhoAmI | GetAccessStatus => Request::default().succeeds(),

        // The cost of the remaining calls grows only with the length of their texts. Many of them
        // carry the text into the log.
        SetSetpoint => request!(SetSetpointRequest {
            id: id(),
            tag: tag(0),
            value: value(),
            reason: long_text()
        }),
        RunAction => request!(RunActionRequest {
            id: id(),
            tag: tag(0),
            value: value(),
            reason: long_text()
        }),
        CancelCommand => request!(CancelCommandRequest {
            id: id(),
            reason: long_text()
        }),
        SteerRamp => request!(SteerRampRequest {
            tag: tag(0),
            how: v1::RampSteer::Resume.into(),
            reason: long_text()
        }),
        SelectTag => request!(SelectTagRequest {
            id: id(),
            tag: tag(0),
            value: value(),
            client: long_text()
        }),
        DeselectTag => request!(DeselectTagRequest {
            id: id(),
            tag: tag(0),
            actor: long_text()
        }),
        CountersignSelection => request!(CountersignSelectionRequest {
            id: id(),
            tag: long_text(),
            value: value()
        }),
        GetCommand => request!(GetCommandRequest { id: long_text() }),
        ConfirmHold => request!(ConfirmHoldRequest {
            tag: tag(0),
            reason: long_text()
        }),
        ExplainTag => request!(ExplainTagRequest {
            tag: tag(0),
            actor: long_text()
        })
        .query(format!("tag={}", tag(0))),
        AcknowledgeAlarm => request!(AcknowledgeAlarmRequest {
            alarm: alarm(),
            comment: long_text()
        }),
        ShelveAlarm => request!(ShelveAlarmRequest {
            alarm: alarm(),
            reason: long_text()
        }),
        UnshelveAlarm
        | TakeAlarmOutOfService
        | ReturnAlarmToService
        | ResetAlarm
        | CommentAlarm => {
            request!(AlarmDeedRequest {
                alarm: alarm(),
                reason: long_text()
            })
        }
        TakeControl => request!(TakeControlRequest {
            scope: scope(),
            client: "test".into(),
            reason: long_text()
        }),
        RenewControl => request!(RenewControlRequest {
            scope: scope(),
            client: long_text()
        }),
        GiveControl | AskForControl | BreakControl => request!(ControlDeedRequest {
            scope: scope(),
            reason: long_text()
        }),
        ResetInterlock => request!(ResetInterlockRequest {
            interlock: "guard".into(),
            reason: long_text()
        }),
        DefeatInterlock => request!(DefeatInterlockRequest {
            interlock: "guard".into(),
            until_unix_ms: now + 60_000,
            reason: long_text()
        }),
        RestoreInterlock => request!(RestoreInterlockRequest {
            interlock: "guard".into(),
            reason: long_text()
        }),
        GetArray => request!(GetArrayRequest { tag: long_text() }).query(format!("tag={}", tag(0))),
        ListScreens => Request::default().succeeds(),
        GetScreen => request!(GetScreenRequest { name: long_text() }),
        GetImage => request!(GetImageRequest { hash: long_text() }),
        SaveScreen => {
            let cards = vec![
                v1::Card {
                    r#type: "alarms".into(),
                    ..Default::default()
                };
                100_000
            ];
            request!(SaveScreenRequest {
                name: "large".into(),
                screen: Some(v1::Screen {
                    cards,
                    ..Default::default()
                })
            })
        }
        ListDocuments => request!(ListDocumentsRequest {
            kind: "screen".into()
        })
        .query("kind=screen")
        .succeeds(),
        GetDocument => request!(GetDocumentRequest {
            kind: "screen".into(),
            name: long_text()
        }),
        SaveDocument => {
            let toml = (0..8)
                .map(|n| format!("[[cards]]\ntype = 'drawing'\nimage = '{n}.jpg'\n"))
                .collect::<Vec<_>>()
                .concat();
            let image = |n: u8| {
                (
                    format!("{n}.jpg"),
                    [vec![0xFF, 0xD8, 0xFF], vec![n; (512 << 10) - 3]].concat(),
                )
            };
            request!(SaveDocumentRequest {
                kind: "screen".into(),
                name: "images".into(),
                text: toml,
                images: (0..8).map(image).collect()
            })
        }
        DeleteDocument => request!(DeleteDocumentRequest {
            kind: "screen".into(),
            name: "images".into(),
            reason: long_text()
        }),
        ProbeDevice => request!(ProbeDeviceRequest {
            question: long_text()
        }),
        ListLogbook => request!(ListLogbookRequest {
            search: "a ".repeat(100),
            limit: u32::MAX
        })
        .query("search=a&limit=1000")
        .succeeds(),
        AddNote => request!(AddNoteRequest {
            content: Some(v1::NoteContent {
                text: long_text(),
                ..Default::default()
            })
        }),
        EditNote => request!(EditNoteRequest {
            content: Some(v1::NoteContent {
                text: long_text(),
                ..Default::default()
            })
        }),
        PruneLogbook => request!(PruneLogbookRequest {
            reason: long_text()
        }),
        TestNoticeRoute => request!(TestNoticeRouteRequest {
            route: "pager".into(),
            reason: long_text()
        }),
        AppendRunRows => request!(AppendRunRowsRequest {
            run: 1,
            columns: vec![v1::RunColumn::default(); 100_000]
        }),
        ReadRunRows => request!(ReadRunRowsRequest {
            run: 1,
            column: long_text()
        })
        .query("run=1"),
        DownloadRun => request!(DownloadRunRequest { run: 1 }).query("run=1"),
        PutRunDocument => request!(PutRunDocumentRequest {
            run: 1,
            name: "test".into(),
            json: "[".repeat(1 << 20)
        }),
        GetRunDocument => request!(GetRunDocumentRequest {
            run: 1,
            name: long_text()
        })
        .query("run=1"),
        GetRun => request!(GetRunRequest {
            device: long_text()
        }),
        AppendRun => request!(AppendRunRequest {
            device: "anneal".into(),
            code: long_text()
        }),
        ListPrograms => Request::of(&v1::ListProgramsRequest::default()).succeeds(),
        StartRun => request!(StartRunRequest {
            request_id: id(),
            label: long_text()
        }),
        GetRunRecord => request!(GetRunRecordRequest { id: u64::MAX }),
        ListRuns => request!(ListRunsRequest { text: long_text() }),
        StopRun => request!(StopRunRequest {
            reason: long_text()
        }),
        EditRun => request!(EditRunRequest {
            label: Some(long_text())
        }),
        SetQueuePaused => request!(SetQueuePausedRequest {
            program: "anneal".into(),
            reason: long_text()
        }),
        ReportRun => request!(ReportRunRequest {
            message: long_text()
        }),
        DeleteRuns => request!(DeleteRunsRequest {
            ids: (0..100_000).collect()
        }),
        ListPresets => Request::of(&v1::ListPresetsRequest {}).succeeds(),
        GetPreset => request!(GetPresetRequest { name: long_text() }),
        CapturePreset => request!(CapturePresetRequest {
            selectors: selectors()
        }),
        SavePreset => {
            request!(SavePresetRequest {
                name: "large".into(),
                preset: Some(v1::Preset {
                    rows: preset_rows(),
                    ..Default::default()
                })
            })
        }
        ComparePreset => request!(ComparePresetRequest {
            name: "large".into()
        })
        .query("name=large"),
        StartRestore => request!(StartRestoreRequest {
            id: id(),
            name: "large".into(),
            rows: preset_rows()
        }),
        ListRestores => request!(ListRestoresRequest { name: long_text() }),
        CancelRestore => request!(CancelRestoreRequest {
            id: id(),
            reason: long_text()
        }),
        ListSuspendedWork => Request::of(&v1::ListSuspendedWorkRequest {}).succeeds(),
        ResumeWork | EndWork => request!(ResolveWorkRequest { name: long_text() }),
        GetTask => request!(GetTaskRequest { path: long_text() }),
        ControlChild => request!(ControlChildRequest { path: long_text() }),
        JoinCluster => request!(JoinClusterRequest {
            replaces: long_text()
        }),
        LeaveCluster => request!(LeaveClusterRequest { node: long_text() }),
        TransferLeader => request!(TransferLeaderRequest { node: long_text() }),
        RaiseLevel => request!(RaiseLevelRequest { actor: long_text() }),
        SetAllowedVoters => request!(SetAllowedVotersRequest {
            nodes: vec![long_text()]
        }),
        CorrectSiteTime => request!(CorrectSiteTimeRequest {
            reason: long_text()
        }),
        DrainNode => request!(DrainNodeRequest { node: long_text() }),
        UndrainNode => request!(UndrainNodeRequest {
            node: "lab-a".into(),
            reason: long_text()
        }),
        InitClosed => request!(InitClosedRequest {
            setup_code: short_text()
        }),
        JoinByCode => request!(JoinByCodeRequest { code: short_text() }),
        Login => request!(LoginRequest {
            name: "ann".into(),
            password: "x".repeat(1_024)
        }),
        SetPassword => request!(SetPasswordRequest {
            name: "ann".into(),
            password: "x".repeat(1_024),
            reason: long_text()
        }),
        AddPerson => request!(AddPersonRequest {
            name: "bob".into(),
            grants: vec!["viewer".into(); 100_000]
        }),
        ChangePerson => request!(ChangePersonRequest {
            name: "bob".into(),
            grants: vec!["viewer".into(); 100_000]
        }),
        RemovePerson => request!(RemovePersonRequest {
            name: "bob".into(),
            reason: long_text()
        }),
        CreateToken => request!(CreateTokenRequest {
            label: "test".into(),
            grants: vec!["viewer".into(); 100_000]
        }),
        RevokeToken => request!(RevokeTokenRequest {
            token_id: long_text()
        }),
        SetAccess => request!(SetAccessRequest {
            closed: true,
            reason: long_text()
        }),
        SetSecret => request!(SetSecretRequest {
            name: "test".into(),
            value: long_text()
        }),
        RemoveSecret => request!(RemoveSecretRequest {
            name: "test".into(),
            reason: long_text()
        }),
        SetOidcProvider => request!(SetOidcProviderRequest {
            reason: long_text()
        }),
        SetOidcGroup => request!(SetOidcGroupRequest { group: long_text() }),
        StartOidcLogin => request!(StartOidcLoginRequest {
            redirect_uri: short_text()
        }),
        FinishOidcLogin => request!(FinishOidcLoginRequest { code: short_text() }),
        ApproveBrowserLogin => request!(ApproveBrowserLoginRequest { code: long_text() }),
        PollBrowserLogin => request!(PollBrowserLoginRequest {
            secret: short_text()
        }),
        Admit => Request {
            message: v1::AdmitRequest {
                reach: vec!["a".into(); 5_000],
                ..Default::default()
            }
            .encode_to_vec(),
            ..Request::default()
        },
        RenewSession | IssueTicket | StartBrowserLogin | Invite | FetchKeys | GetNodeState => {
            Request::default()
        }
        InitCluster | Logout | Secure | Rekey => return None,

        // Only nodes may make these calls. A client is refused before its message is read.
        Append | Vote | PreVote | Transfer | InstallSnapshot | SendSnapshot | Propose
        | ReadIndex | Promote | Remove | TransferTo | PrepareLevel | RaiseLevelTo | Compare
        | CompareSites | WatchOwned | ReadOwned | PullHistory | CompareHistory
        | PullHistoryFile | PullAudit | ListRunFiles | PullRunFile | CopyRunFile => {
            request!(RaiseLevelRequest {
                actor: short_text()
            })
        }
    })
}

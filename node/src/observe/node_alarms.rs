//! Raises a node's alarms about itself: clock offset, a nearly full or slow disk, diverged states,
//! a nearly full or stopped history, MQTT publishing failures, overdue backups, too many
//! connections, an expiring certificate, a failed link and a conflicting site. Also reports whether
//! the node listens beyond loopback.
//!
//! The checks are level-triggered. Each result is compared with the replicated state, and reported
//! again until the two agree.

use super::alarm_changes;
use super::clock_jump::{self, JumpWatch};
use super::disk_usage::DiskUsage;
use super::host_services::{self, hung_disk};
use super::open_files::ShortageWatch;
use crate::backups::BackupFaults;
use labkeeper_api::status::StatusSource;
use labkeeper_config::NodeConfig;
use labkeeper_detect::{
    ClockMonitor, DiskMonitor, HistoryMonitor, Now, SyncMonitor, clock_skew_ms,
};
use labkeeper_field::lease::handle::LeaseHandle;
use labkeeper_history::files::{day_of, oldest_retained_day};
use labkeeper_host::clock;
use labkeeper_host::hang::{BACKUP_DISK, HISTORY_DISK};
use labkeeper_keys::ConnectionLimit;
use labkeeper_machine::access::AccessCommand;
use labkeeper_machine::alarms::{AlarmCommand, SYSTEM_REPORTS_MAX, SystemReport};
use labkeeper_machine::{FeatureLevel, LogCommand};
use labkeeper_model::{AlarmId, NodeId, SessionId, SystemAlarm};
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, StateAgreement};
use labkeeper_recorder::{Recorder, StorageUsage};
use labkeeper_supervision::{ChildError, Context};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The interval between checks. Disks do not fill and clocks do not drift noticeably within a
/// second.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for a log entry to compare the clock with. Renewals alone produce three per
/// second. Without a leader there are no entries, and nothing is reported.
const ENTRY_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for one report. A lost report is repeated at the next check.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The lower bound of the slow-disk threshold, which is the time that the default lease leaves for
/// a sync. It keeps a tighter timing from flagging every disk as slow.
const SYNC_LIMIT_MIN: Duration = Duration::from_millis(40);
/// How long samples must have been forwarded before the link raises an alarm. After a partition,
/// links recover a few seconds apart.
const LINK_FAILED_AFTER: Duration = Duration::from_secs(10);

/// The dependencies of the worker that raises a node's alarms.
#[derive(Clone)]
pub struct NodeAlarmsContext {
    /// The handle to consensus and the replicated state.
    pub cluster: Cluster,
    /// This node's id.
    pub me: NodeId,
    pub config: Arc<NodeConfig>,
    pub mqtt_errors: tokio::sync::watch::Receiver<labkeeper_outputs::publish::PublishErrors>,
    /// The current error of the server that all EPICS publishers share, if any.
    pub epics_error: tokio::sync::watch::Receiver<Option<String>>,
    pub audit_findings: tokio::sync::watch::Receiver<crate::audit::alarms::AuditFindings>,
    pub backup_alarm: tokio::sync::watch::Receiver<Option<BackupFaults>>,
    /// Reports whether the node's ports have reached their connection limits.
    pub connections: ConnectionLimit,
    pub recorder: Arc<Recorder>,
    /// Provides the node's session. A node that is still catching up has none, and reports nothing.
    pub lease_handle: LeaseHandle,
    /// Provides the other nodes' clocks, and receives the disk usage for display.
    pub status: Arc<StatusSource>,
}

/// Runs the checks until the task is cancelled.
///
/// # Errors
/// Never fails. The supervisor handles panics.
pub async fn run(context: NodeAlarmsContext, ctx: Context) -> Result<(), ChildError> {
    ctx.ready();

    let node = &context.config.name;
    let clock_id = SystemAlarm::Clock.id(node);
    let disk_id = SystemAlarm::Disk.id(node);
    let divergence_id = SystemAlarm::States.id(node);
    let quota_id = SystemAlarm::HistoryRoom.id(node);
    let publish_id = SystemAlarm::NotPublished.id(node);
    let slow_disk_id = SystemAlarm::SlowDisk.id(node);
    let connections_id = SystemAlarm::Connections.id(node);

    let [clock_active, disk_active, quota_active] =
        [&clock_id, &disk_id, &quota_id].map(|alarm| is_reported_active(&context.cluster, alarm));
    let mut clock = ClockMonitor::new(clock_active);
    let mut disk_monitors = [DiskMonitor::new(disk_active), DiskMonitor::new(disk_active)];
    let mut quota = HistoryMonitor::new(quota_active);
    // The actual offset is not needed, because an active alarm is not reported again.
    let mut offset_ms = clock_active.then_some(0.0);

    let sync_limit = context
        .config
        .timing
        .lease_window()
        .saturating_sub(context.config.timing.longest_election())
        .max(SYNC_LIMIT_MIN);
    let mut syncs = SyncMonitor::new(
        sync_limit,
        is_reported_active(&context.cluster, &slow_disk_id),
    );
    let slow_text = format!(
        "for a minute, more than 1 % of its disk writes have taken over {sync_limit:?}, which is too long for the lease"
    );

    let mut jumps = JumpWatch::default();
    let mut shortages = ShortageWatch::default();
    let mut data_disk = DiskUsage::new(&context.config.data_dir);
    let mut history_disk = DiskUsage::new(&context.config.history.dir);

    let check_loop = async {
        loop {
            sleep(CHECK_INTERVAL).await;
            let disks = [data_disk.read().await, history_disk.read().await];
            let fullest = fullest_disk(disks);
            *context.status.disk.lock() = fullest.map(|(space, _)| space);
            let is_slow = syncs.handle(&take_sync_times(&context));
            shortages.check(&context.connections);

            let Some(session) = *context.lease_handle.session().borrow() else {
                continue;
            };
            offset_ms = offset_from_peers(&context, offset_ms);
            // A starved node applies entries late, which looks like a clock that is ahead.
            let can_blame_clock = offset_ms.is_some() || !context.status.health.is_starved();
            let own_clock = check_clock(&context.cluster, &mut clock, offset_ms)
                .await
                .filter(|(is_off, _)| can_blame_clock || !is_off);

            let reports = [
                clock_jump::site_alarm(&context.cluster),
                jumps
                    .own_clock(&context.cluster, own_clock)
                    .map(|(is_active, text)| (clock_id.clone(), is_active, text)),
                check_divergence(&context.cluster)
                    .map(|(is_active, text)| (divergence_id.clone(), is_active, text)),
                check_history_quota(&context, &mut quota)
                    .map(|(is_active, text)| (quota_id.clone(), is_active, text)),
                has_alarm(&context.cluster, SystemAlarm::SlowDisk)
                    .then(|| (slow_disk_id.clone(), is_slow, slow_text.clone())),
                check_other_site(&context),
                check_snapshot(&context),
                // The shared alarm clears unless a publisher reports under it.
                Some((publish_id.clone(), false, String::new())),
            ];
            let of_host = context
                .cluster
                .read(|machine| host_services::check(machine, context.me, &context.config.name));
            let reports = reports
                .into_iter()
                .flatten()
                .chain(check_publishers(&context));

            let mut findings = check_disks(&disk_id, disks, &mut disk_monitors);
            findings.extend(check_links(&context));
            findings.extend(check_recording(&context));
            findings.extend(check_history_damage(&context));
            findings.extend(check_history_copies(&context));
            findings.extend(check_backup(&context));
            findings.extend(check_certificate(&context));
            findings.extend(of_host);
            if has_alarm(&context.cluster, SystemAlarm::Connections) {
                findings.push(shortages.report(connections_id.clone()));
            }
            for (alarm, is_active, text) in reports {
                findings.push(SystemReport::new(alarm, is_active, text));
            }

            let level = context
                .cluster
                .read(labkeeper_machine::Machine::feature_level);
            let audit = context.audit_findings.borrow().clone();
            audit.add_to(&mut findings, level, node);

            report_changes(&context, session, findings).await;
            report_listen_scope(&context).await;
        }
    };

    ctx.token().run_until_cancelled(check_loop).await;
    Ok(())
}

/// Checks whether the nodes' states have diverged with no majority for any of them. Returns `None`
/// at feature level 1, which does not compare states.
fn check_divergence(cluster: &Cluster) -> Option<(bool, String)> {
    let split = cluster.agreement() == StateAgreement::Split;
    let text = "the nodes' states have diverged, and no state has a majority: stop the site, and restore it".to_owned();
    has_alarm(cluster, SystemAlarm::States).then_some((split, text))
}

/// Checks whether the disk quota is about to force samples out before their retention ends. Returns
/// `None` at feature level 1, which has no such alarm, and before the files are open.
#[expect(clippy::cast_precision_loss, reason = "a percentage needs two digits")]
fn check_history_quota(
    context: &NodeAlarmsContext,
    monitor: &mut HistoryMonitor,
) -> Option<(bool, String)> {
    let now_ms = clock::now().as_millis();
    let StorageUsage {
        samples_bytes,
        hours_bytes,
        bytes_max,
        from_day,
        ..
    } = context.recorder.storage_usage(day_of(now_ms));

    let is_reported = bytes_max > 0 && has_alarm(&context.cluster, SystemAlarm::HistoryRoom);
    let used = (samples_bytes + hours_bytes) as f64 / bytes_max.max(1) as f64;
    let has_all_days = from_day
        .is_some_and(|from| from <= oldest_retained_day(now_ms, context.config.history.keep));

    let text = format!(
        "{:.0} % of its history quota is in use: samples will soon be deleted early; raise `disk` or lower `keep`",
        used * 100.0
    );
    is_reported.then(|| (monitor.handle(used, has_all_days), text))
}

fn check_publishers(context: &NodeAlarmsContext) -> Vec<(AlarmId, bool, String)> {
    let mqtt_errors = context.mqtt_errors.borrow().clone();
    let epics_error = context.epics_error.borrow().clone();
    context.cluster.read(|machine| {
        let mut reports = Vec::new();
        for (publisher, alarm) in machine.publisher_alarms(context.config.name.as_str()) {
            let is_epics = machine
                .site()
                .publish
                .get(publisher)
                .is_some_and(|spec| spec.epics.is_some());
            let error = if is_epics {
                epics_error.as_ref()
            } else {
                mqtt_errors.get(publisher)
            };
            reports.push((alarm, error.is_some(), error.cloned().unwrap_or_default()));
        }
        reports
    })
}

/// Checks whether history recording has stopped. Returns `None` at feature level 1.
fn check_recording(context: &NodeAlarmsContext) -> Option<SystemReport> {
    let recorder = &context.recorder;
    let hang = hung_disk(&HISTORY_DISK, &context.config.history.dir);
    let dir = context.config.history.dir.display();

    let open_failure = recorder
        .open_error()
        .map(|error| format!("history is not being recorded: cannot open {dir}: {error}"));
    let write_failure = recorder.is_write_failing().then(|| {
        format!(
            "history is not being recorded: less than 2 GiB are free on the disk under {dir}, or it cannot be written to"
        )
    });
    let files_failure = recorder.files_error().map(|error| {
        format!("history files under {dir} cannot be opened, written or deleted: {error}")
    });
    let runs_failure = recorder
        .runs_error()
        .map(|error| format!("the rows of runs cannot be stored in {dir}/runs: {error}"));

    let failures = [
        ("hung", hang),
        ("failing", open_failure.or(write_failure)),
        ("files", files_failure),
        ("runs", runs_failure),
    ];
    let alarm = SystemAlarm::NotRecorded.id(&context.config.name);
    has_alarm(&context.cluster, SystemAlarm::NotRecorded)
        .then(|| alarm_changes::most_serious(alarm, failures))
}

/// Checks whether this node has recently found a damaged history file. That is a cause of the disk
/// alarm, also if another node has a copy.
fn check_history_damage(context: &NodeAlarmsContext) -> Option<SystemReport> {
    let file = context.recorder.recent_quarantine()?;
    let text = format!("a history file is damaged, and was set aside: {file}");

    let alarm = SystemAlarm::Disk.id(&context.config.name);
    Some(SystemReport::new(alarm, true, text).with_causes(["history-damaged".to_owned()]))
}

fn check_backup(context: &NodeAlarmsContext) -> Option<SystemReport> {
    let faults = match hung_disk(&BACKUP_DISK, &context.config.backup.dir) {
        Some(text) => BackupFaults::hung(text),
        None => context.backup_alarm.borrow().clone()?,
    };

    let alarm = SystemAlarm::Backup.id(&context.config.name);
    let report = SystemReport::new(alarm, !faults.causes.is_empty(), faults.text);
    let causes = faults.causes.into_iter().map(str::to_owned);
    has_alarm(&context.cluster, SystemAlarm::Backup).then(|| report.with_causes(causes))
}

/// Checks whether this node has contacted a restored copy of its site, or the site that was
/// replaced by this node's site. Returns `None` below feature level 3.
fn check_other_site(context: &NodeAlarmsContext) -> Option<(AlarmId, bool, String)> {
    let alarm = SystemAlarm::OtherSite.id(&context.config.name);
    let report = context.cluster.other_site();
    has_alarm(&context.cluster, SystemAlarm::OtherSite)
        .then(|| (alarm, report.is_some(), report.unwrap_or_default()))
}

/// Checks whether this node has recently found its snapshot file damaged. Below feature level 4,
/// the disk alarm reports that.
fn check_snapshot(context: &NodeAlarmsContext) -> Option<(AlarmId, bool, String)> {
    let text = context
        .cluster
        .snapshot_damage()
        .map(|cause| format!("check its disk: its snapshot had to be rewritten ({cause})"));
    let has_feature_level = has_alarm(&context.cluster, SystemAlarm::SnapshotDamaged);
    let kind = if has_feature_level {
        SystemAlarm::SnapshotDamaged
    } else {
        SystemAlarm::Disk
    };

    let alarm = kind.id(&context.config.name);
    (has_feature_level || text.is_some()).then(|| (alarm, text.is_some(), text.unwrap_or_default()))
}

/// Checks whether the certificate in `listen.http_cert` expires soon. Returns `None` below feature
/// level 3.
fn check_certificate(context: &NodeAlarmsContext) -> Option<SystemReport> {
    if !has_alarm(&context.cluster, SystemAlarm::Certificate) {
        return None;
    }

    let alarm = SystemAlarm::Certificate.id(&context.config.name);
    let keyring = context.cluster.keyring();
    let Some(certificate) = keyring.external_certificate() else {
        return Some(SystemReport::of_text(alarm, None));
    };

    let now = clock::host_time();
    let cause = if certificate.has_expired(now) {
        "expired"
    } else {
        "expiring"
    };
    let report = SystemReport::of_text(alarm, certificate.expiry_warning(now));
    Some(report.with_causes([cause.to_owned()]))
}

/// Checks whether this node gets the samples of another node only through a third one. Returns
/// nothing below feature level 4.
fn check_links(context: &NodeAlarmsContext) -> Vec<SystemReport> {
    let me = &context.config.name;
    let alarm = SystemAlarm::Link.id(me);
    context.cluster.read(|machine| {
        let describe = |id: &NodeId| {
            let forwarding = context
                .status
                .peers
                .forwarding(*id)
                .filter(|forwarding| forwarding.since.elapsed() >= LINK_FAILED_AFTER)?;
            Some(format!(
                "{me} cannot reach {}, and gets its samples through {}",
                machine.node_name(*id),
                machine.node_name(forwarding.via)
            ))
        };

        if !machine.feature_level().has_alarm(SystemAlarm::Link) {
            return vec![];
        }

        let check = |id: &NodeId| {
            SystemReport::of_text(alarm.clone(), describe(id)).with_causes([machine.node_name(*id)])
        };
        machine.nodes().keys().map(check).collect()
    })
}

/// Checks for lagging and missing copies of the history. Returns nothing below feature level 4.
fn check_history_copies(context: &NodeAlarmsContext) -> Vec<SystemReport> {
    let placement = context.recorder.placement();
    let findings = [
        (SystemAlarm::HistoryLag, &placement.lag_alarm),
        (SystemAlarm::HistoryCopies, &placement.copies_alarm),
    ];

    let mut reports = vec![];
    for (kind, finding) in findings {
        if has_alarm(&context.cluster, kind) {
            let report = SystemReport::of_text(kind.id(&context.config.name), finding.text.clone());
            reports.push(report.with_causes(finding.causes.clone()));
        }
    }
    reports
}

/// Returns whether the site's feature level has a kind of alarm.
fn has_alarm(cluster: &Cluster, kind: SystemAlarm) -> bool {
    cluster.read(|machine| machine.feature_level().has_alarm(kind))
}

fn is_reported_active(cluster: &Cluster, alarm: &AlarmId) -> bool {
    cluster.read(|machine| {
        machine
            .alarm(alarm)
            .is_some_and(|alarm| alarm.reported().active.is_some())
    })
}

/// Returns how far this clock is ahead of most others, in ms, if the offset is too large. Nodes of
/// version 0.1 do not report their clocks and are ignored.
fn offset_from_peers(context: &NodeAlarmsContext, previous: Option<f64>) -> Option<f64> {
    let peers = &context.status.peers;
    let mut others: Vec<NodeId> = context
        .cluster
        .read(|machine| machine.nodes().keys().copied().collect());
    others.retain(|id| {
        *id != context.me
            && peers
                .state(*id)
                .is_none_or(|state| state.clock_unix_ns.is_some())
    });

    clock_skew_ms(
        &others
            .into_iter()
            .map(|id| peers.clock_offset(id))
            .collect::<Vec<_>>(),
        previous,
    )
}

/// Compares the clock with the timestamp of the next applied entry. `peer_offset_ms` is the result
/// of the more precise comparison with the other nodes.
async fn check_clock(
    cluster: &Cluster,
    monitor: &mut ClockMonitor,
    peer_offset_ms: Option<f64>,
) -> Option<(bool, String)> {
    let mut applied = cluster.applied();
    applied.mark_unchanged();
    timeout(ENTRY_TIMEOUT, applied.changed()).await.ok()?.ok()?;

    let now = Now {
        time: clock::host_time(),
        moment: clock::boot(),
    };
    let site_time = cluster.read(labkeeper_machine::Machine::time);
    let (is_off, ahead_s) = monitor.handle(now, site_time)?;

    let direction = |ahead: f64| if ahead < 0.0 { "behind" } else { "ahead of" };
    Some(match peer_offset_ms {
        Some(ms) if !is_off => (
            true,
            format!(
                "its clock is {:.2} s {} the other nodes'",
                ms.abs() / 1e3,
                direction(ms)
            ),
        ),
        _ => (
            is_off,
            format!(
                "its clock is {:.1} s {} the site's time",
                ahead_s.abs(),
                direction(ahead_s)
            ),
        ),
    })
}

/// Returns the durations of the syncs since the last check, less the time that the process may have
/// waited for a processor.
fn take_sync_times(context: &NodeAlarmsContext) -> Vec<Duration> {
    let since_last_check = CHECK_INTERVAL + ENTRY_TIMEOUT;
    let waited = context.status.health.timer_delay_within(since_last_check);
    let syncs = context.cluster.metrics().take_syncs();

    syncs
        .iter()
        .map(|took| took.saturating_sub(waited))
        .collect()
}

/// Checks whether the data disk and the history disk are too full.
fn check_disks(
    alarm: &AlarmId,
    mut disks: [Option<(v1::DiskSpace, &Path)>; 2],
    monitors: &mut [DiskMonitor; 2],
) -> Vec<SystemReport> {
    // By default, the history is a folder on the data disk.
    if let [Some((data, data_dir)), Some((history, history_dir))] = disks
        && history_dir.starts_with(data_dir)
        && history.total_bytes == data.total_bytes
    {
        disks[1] = None;
    }

    let mut findings = vec![];
    for (disk, monitor) in disks.into_iter().zip(monitors) {
        let Some((space, dir)) = disk else {
            continue;
        };
        let used = used_fraction(space);
        let dir = dir.display().to_string();

        let text = format!("{:.0} % of the disk under {dir} is in use", used * 100.0);
        findings
            .push(SystemReport::new(alarm.clone(), monitor.handle(used), text).with_causes([dir]));
    }
    findings
}

fn fullest_disk(disks: [Option<(v1::DiskSpace, &Path)>; 2]) -> Option<(v1::DiskSpace, &Path)> {
    disks.into_iter().flatten().reduce(|a, b| {
        if used_fraction(b.0) > used_fraction(a.0) {
            b
        } else {
            a
        }
    })
}

#[expect(clippy::cast_precision_loss, reason = "disk usage needs three digits")]
fn used_fraction(space: v1::DiskSpace) -> f64 {
    1.0 - space.free_bytes as f64 / space.total_bytes.max(1) as f64
}

/// Reports the alarms whose state differs from the replicated state.
async fn report_changes(
    context: &NodeAlarmsContext,
    session: SessionId,
    findings: Vec<SystemReport>,
) {
    let mut changes = context
        .cluster
        .read(|machine| alarm_changes::due_reports(machine, findings));
    // The next check reports the rest.
    changes.truncate(SYSTEM_REPORTS_MAX);
    if changes.is_empty() {
        return;
    }

    for SystemReport {
        alarm,
        active,
        text,
        ..
    } in &changes
    {
        tracing::warn!(%alarm, found = *active, text = text.as_str(), "node alarm changed");
    }

    report(
        context,
        LogCommand::Alarm(AlarmCommand::ReportSystem {
            node: context.me,
            session,
            reports: changes,
        }),
    )
    .await;
}

/// Reports whether the node listens beyond loopback, if the replicated state differs. On a site
/// without authentication, that raises an alarm. Does nothing at feature level 1.
async fn report_listen_scope(context: &NodeAlarmsContext) {
    let node = context.me;
    let config = &context.config;
    let beyond_loopback = [config.listen_grpc, config.listen_http]
        .iter()
        .any(|address| !address.ip().to_canonical().is_loopback());

    if context.cluster.read(|machine| {
        machine.feature_level() >= FeatureLevel::Two
            && machine.access().exposed_nodes.contains(&node) != beyond_loopback
    }) {
        report(
            context,
            LogCommand::Access(AccessCommand::ReportListener {
                node,
                beyond_loopback,
            }),
        )
        .await;
    }
}

async fn report(context: &NodeAlarmsContext, report: LogCommand) {
    if let Err(error) = context
        .cluster
        .propose(report, Instant::now() + REPORT_TIMEOUT)
        .await
    {
        tracing::debug!(%error, "cannot report this node's alarms; will retry");
    }
}

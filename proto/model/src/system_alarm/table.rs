//! The declaration of every kind of system alarm.
//!
//! `make fix` writes the reference page from this file. The first paragraph of a kind's comment is
//! its condition, and further ones follow its remedy. Their links start in `docs/reference`.
//!
//! Comments, titles and remedies are never stored, so they may be reworded. The other properties
//! decide results of the state machine: after a release, a change needs a feature level, and
//! `released.txt` pins them.

use super::{Declaration, Options, RaisedBy, Subject};
use crate::site::Priority;
use std::time::Duration;

/// How long a segment may lack an owner or a standby before that raises an alarm. When a site
/// starts, its nodes come up within seconds of each other.
const START_DELAY: Duration = Duration::from_secs(5);

macro_rules! system_alarms {
    ($(
        $(#[doc = $line:literal])+
        $kind:ident {
            name: $name:literal,
            subject: $subject:ident $(($word:literal))?,
            raised_by: $raised_by:ident,
            priority: $priority:ident,
            level: $level:literal,
            title: $title:literal,
            remedy: $remedy:literal,
            $($option:ident: $value:expr,)*
        }
    )*) => {
        /// A kind of system alarm.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum SystemAlarm {
            $($(#[doc = $line])+ $kind,)*
        }

        impl SystemAlarm {
            /// Every kind, in the order of declaration.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns all properties of the kind.
            pub fn declaration(self) -> Declaration {
                match self {
                    $(Self::$kind => Declaration {
                        name: $name,
                        subject: Subject::$subject $(($word))?,
                        raised_by: RaisedBy::$raised_by,
                        priority: Priority::$priority,
                        level: $level,
                        title: $title,
                        remedy: $remedy,
                        comment: concat!($($line, "\n"),+),
                        options: Options {
                            $($option: $value,)*
                            ..Options::default()
                        },
                    },)*
                }
            }
        }
    };
}

system_alarms! {
    // An owner sends its reports in this order, so the most urgent kinds come first.

    /// An output that an interlock or a takeover sets to its safe value is [not confirmed
    /// safe](behaviour/interlocks.md#outputs-that-are-not-safe).
    ///
    /// The text names each tag and the cause. The owner keeps
    /// [trying](../concepts/interlocks.md#safe-values), unless the tag is held after a
    /// [restore](../guides/backup.md#restore-a-backup).
    NotSafe {
        name: "not-safe",
        subject: Device,
        raised_by: Owner,
        priority: High,
        level: 4,
        title: "An output is not confirmed safe",
        remedy: "The output may still be on. Check it at the device, and switch it off there if \
            necessary.",
    }

    /// A [requirement](behaviour/reading.md#requirements) of the device is not met, such as a unit.
    /// The text names it, with its remedy.
    ///
    /// The affected tags are bad, and their writes are refused. If you do not need them, list them
    /// and the required tag in the device's `without`.
    Requirement {
        name: "requirement",
        subject: Device,
        raised_by: Owner,
        priority: Medium,
        level: 6,
        title: "The instrument has a wrong setting or state",
        remedy: "Follow the remedy in the text.",
    }

    /// For five seconds, the segment's owner has been a node that [may not
    /// open](../guides/lab-areas.md) the device's address. The device is neither read nor written.
    ///
    /// **Nothing makes the device safe, not even an interlock.** Start or undrain the node that the
    /// text names. If the instrument has moved, correct the device's `attached_to`.
    ///
    /// If the text says that the address also belongs to another device, the owner reaches two
    /// areas that use it. Remove one of the segments from the node's `reach`, and restart the node.
    NotAttached {
        name: "not-attached",
        subject: Device,
        raised_by: Machine,
        priority: High,
        level: 6,
        title: "The device is attached to another host",
        remedy: "Check the instrument by hand, and bring its node back.",
        on_delay: START_DELAY,
    }

    /// The owner's lease is too short for the device's `effect`, so writes are refused.
    ///
    /// `effect` must not exceed `lease` minus two `renew` intervals. Otherwise writes to all
    /// devices at that address are refused some or all of the time, **including safe values**. See
    /// [Gate](../concepts/fencing.md#gate).
    NotWritable {
        name: "not-writable",
        subject: Device,
        raised_by: Owner,
        priority: High,
        level: 4,
        title: "Writes to the device are refused",
        remedy: "Put a gate before the device, or set a longer `lease` in node.toml.",
    }

    /// Alarms of the device [cannot be evaluated](behaviour/alarms.md#bad-quality). The text
    /// names them, with the cause. It takes the highest of their priorities.
    ///
    /// If a tag has no value at times by design, give its alarm `suppress_when = "not good(TAG)"`.
    /// If a gauge is normally under range, give that [bound a
    /// `value`](site-toml/tags.md#over-range-and-under-range) instead, because `suppress_when`
    /// would also suppress the alarm when the gauge is over range.
    ///
    /// If the text names an overload or a crash, all alarms of the segment are affected. Check the
    /// owner's load, its log and `labkeeper tree`.
    ///
    /// If the text names missed changes, the link between two owners was down or too slow. An
    /// interlock or an alarm may have missed a short event, so check the history of these tags. The
    /// alarm clears after a minute.
    NotEvaluated {
        name: "not-evaluated",
        subject: Device,
        raised_by: Owner,
        priority: Low,
        level: 4,
        title: "Alarms cannot be evaluated",
        remedy: "Watch the equipment yourself until the readings return. `labkeeper why TAG` \
            shows the cause.",
    }

    /// The device [has lost a verified setpoint](behaviour/commands.md#lost-setpoints). The text
    /// names the tags. The priority is medium for a tag with a safe value, a ramp or a measured
    /// `position`.
    ///
    /// `labkeeper why TAG` shows both values, and the cause if it is known. If such changes at the
    /// device are normal, add `setpoint_alarm = false` to the tag or the device.
    SetpointLost {
        name: "setpoint-lost",
        subject: Device,
        raised_by: Owner,
        priority: Low,
        level: 4,
        title: "The device has lost a setpoint",
        remedy: "Check the device. Then set the old value again, or set the value that it has \
            now.",
    }

    /// The server refuses a monitor, or [pushed
    /// changes](behaviour/reading.md#changes-between-polls) were lost in the last minute.
    ///
    /// Interlocks and alarms miss those changes. In place of a refused monitor, remove `monitor`
    /// and poll faster.
    NotSubscribed {
        name: "not-subscribed",
        subject: Device,
        raised_by: Owner,
        priority: Medium,
        level: 4,
        title: "Changes between polls are missed",
        remedy: "Raise the server's limits, or let the device send fewer changes.",
    }

    /// An [integral](../guides/computed-tags.md#integrals) lacks a period, or has lost its history.
    /// Acknowledging accepts the total.
    ///
    /// The total then has good quality again.
    TotalIncomplete {
        name: "total-incomplete",
        subject: Device,
        raised_by: Owner,
        priority: Medium,
        level: 4,
        title: "A total is incomplete",
        remedy: "Check the gap in the tag's history. Acknowledge the alarm to accept the total.",
    }

    /// The history has lost [fast changes](behaviour/history-recording.md#fast-changes) of the
    /// device in the last minute.
    ///
    /// You can also [record the signal as arrays](../guides/fast-signals.md). The alarm is also
    /// raised [after a crash of the owner](behaviour/history-recording.md#changes-at-a-takeover),
    /// if the values kept changing until then.
    SamplesLost {
        name: "samples-lost",
        subject: Device,
        raised_by: Owner,
        priority: Medium,
        level: 4,
        title: "The history has lost fast changes",
        remedy: "Check the gaps with `labkeeper history TAG`. If they recur, let the device send \
            fewer changes.",
    }

    // A node reports these about itself.

    /// The node's clock differs from most others by 100 ms more than the round trips can explain.
    /// Also raised when every log entry for ten seconds shows a difference of a second. On a quiet
    /// site with a long `renew`, that takes longer.
    ///
    /// Control is not affected. See [Time and clocks](../concepts/time.md).
    Clock {
        name: "clock",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 1,
        title: "The node's clock is wrong",
        remedy: "Give all nodes the same time service.",
    }

    /// At least 95 % of the node's disk is in use, or the node has set a [damaged history
    /// file](../guides/history-retention.md#verify-the-history) aside within the last hour.
    ///
    /// Free some space before [the disk is full](../guides/troubleshoot.md#the-disk-is-full).
    ///
    /// After a damaged file, check the disk with `dmesg` and `smartctl`, and run
    /// `labkeeper history verify`. If the disk failed only briefly and no other node has the file,
    /// stop the node, remove `.damaged` from the file's name, and start it again.
    Disk {
        name: "disk",
        subject: Node,
        raised_by: Node,
        priority: High,
        level: 1,
        title: "The node's disk needs attention",
        remedy: "Check the disk, and free some space if it is nearly full.",
    }

    /// The nodes have [different states](behaviour/failover.md#state-divergence) for the same
    /// log, and no state has a majority.
    ///
    /// Labkeeper does not choose between the states.
    ///
    /// 1. Save the output of `labkeeper support` on each node.
    /// 2. Compare the [backups](../guides/backup.md#create-a-backup) with `labkeeper backup show`.
    /// 3. [Rejoin](../guides/replace-node.md#rejoin-a-node) the nodes whose state is wrong, or
    ///    [restore](../guides/backup.md#restore-a-backup) a correct backup.
    States {
        name: "states",
        subject: Node,
        raised_by: Node,
        priority: High,
        level: 2,
        title: "The nodes have different states",
        remedy: "Take a backup from each node. Then rejoin the nodes whose state is wrong.",
    }

    /// The node records no history, because the disk is missing, [nearly
    /// full](../guides/troubleshoot.md#the-disk-is-full), fails or hangs. It is also raised if the
    /// node cannot store its history files or the rows of runs.
    ///
    /// Recording resumes by itself. Under systemd, the unit must [allow the
    /// directory](../guides/disks.md). The text has the error, such as a folder that belongs to
    /// another user. A more serious failure raises the alarm again.
    ///
    /// | Failure | Effect until it is repaired |
    /// |---|---|
    /// | For 10 s, a file in `samples` or `hours` cannot be opened, written or deleted | No file expires. Samples that cannot be written stay in the history journal and in memory |
    /// | `runs` cannot be opened, or a write to it has failed within the last minute | The node stores no rows of runs, and no copies of them |
    ///
    /// A node remembers where its history's disk was mounted, and starts no new history on the
    /// empty mount point. If you have removed that disk permanently, change `dir` under
    /// `[history]`, or delete `data_dir/history-mount`.
    NotRecorded {
        name: "not-recorded",
        subject: Node,
        raised_by: Node,
        priority: High,
        level: 2,
        title: "The node records no history",
        remedy: "Check that the history disk is mounted, is writable and has free space.",
    }

    /// The history is near its disk limit, and does not yet cover its [retention
    /// period](../concepts/history.md#retention).
    ///
    /// You can also record fewer samples. Otherwise the oldest days are deleted early.
    HistoryRoom {
        name: "history-room",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 2,
        title: "The history is near its disk limit",
        remedy: "Raise `disk` or lower `keep` under [history] in node.toml.",
    }

    /// The node cannot [publish its tags](../guides/mqtt.md#publish-tags) to an MQTT broker, or
    /// cannot [serve them over EPICS](../guides/epics-server.md#configure-a-site).
    ///
    /// Control is not affected. If the last part of the name would exceed 64 characters, the
    /// publishers share `system/not-published/NODE`.
    NotPublished {
        name: "not-published",
        subject: Publisher,
        raised_by: Node,
        priority: Medium,
        level: 2,
        title: "Tags are not published",
        remedy: "Check the MQTT broker and its credentials, or `listen.epics` in node.toml.",
    }

    /// The node's [backup](../guides/backup.md#configure-automatic-backups) is overdue, its backup
    /// disk hangs, or its [history cannot be
    /// copied](../guides/history-backup.md#configure-automatic-copies).
    ///
    /// The text names the directory. Under systemd, see [disks and shares](../guides/disks.md).
    Backup {
        name: "backup",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 2,
        title: "The backup is overdue or incomplete",
        remedy: "Check that the backup directory is writable and has free space.",
    }

    /// For a whole minute, more than 1 % of the node's disk syncs took longer than [the lease's
    /// margin](behaviour/failover.md#timing).
    ///
    /// If the node is the leader, it transfers leadership to a voter without this alarm that has
    /// been healthy for 10 s.
    SlowDisk {
        name: "slow-disk",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 2,
        title: "The node's disk is too slow",
        remedy: "Remove other load from the disk, use a faster disk, or set a longer `lease`.",
    }

    /// Within the last minute, the node met [a restored copy of this site, or the site that this
    /// one replaced](behaviour/backups.md#when-a-restored-site-meets-the-original).
    ///
    /// Switch off the machine at the address in the text, or
    /// [rejoin](../guides/replace-node.md#rejoin-a-node) it.
    OtherSite {
        name: "other-site",
        subject: Node,
        raised_by: Node,
        priority: High,
        level: 3,
        title: "Another copy of this site is running",
        remedy: "Stop one of the two sites. Then check the values of the devices.",
    }

    /// Within the last minute, a port reached its connection limit, or no file descriptor was free.
    ///
    /// The text names the port and a client's address. `ss -tn 'sport = :7680'` lists a port's
    /// connections. To raise the [limit](behaviour/security.md#connection-limits), set
    /// `LimitNOFILE` in the systemd unit, or `ulimit -Hn` in a shell, and restart the node.
    Connections {
        name: "connections",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 3,
        title: "The node has too many connections",
        remedy: "Fix the program that leaks connections, or raise the limit of open files.",
    }

    /// The node's [own TLS certificate](../guides/secure.md#use-your-own-tls-certificate) has
    /// expired, or expires soon.
    ///
    /// The node loads them without a restart.
    Certificate {
        name: "certificate",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 3,
        title: "The node's certificate needs renewal",
        remedy: "Replace the files of `http_cert` with a renewed certificate.",
    }

    /// The node's [copy](../concepts/history.md#copies) of the history is behind.
    ///
    /// Recent samples may exist only at their owner. The node can also [keep fewer
    /// segments](../guides/history-retention.md#keep-the-history-on-fewer-nodes).
    HistoryLag {
        name: "history-lag",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "A copy of the history is behind",
        remedy: "If the node does not catch up, check its link and its history disk.",
    }

    /// A segment's history has had too few [copies](../concepts/history.md#copies) for a minute.
    ///
    /// The text names the segment with the fewest copies.
    HistoryCopies {
        name: "history-copies",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "The history has too few copies",
        remedy: "Start the missing node, add a node, or lower `copies` in node.toml.",
    }

    /// For ten seconds, the node has received the samples of another node only through a third one.
    /// The text names both.
    ///
    /// Interlocks, alarms and commands keep working. Fresh reads and arrays across that link fail.
    Link {
        name: "link",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "A link between two nodes is down",
        remedy: "Check the cables, routes and firewalls between the two nodes.",
    }

    /// Within the last hour, the node could not read its snapshot file, and has rewritten it from
    /// memory.
    ///
    /// Use `dmesg` and `smartctl`. Control continues. A node checks the file every ten minutes,
    /// when another node needs it, and at an orderly stop. Damage that it finds at a stop is only
    /// logged.
    SnapshotDamaged {
        name: "snapshot-damaged",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "The node's snapshot was damaged",
        remedy: "Copy a backup to another machine, and check the node's disk.",
    }

    /// The look-up of a node's or device's host name is slow, or a known name fails. The text gives
    /// the name.
    ///
    /// Run `getent hosts NAME` on that host, and check each name server in `/etc/resolv.conf`.
    /// Meanwhile, the node uses the last known address.
    NameLookup {
        name: "name-lookup",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "A host name cannot be looked up",
        remedy: "Check the name servers of the node's host.",
    }

    /// The node's [log output is blocked](behaviour/failover.md#host-services-that-hang).
    ///
    /// Control continues, but log lines are dropped once 4 MiB are waiting.
    LogOutput {
        name: "log-output",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "The node's log output is blocked",
        remedy: "Check journald or the container's log driver, or resume the paused terminal.",
    }

    /// The node cannot write its [audit archive](../guides/audit-archive.md), or the archive has
    /// had a gap for 30 s.
    ///
    /// The entries wait in memory meanwhile. If the text names missing entries, [repair the
    /// gap](../guides/audit-archive.md#repair-a-gap).
    AuditArchive {
        name: "audit-archive",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "The audit archive is incomplete",
        remedy: "Check the space and the permissions of the data directory before you restart the \
            node.",
    }

    /// The audit archive is [near its disk
    /// budget](../guides/audit-archive.md#set-the-retention-and-the-budget).
    ///
    /// When the archive exceeds the budget, its oldest entries are deleted.
    AuditBudget {
        name: "audit-budget",
        subject: Node,
        raised_by: Node,
        priority: Medium,
        level: 4,
        title: "The audit archive is nearly full",
        remedy: "Raise `disk` or lower `keep` under [audit] in node.toml.",
    }

    // The leader reports these.

    /// Most clocks differ from the [site's time](../concepts/time.md) after a jump. No individual
    /// clock is reported meanwhile.
    ///
    /// If the clocks are right, [correct the site's
    /// time](../concepts/time.md#correct-the-sites-time).
    ClockJump {
        name: "clock-jump",
        subject: Fixed("site"),
        raised_by: Leader,
        priority: High,
        level: 3,
        title: "The clocks have jumped",
        remedy: "Run `labkeeper cluster time`. Then fix the time service, or correct the site's \
            time.",
    }

    /// The node was shut down, and has stayed off for five minutes.
    ///
    /// **A site of three nodes now stops at the next failure, and then cannot send a
    /// notification.** `labkeeper cluster status` shows how many voters can still fail. During a
    /// longer repair, acknowledge or shelve the alarm. See also [Replace a
    /// node](../guides/replace-node.md).
    NodeOff {
        name: "node-off",
        subject: Node,
        raised_by: Leader,
        priority: High,
        level: 5,
        title: "The node is still switched off",
        remedy: "Start the node, because the site may not survive another failure. If it will \
            not return, remove it with `labkeeper cluster leave`.",
    }

    /// The node runs but [cannot work](behaviour/failover.md#stalled-nodes), for example because
    /// of a firewall or a hung disk. The text names the cause.
    ///
    /// | The alarm says that the node | Usual cause | Action |
    /// |---|---|---|
    /// | [lacks processor time](behaviour/failover.md#lack-of-processor-time) | Other load, a CPU quota, swapping, or a virtual machine that pauses | Move the load, or use the [timing preset for shared hosts](../concepts/failover.md#timing-preset-for-shared-and-virtual-hosts) |
    /// | accepts no connection, or receives no log entries | An inbound firewall, or a wrong `[advertise]` address | Open its gRPC port to the other nodes |
    /// | cannot open a connection | An outbound firewall, or a wrong route | Allow its connections to the other nodes' gRPC ports |
    /// | cannot store the log | Its disk or file system hangs | Read `dmesg`. Repair the disk, or [replace the node](../guides/replace-node.md#replace-a-machine-or-its-disk) |
    /// | cannot apply committed log entries | The process hangs | Save the output of `labkeeper support`, and restart the node |
    /// | has a disk that is too slow for its lease | Three writes in a row each took a quarter of the lease | Find the other load on the disk, or use a faster disk or a longer `lease` |
    /// | has an unstable connection | Three interruptions of its link within 10 s | Check its cable and its switch port |
    /// | keeps losing its lease | Two outages within 10 s, from a flapping link or a crash loop | Check its cable, its switch port and its log |
    /// | has run out of file descriptors | A low limit, or a leak | Raise `LimitNOFILE`, and restart the node |
    /// | has stopped restarting the failed tasks of a segment | A bug | Read `labkeeper tree` and the log |
    ///
    /// With the last five causes, the alarm clears 10 s after the fault was last seen. You can send
    /// `labkeeper cluster drain NODE` to the stalled node itself, as long as that node can call the
    /// leader.
    NodeStalled {
        name: "node-stalled",
        subject: Node,
        raised_by: Leader,
        priority: High,
        level: 3,
        title: "The node runs but cannot work",
        remedy: "Run `labkeeper doctor` on a healthy node. Drain the stalled node while you \
            repair it.",
    }

    /// No node has controlled the segment for five seconds. The text names the cause.
    /// It is critical if a tag of the segment has a critical alarm.
    ///
    /// If the owner cannot read any of the segment's devices, check the device network.
    ///
    /// After three outages in a minute, the alarm is marked as chattering. It then stays active for
    /// two minutes after control has returned, or until it is acknowledged.
    NotControlled {
        name: "not-controlled",
        subject: Segment,
        raised_by: Leader,
        priority: High,
        level: 3,
        title: "No node controls the segment",
        remedy: "Watch the equipment yourself, because its interlocks and alarms are not \
            evaluated. Repair a node that reaches it.",
    }

    /// A [history sink](../guides/history-sinks.md#monitor-a-sink) fails or lags. The text names
    /// the cause.
    ///
    /// `labkeeper history status` shows the progress. Control and recording are not affected. The
    /// sink retries at least once a minute, and the alarm clears when it has caught up. A new sink
    /// that receives a long history can raise the alarm without a fault.
    Sink {
        name: "sink",
        subject: Sink,
        raised_by: Leader,
        priority: Medium,
        level: 3,
        title: "A history sink fails or lags",
        remedy: "Repair the server, the network or the credentials before the missing samples \
            expire.",
    }

    /// The leader's calls of the [outside
    /// watchdog](behaviour/notifications.md#outside-watchdog) fail. The text names the cause.
    ///
    /// Also check the leader's proxy. The alarm clears at the next successful call.
    WatchdogFailed {
        name: "watchdog-failed",
        subject: Fixed("site"),
        raised_by: Leader,
        priority: Medium,
        level: 6,
        title: "The outside watchdog cannot be called",
        remedy: "Check the URL under [watchdog], and the leader's connection to that service.",
    }

    /// A route has [hours in the site's time zone](behaviour/notifications.md#time-zones), and the
    /// leader's time zone database lacks that zone.
    ///
    /// Until a leader has found the zone, the route is always active.
    TimeZone {
        name: "time-zone",
        subject: Fixed("site"),
        raised_by: Leader,
        priority: Medium,
        level: 6,
        title: "The site's time zone is unknown",
        remedy: "Check the site's `timezone`. Install the package tzdata on every node, and \
            restart the nodes.",
    }

    /// The node was unreachable or far behind for too long. Its vote [goes to another
    /// node](behaviour/failover.md#replacement-of-a-dead-voter), which the text names.
    ///
    /// If the new voter is unsuitable, [choose the
    /// voters](../guides/replace-node.md#choose-the-voters).
    VoterReplaced {
        name: "voter-replaced",
        subject: Node,
        raised_by: Leader,
        priority: Medium,
        level: 4,
        title: "The node has lost its vote",
        remedy: "Repair or remove the node. Check the result with `labkeeper cluster voters`.",
        clears_on_ack: true,
    }

    // The state machine raises these.

    /// The node's lease expired without a renewal. A planned stop does not raise this alarm.
    ///
    /// Other nodes that reach its segments have taken them over. If it will not return, [replace
    /// it](../guides/replace-node.md#replace-a-machine-or-its-disk).
    ///
    /// After a flapping link, the alarm stays active for two minutes although the node is back.
    /// `labkeeper cluster status` shows the current state.
    NodeLost {
        name: "node-lost",
        subject: Node,
        raised_by: Machine,
        priority: High,
        level: 1,
        title: "The node does not respond",
        remedy: "Check the machine's power, network and log.",
    }

    /// For five seconds, no node has been able to own the segment. "Keeper" means owner.
    /// It is critical if a tag of the segment has a critical alarm.
    ///
    /// That node must also have the segment's Python drivers.
    NoOwner {
        name: "no-keeper",
        subject: Segment,
        raised_by: Machine,
        priority: High,
        level: 1,
        title: "The segment has no owner",
        remedy: "Start or undrain a node that reaches the segment. `labkeeper cluster status \
            --why` shows the cause.",
        on_delay: START_DELAY,
    }

    /// Tags of the segment are [held](../guides/backup.md#confirm-held-tags) since the site was
    /// restored. Not even an interlock writes to them.
    RestoreHold {
        name: "restore-hold",
        subject: Segment,
        raised_by: Machine,
        priority: High,
        level: 6,
        title: "Outputs are held after a restore",
        remedy: "Check the devices, and confirm their tags with `labkeeper cluster confirm`.",
    }

    /// For five seconds, several nodes have reached the segment, but at most one has had its
    /// [Python drivers](../guides/python-drivers.md#install-a-driver-on-every-node), or no standby
    /// has had a [path to its devices](behaviour/failover.md#path-checks).
    ///
    /// If the text says that nodes reach too few devices, check their cables, routes, firewalls and
    /// `[field] source`. The alarm ends a few seconds after the repair. A node that has failed a
    /// [trial](behaviour/failover.md#trials) also needs `labkeeper restart`.
    ///
    /// Otherwise, run `labkeeper driver deploy`, or run `driver install` on the nodes that the text
    /// names. If only one machine can control the segment, remove the segment from the `reach` of
    /// the others.
    NoFailover {
        name: "no-failover",
        subject: Segment,
        raised_by: Machine,
        priority: Medium,
        level: 3,
        title: "No other node can take the segment over",
        remedy: "Check that the other nodes reach the devices and have their Python drivers.",
        on_delay: START_DELAY,
    }

    /// Nothing could be committed for more than five seconds. During the outage, each node without
    /// a quorum shows the alarm locally. It is recorded and sent afterwards, with its start and
    /// end.
    ///
    /// No device is controlled without a quorum. If the nodes are permanently lost, [recover from
    /// quorum loss](../guides/quorum-loss.md).
    ///
    /// The local alarm lists the segments. It also appears if a `system/not-controlled` alarm is
    /// due, and has not been committed within a second.
    NoQuorum {
        name: "no-quorum",
        subject: Fixed("site"),
        raised_by: Machine,
        priority: High,
        level: 1,
        title: "The site lost its quorum",
        remedy: "Start the missing nodes, or repair the network. Then check the devices.",
    }

    /// The device's driver failed too often, so its owner retries it only every three minutes.
    ///
    /// The alarm's guidance and `labkeeper why TAG` show the whole command
    /// `labkeeper tree release NODE/PATH`. The alarm ends once the driver has run for 15 s without
    /// a failure. A task that a user has quarantined with `labkeeper tree quarantine` is never
    /// retried. A tripped interlock writes its safe values even while the driver is quarantined.
    Quarantined {
        name: "quarantined",
        subject: Device,
        raised_by: Machine,
        priority: Medium,
        level: 1,
        title: "The device's driver is quarantined",
        remedy: "Read the failure in `labkeeper tree`, fix its cause, and release the driver.",
    }

    /// It is unknown whether a command was executed.
    ///
    /// Labkeeper does not repeat it. For an [action](../concepts/commands.md#actions), a `probe`
    /// counter resolves most such cases automatically.
    OutcomeUnknown {
        name: "outcome-unknown",
        subject: Command,
        raised_by: Machine,
        priority: Medium,
        level: 1,
        title: "A command's outcome is unknown",
        remedy: "Check at the device whether the command was executed.",
        clears_on_ack: true,
    }

    /// A node [wrote the device's safe values](../concepts/fencing.md#behaviour-on-lease-loss),
    /// because it could not renew its lease in time.
    ///
    /// The text lists the tags that are not confirmed safe.
    LeaseLoss {
        name: "lease-loss",
        subject: Device,
        raised_by: Machine,
        priority: High,
        level: 4,
        title: "Safe values were written after a lost lease",
        remedy: "Check the device and the node's network and disk. Then set the tags again.",
        clears_on_ack: true,
    }

    /// A setpoint, an action or a stop has failed, and [its caller has not seen
    /// that](behaviour/commands.md#unseen-failures).
    ///
    /// The text has the latest failure, and `labkeeper commands` lists the others. If the device is
    /// only slow, give the tag `done` or a longer `verify.timeout`.
    CommandFailed {
        name: "command-failed",
        subject: Device,
        raised_by: Machine,
        priority: Medium,
        level: 5,
        title: "A command has failed",
        remedy: "Check the state of the device, and send the command again if it is still needed.",
        clears_on_ack: true,
    }

    /// An interlock or a takeover policy has [switched outputs
    /// off](behaviour/commands.md#outputs-that-labkeeper-switches-off). The text names them, and the
    /// cause.
    ///
    /// First remove the cause, and reset the interlock if it is latched.
    SwitchedOff {
        name: "switched-off",
        subject: Device,
        raised_by: Machine,
        priority: Medium,
        level: 5,
        title: "Labkeeper has switched outputs off",
        remedy: "Check the experiment, and set the outputs again.",
        clears_on_ack: true,
    }

    /// A [ramp](behaviour/commands.md#ramps) outside a restore or a program has failed after its
    /// start.
    RampFailed {
        name: "ramp-failed",
        subject: Device,
        raised_by: Machine,
        priority: Medium,
        level: 4,
        title: "A ramp has failed",
        remedy: "The device may be at an intermediate value. Check it, and set the tag again.",
        clears_on_ack: true,
    }

    /// A [ramp](behaviour/commands.md#ramps) has stopped because a takeover holds its tag.
    ///
    /// Add `--adopt` to stay at the current reading.
    RampStalled {
        name: "ramp-stalled",
        subject: Device,
        raised_by: Machine,
        priority: High,
        level: 3,
        title: "A ramp has stopped after a takeover",
        remedy: "Check the device. Then continue with `labkeeper cluster confirm TAG`.",
    }

    /// A [message](../guides/actors.md#mailbox) to or from an actor has expired or failed.
    ///
    /// The text names the latest message and the cause, and `labkeeper audit` has the earlier ones.
    MessageLost {
        name: "message-lost",
        subject: Device,
        raised_by: Machine,
        priority: Medium,
        level: 4,
        title: "An actor's message was not executed",
        remedy: "Send the message again if it is still needed.",
        clears_on_ack: true,
    }

    /// The [restore of a preset](behaviour/presets.md#failures) has failed.
    ///
    /// It may have written only some of its rows. The Presets page shows the result of each.
    RestoreFailed {
        name: "restore-failed",
        subject: Preset,
        raised_by: Machine,
        priority: Medium,
        level: 3,
        title: "A preset was not fully restored",
        remedy: "Remove the cause and restore the preset again, or run `labkeeper preset undo`.",
        clears_on_ack: true,
    }

    /// A run could not start, [queued runs wait](behaviour/runs.md#when-the-queue-pauses) after a
    /// failure, or the program was removed with unfinished runs. Resuming the queue clears it.
    ///
    /// The text and `labkeeper runs queue` name the cause.
    RunQueue {
        name: "run-queue",
        subject: Program,
        raised_by: Machine,
        priority: Medium,
        level: 4,
        title: "Queued runs cannot start",
        remedy: "Check the devices, remove the cause, and run `labkeeper runs resume PROGRAM`.",
        clears_on_ack: true,
    }

    /// A ramp, a restore, a program or an actor's timer is [paused after an
    /// outage](../guides/power-return.md).
    Outage {
        name: "outage",
        subject: Fixed("site"),
        raised_by: Machine,
        priority: High,
        level: 4,
        title: "Work is paused after an outage",
        remedy: "Check the devices. Then resume or stop each item that `labkeeper outage` lists.",
    }

    /// A tag is [held instead of
    /// reasserted](../guides/power-return.md#confirm-tags-that-are-not-reasserted) after a long
    /// outage.
    OutageHolds {
        name: "outage",
        subject: Fixed("holds"),
        raised_by: Machine,
        priority: High,
        level: 4,
        title: "Setpoints are held after an outage",
        remedy: "Check the devices. Then confirm each held tag with `labkeeper cluster confirm \
            TAG`.",
    }

    /// A [notification](behaviour/notifications.md#the-alarm-of-a-failing-route) was refused
    /// permanently, has failed five times, or was abandoned.
    NotifyFailed {
        name: "notify-failed",
        subject: Route,
        raised_by: Machine,
        priority: High,
        level: 1,
        title: "Notifications are not delivered",
        remedy: "Check the route with `labkeeper notify ls`, repair it, and run `labkeeper notify \
            test`.",
    }

    /// The [logbook](../guides/logbook.md#free-space) is nearly full, and needs an export.
    ///
    /// A full logbook refuses new notes.
    LogbookFull {
        name: "logbook-full",
        subject: Fixed("site"),
        raised_by: Machine,
        priority: Medium,
        level: 3,
        title: "The logbook is nearly full",
        remedy: "Export and delete old notes with `labkeeper logbook prune`.",
    }

    /// The run records have reached 90 % of their [limit](limits.md#runs).
    ///
    /// At the limit, each new run [deletes](../guides/runs.md#delete-runs) the oldest one with its
    /// data.
    RunsFull {
        name: "runs-full",
        subject: Fixed("site"),
        raised_by: Machine,
        priority: Medium,
        level: 4,
        title: "The run records are near their limit",
        remedy: "Download the runs that you need, and delete old runs.",
    }

    /// Authentication is disabled, and a node listens on an address other than loopback.
    ///
    /// See [Enable authentication](../guides/secure.md#enable-authentication-on-a-running-site).
    Open {
        name: "open",
        subject: Fixed("site"),
        raised_by: Machine,
        priority: Low,
        level: 2,
        title: "The site requires no authentication",
        remedy: "Enable authentication, or let the nodes listen only on loopback.",
        is_confidential: true,
    }

    /// A token expires within 14 days, and was created for longer than that. The alarm lasts until
    /// the token is revoked or expires. From feature level 6 on, its priority is medium.
    ///
    /// `labkeeper token ls` shows the token. See [Add users and
    /// tokens](../guides/secure.md#add-users-and-tokens).
    TokenEnds {
        name: "token-ends",
        subject: Token,
        raised_by: Machine,
        priority: Low,
        level: 2,
        title: "A token expires soon",
        remedy: "Create a new token for its program, and revoke the old one.",
        is_confidential: true,
    }
}

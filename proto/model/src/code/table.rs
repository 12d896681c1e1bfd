//! The number, name, summary and remedy of every error code. [`ErrorCode`] and the error reference
//! are generated from this list.
//!
//! The state machine stores the summaries of `Expired`, `WriteFailed`, `VerifyFailed` and
//! `OutcomeUnknown`, so changing them would make replicas diverge. Golden files and the tests of
//! released versions contain the remedies of `WriteFailed` and `OutOfLimits`.

/// Defines [`ErrorCode`] and [`TABLE`] from entries of the form
/// `Variant = number, name, summary, remedy;`.
macro_rules! error_codes {
    ($($variant:ident = $number:literal, $name:literal, $summary:literal, $remedy:literal;)+) => {
        /// A stable error code, printed as `LAB3005`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u16)]
        pub enum ErrorCode {
            $($variant = $number,)+
        }

        /// Sorted by number.
        pub(super) const TABLE: &[(ErrorCode, &str, &str, &str)] = &[$((ErrorCode::$variant, $name, $summary, $remedy),)+];
    };
}

error_codes! {
    ConfigInvalid = 1001, "config_invalid",
        "A configuration file has an unknown key or an invalid value.",
        "Correct the line that the message names.";
    ConfigUnreadable = 1002, "config_unreadable",
        "A configuration file cannot be read.",
        "Check the path and its permissions.";
    PortUnavailable = 1003, "port_unavailable",
        "A listen address cannot be bound: it is in use, not local, or not permitted.",
        "Stop the other process or change [listen] in node.toml.";
    DataDirInUse = 1004, "data_dir_in_use",
        "Another process has this data directory open.",
        "Stop the other node, or give this one its own data_dir.";
    DataDirOfOtherSite = 1005, "data_dir_of_other_site",
        "The data directory belongs to another site or another node.",
        "Point data_dir at this node's own directory.";
    DataDirNewer = 1006, "data_dir_newer",
        "The data directory was written by a newer version.",
        "Run that version or a later one.";
    DataDirCorrupt = 1007, "data_dir_corrupt",
        "The data directory is corrupt and was moved aside under a new name.",
        "If the site has other nodes, restart this one and run `labkeeper cluster replace`. Otherwise run `labkeeper restore` with the newest backup, which is in `DATA/backup` by default.";
    DiskFull = 1008, "disk_full",
        "The disk that holds the data directory is full.",
        "Free disk space, and restart the node unless it is still waiting for space; no acknowledged data is lost.";
    SeedUnreachable = 1009, "seed_unreachable",
        "None of the addresses responds.",
        "Check the addresses and the network, and make sure that the nodes are running.";
    DataDirUnusable = 1010, "data_dir_unusable",
        "The data directory cannot be created, read or written.",
        "Check the path and its permissions.";
    ReplicaDiffers = 1011, "replica_differs",
        "This node's state has diverged from the majority's. It has stopped controlling devices and voting.",
        "Run `labkeeper rejoin` on this host. It moves the data aside, and the node joins as a new member.";
    DataDirOld = 1012, "data_dir_old",
        "The data directory was rolled back to an older copy and lacks entries that this node had acknowledged.",
        "Run `labkeeper rejoin` on this host and restart the node. It joins as a new member, and its old data is kept. If this node's site is the real one, stop the other site and run `labkeeper cluster recover` instead.";
    DataDirCopied = 1013, "data_dir_copied",
        "Another process is running with a copy of this node's data directory and has replaced this node.",
        "Give the copy an empty data_dir and its own name, then add it with `labkeeper cluster join`.";
    BackupInvalid = 1014, "backup_invalid",
        "The file is not a backup, is corrupt, or was written by a newer version.",
        "Use another copy or an earlier backup; check it with `labkeeper backup verify FILE`.";
    BackupFailed = 1015, "backup_failed",
        "A backup cannot be written or read.",
        "Check the path, its permissions and the free disk space.";
    DataDirNotEmpty = 1016, "data_dir_not_empty",
        "The data directory already belongs to a site; nothing was restored.",
        "Give the node an empty data_dir, or add --set-aside to move the existing data into a subdirectory.";
    SiteAlive = 1017, "site_alive",
        "A node of the site that is being replaced still responds.",
        "Shut that node down or wipe it first: two sites must not control the same devices. To only test a backup, use `labkeeper restore --rehearsal`.";
    SiteSucceeded = 1018, "site_succeeded",
        "The site was recovered or restored without this node. The node has stopped controlling devices and voting.",
        "Run `labkeeper rejoin` on this host and restart the node. It joins as a new member, and its old data is kept. To test a backup while its site is running, use `labkeeper restore --rehearsal` in an empty data directory.";
    RecoveryRefused = 1019, "recovery_refused",
        "Recovery is not needed, or could lose data that another surviving node has; nothing was changed.",
        "Run `labkeeper cluster recover --look` on each surviving node, and recover on the one with the newest data.";
    RestartRefused = 1020, "restart_refused",
        "Another node is not ready or is due to restart first; nothing was restarted.",
        "Try again when `labkeeper cluster status` shows all nodes and none of them is drained.";
    RestartFailed = 1021, "restart_failed",
        "The node was drained but did not become ready after the restart.",
        "Check the node's log. If it is still drained once it is running, run `labkeeper cluster undrain NODE` so that it can own segments again.";
    PassphraseWrong = 1022, "passphrase_wrong",
        "The passphrase for the keys in a backup is too short or wrong.",
        "Choose a passphrase of at least 12 characters. To restore, give the passphrase that the backup was made with, or omit --keys.";
    LogTruncated = 1030, "log_truncated",
        "The end of the log is missing, including acknowledged entries; nothing was changed.",
        "Check the disk. Then run `labkeeper cluster recover` to continue from the remaining entries, or restore a newer backup. Repeat the lost changes, especially token revocations.";
    Rehearsal = 1031, "rehearsal",
        "The data directory was created by `restore --rehearsal`, so its node never contacts a device or another host.",
        "To run a real node on this host, give it another, empty data_dir.";
    TooManyOpenFiles = 1032, "too_many_open_files",
        "The node could not open a file because no file descriptor was free.",
        "Restart the node. Raise its limit of open files (LimitNOFILE or ulimit -n), and check /proc/PID/fd for a leak.";
    HistoryDamaged = 1033, "history_damaged",
        "A node has found damaged history files, and has set them aside.",
        "Check that node's disk. It fetches the files from another node; if none has them, restore them from a backup.";

    SiteInvalid = 2001, "site_invalid",
        "The site configuration has an error; none of it was applied.",
        "Run `labkeeper site check FILE` and correct the errors that it reports.";
    SiteConflict = 2002, "site_conflict",
        "The site configuration has changed since the version that this change is based on.",
        "Run `labkeeper site plan FILE` again and review the differences.";
    SiteUnreadable = 2003, "site_unreadable",
        "A site file cannot be read or is not valid TOML.",
        "Check the path, and the line that the message names.";
    SheetInvalid = 2004, "sheet_invalid",
        "A CSV file of alarms or tags cannot be imported; the site file is unchanged.",
        "Correct the row and column that the message names, and import again.";
    BrowserEditingOff = 2010, "browser_editing_off",
        "The site does not accept changes of its configuration from the web UI.",
        "Change site.toml and run `labkeeper site apply FILE`, or set `browser_editing = true` under [site].";
    RunStopping = 2011, "run_stopping",
        "The change removes a program or an output that a run is using. The run must end first, so the configuration is unchanged.",
        "Apply the change again. It goes through once the run has finished its cleanup.";

    UnknownTag = 3001, "unknown_tag",
        "The site has no tag with that name.",
        "List the tags with `labkeeper tags`.";
    ReadOnlyTag = 3002, "read_only_tag",
        "The tag is read-only.",
        "Configure it with access = \"rw\" on a writable register, if the device allows it.";
    WrongType = 3003, "wrong_type",
        "The value's type does not match the tag's type.",
        "Give a value of the type that the message names.";
    NotFinite = 3004, "not_finite",
        "A setpoint cannot be NaN or infinite.",
        "Give a finite number.";
    OutOfLimits = 3005, "out_of_limits",
        "The value is outside the tag's limits.",
        "Give a value within the limits, or change them in the site file.";
    OutOfRange = 3006, "out_of_range",
        "The device's registers cannot hold the value.",
        "Give a value within the range that the message names.";
    RevisionConflict = 3007, "revision_conflict",
        "The setpoint has changed since the expected revision.",
        "Read the tag again, and resend the command if it is still needed.";
    Expired = 3008, "expired",
        "The command's deadline passed before it was executed, and it will not be executed.",
        "Send it again as a new command if it is still needed.";
    CommandIdReused = 3009, "command_id_reused",
        "The command id was already used for a different command.",
        "Use a new id for each command; reuse an id only to retry the same command.";
    Superseded = 3010, "superseded",
        "A newer setpoint for the same tag replaced this one.",
        "Nothing to do, unless this setpoint is still needed.";
    WriteFailed = 3011, "write_failed",
        "The value could not be written to the device.",
        "See the message for the device's own words; check the device.";
    VerifyFailed = 3012, "verify_failed",
        "The device accepted the value, but the reading did not follow in time.",
        "Compare the setpoint with the reading; check the device, the tolerance and the timeout.";
    BadCommandId = 3013, "bad_command_id",
        "The command id is not a UUID, or is all zeros.",
        "Send a UUID, preferably version 7.";
    UnknownCommand = 3014, "unknown_command",
        "No command with that id is known; outcomes are retained for one day.",
        "Check the id; use `labkeeper audit` for older commands.";
    BadDeadline = 3015, "bad_deadline",
        "The deadline is in the past or too far in the future.",
        "Give a deadline within the next 24 hours.";
    Cancelled = 3016, "cancelled",
        "The command was cancelled before it was executed.",
        "Send it again as a new command if it is still needed.";
    OutcomeUnknown = 3017, "outcome_unknown",
        "It is unknown whether the device executed the command.",
        "Inspect the device and decide whether to send a new command; this one will not be retried.";
    WaitTimedOut = 3018, "wait_timed_out",
        "The command is committed but did not reach the requested state in time.",
        "Retry with the same id to keep waiting; the command is still in progress.";
    AlreadyDecided = 3019, "already_decided",
        "The command has already been executed or has ended.",
        "Nothing to do.";
    Held = 3020, "held",
        "The tag is on hold after a takeover and accepts no setpoints until an operator confirms.",
        "Check the device and its reading, then run `labkeeper cluster confirm TAG`.";
    TagIsAction = 3021, "tag_is_action",
        "The tag is an action and has no setpoint: a write triggers an operation that must not be repeated.",
        "Call the action with `labkeeper call TAG`.";
    TagIsNoAction = 3022, "tag_is_no_action",
        "The tag is not configured as an action.",
        "Set it with `labkeeper set TAG VALUE`.";
    TooManyActions = 3023, "too_many_actions",
        "The device's queue of pending actions is full.",
        "Wait until some actions have finished, or cancel those that are not needed.";
    NotCancellable = 3024, "not_cancellable",
        "The command has already started or ended and cannot be cancelled.",
        "Check the command's outcome; stop a move or a ramp with `labkeeper stop TAG`, or send the opposite command if there is one.";
    BadRamp = 3025, "bad_ramp",
        "The ramp rate is not a positive number, or the tag is not numeric.",
        "Give a positive rate in the tag's units per second, or omit the rate.";
    NoRamp = 3026, "no_ramp",
        "The tag has no active ramp to hold, resume or stop.",
        "Check the tag's state with `labkeeper get TAG`.";
    SelectionNeeded = 3027, "selection_needed",
        "The tag requires select-before-operate, and the command has no selection.",
        "Add `--select`, or run `labkeeper select TAG VALUE` and pass the id that it prints to the command.";
    StaleSelection = 3028, "stale_selection",
        "The selection is invalid because it has expired or the leader has changed.",
        "Check the device, and select the tag again.";
    SelectionOfOther = 3029, "selection_of_other",
        "Another user has selected the tag.",
        "Wait until the time that the message names; the safe value can be set at any time.";
    SelectionMismatch = 3030, "selection_mismatch",
        "The command's value differs from the selected value.",
        "Select the tag again with the intended value.";
    SelectionNotTaken = 3031, "selection_not_taken",
        "The tag does not use select-before-operate.",
        "Send the command without a selection.";
    NotStopped = 3032, "not_stopped",
        "The device could not be stopped, or has not shown that it is at rest.",
        "Assume that it is still moving. Unless an interlock is making it safe, stop it at the device. If the tag has no stop action, add the keys `stop` and `done`.";
    Deadlock = 3033, "deadlock",
        "An actor has called an actor that is waiting for it, or has called itself.",
        "Send one of the calls with `wait=\"committed\"`. To use the actor's own action, call the method directly.";
    WrongUnit = 3039, "wrong_unit",
        "The value's unit does not match the tag's unit.",
        "Convert the value to the unit that the message names.";
    ControlTaken = 3040, "control_taken",
        "Another user holds the control lock for the device.",
        "Wait until the time that the message names, request control with `labkeeper control ask SCOPE`, or break the lock with `labkeeper control break SCOPE`.";
    ControlNeeded = 3041, "control_needed",
        "The device accepts writes only from the holder of its control lock.",
        "Take control first: `labkeeper control take device/NAME --reason WHY`.";
    ControlNotHeld = 3042, "control_not_held",
        "You do not hold that control lock: it has expired, or was released, broken or taken over.",
        "Check `labkeeper control ls`, and take control again if you still need it.";
    UnknownScope = 3043, "unknown_scope",
        "The site has no such device, segment or group.",
        "Specify the scope as device/NAME, segment/NAME or group/NAME.";
    BadControlTime = 3044, "bad_control_time",
        "The duration of a control lock must be between five seconds and ten minutes.",
        "Give a duration within that range, and renew the lock for as long as you need it.";
    UnknownRestore = 3065, "unknown_restore",
        "The site has no restore with that id. It retains the last 20 restores of presets.",
        "List the restores with `labkeeper preset list --restores`.";
    RestoreRunning = 3066, "restore_running",
        "A running restore of a preset has one of the same tags, or too many restores are running.",
        "Wait until it ends, or stop it with `labkeeper preset stop`.";
    StaleRunWriter = 3070, "stale_run_writer",
        "Another process has taken over the program's run journal.",
        "Nothing to do: the newer process continues the run.";
    ProgramBusy = 3071, "program_busy",
        "The program is executing another run. The new run was not started.",
        "Queue the run with `queue=True` or `--queue`, or wait until the other run has ended.";
    UnknownRun = 3072, "unknown_run",
        "The site has no run with that id. It may have been deleted.",
        "List the runs with `labkeeper runs`.";
    RunStateConflict = 3073, "run_state_conflict",
        "The run's state does not allow this change. For example, its parameters are fixed once it has started.",
        "Look at the run with `labkeeper runs show`.";
    RunNotDone = 3074, "run_not_done",
        "The awaited run has failed, or was stopped or cancelled.",
        "Look at the run with `labkeeper runs show`, and check its devices.";
    RunDataUnavailable = 3085, "run_data_unavailable",
        "The nodes that respond lack some of the run's data, or cannot store a second copy of it.",
        "Try again, and start or reconnect the other nodes. If the data is lost on all nodes, restore the backup of the history.";
    RunDataRefused = 3086, "run_data_refused",
        "The request does not fit the run or its columns.",
        "Give each column one unit, type and shape, and record only while the run is in progress.";
    RunDiskFull = 3087, "run_disk_full",
        "A disk has no space for the run's data.",
        "Free space on the disk of the history directory, for example by deleting old runs; no acknowledged row is lost.";
    DocumentConflict = 3090, "document_conflict",
        "The screen or preset was changed after it was loaded or pulled.",
        "Load the current revision, repeat your change on it, and save again.";
    UnknownDocument = 3091, "unknown_document",
        "The site has no such screen, preset, revision or image.",
        "List the names with `labkeeper screen list` or `labkeeper preset list`.";
    DocumentInvalid = 3092, "document_invalid",
        "The screen or preset, its name or one of its images is invalid.",
        "Correct it and save again.";
    DocumentLimit = 3093, "document_limit",
        "A limit on the number or size of screens, presets or images would be exceeded.",
        "Make it smaller, or delete unused screens, presets or images.";
    UnknownNote = 3130, "unknown_note",
        "The logbook has no such note.",
        "List the notes with `labkeeper logbook`; a pruned note is in its export file.";
    NoteConflict = 3131, "note_conflict",
        "Another user has edited the note since you read it.",
        "Read the current version, and make your change again.";
    LogbookFull = 3132, "logbook_full",
        "The logbook has reached its size limit.",
        "Export and delete old notes: `labkeeper logbook prune --before TIME --out FILE`.";

    NoLeader = 4001, "no_leader",
        "The cluster currently has no leader because too few nodes can reach each other to form a quorum.",
        "Wait for an election, or start nodes until a majority is running.";
    NotInitialised = 4002, "not_initialised",
        "The node is not a member of a cluster.",
        "Run `labkeeper cluster init --endpoint A` once per site, or `cluster join --endpoint B --to A`.";
    AlreadyInitialised = 4003, "already_initialised",
        "The node is already a member of a cluster.",
        "Nothing to do, or give the node an empty data_dir to start over.";
    DuplicateNodeName = 4004, "duplicate_node_name",
        "Another node of the site has this name.",
        "If this machine replaces that node, run `labkeeper cluster replace NAME` instead. Otherwise, change [node] name in node.toml.";
    UnknownNode = 4005, "unknown_node",
        "The site has no node with that name.",
        "See `labkeeper cluster status`.";
    StaleEpoch = 4006, "stale_epoch",
        "The report's ownership epoch is older than the segment's current epoch.",
        "Nothing to do: another node owns the segment.";
    NotOwner = 4007, "not_owner",
        "The node does not own the segment.",
        "Nothing to do: another node owns the segment.";
    CommitTimedOut = 4008, "commit_timed_out",
        "A majority did not acknowledge the entry in time; it may or may not be committed.",
        "Retry with the same command id: the command is executed at most once.";
    NodeUnreachable = 4009, "node_unreachable",
        "The node does not respond.",
        "Check that the node is running and reachable over the network.";
    LastVoter = 4010, "last_voter",
        "The cluster's only voter cannot leave.",
        "Add another node to the cluster first.";
    OtherSite = 4011, "other_site",
        "The node belongs to another site.",
        "Check the address; a node belongs to only one site.";
    MembershipChanging = 4012, "membership_changing",
        "Another membership change is in progress.",
        "Wait for it to finish, then try again.";
    Fenced = 4013, "fenced",
        "The node's lease session has ended, so the node cannot control devices under it.",
        "Nothing to do: the node releases its devices and opens a new session automatically.";
    NoOtherOwner = 4014, "no_other_owner",
        "No other node can take over a segment that this node owns.",
        "Start, join or undrain a node that can reach the segment; `labkeeper cluster status --why` shows why each node is not eligible.";
    LevelNeeded = 4015, "level_needed",
        "The request needs a higher feature level than the site has.",
        "Install this version on every node, then run `labkeeper cluster level raise`.";
    NodeTooOld = 4016, "node_too_old",
        "The node's version does not support the site's feature level or the requested one.",
        "Install a newer version on that node; `labkeeper cluster status` shows the version of each node.";
    NotAtItsAddress = 4017, "not_at_its_address",
        "A joining node does not respond at its advertised address.",
        "Correct [advertise] grpc in its node.toml, or fix the firewall; then restart the node and join it again.";
    NodeRemoved = 4018, "node_removed",
        "This node was removed from the site and can never rejoin under the same node id.",
        "Stop the node, run `labkeeper rejoin` on its host and start it again. It joins as a new member, and its old data is kept.";
    WouldLose = 4019, "would_lose",
        "The command was refused, because it would lose something that the site cannot get back.",
        "Save what the message names, or repeat the command with --accept-loss.";
    StillSaving = 4020, "still_saving",
        "The command must wait until the site has copied data that it would otherwise lose.",
        "Repeat the command. If there is no progress, check the other nodes' disks and retention, or use --accept-loss.";

    BadRequest = 5001, "bad_request",
        "The request is malformed.",
        "Correct the request as the message describes.";
    Overloaded = 5002, "overloaded",
        "Too many requests are pending.",
        "Try again shortly, with fewer concurrent requests.";
    Internal = 5003, "internal",
        "Labkeeper had an internal error.",
        "Report it, and include the node's log from that time.";
    BadSelector = 5004, "bad_selector",
        "The selector is not a valid glob over segment/device/tag.",
        "Write it like cryo/*/temperature.";
    TooLarge = 5005, "too_large",
        "The request exceeds a limit.",
        "Make the request smaller. If the limit is on existing items, such as queued runs, wait for some to end or remove them.";
    UnknownTask = 5006, "unknown_task",
        "The node's supervision tree has no such task.",
        "See `labkeeper tree NODE`.";

    DeviceTimeout = 6001, "device_timeout",
        "The device did not respond in time.",
        "Check the device and its network; raise its timeout if it is slow.";
    DeviceUnreachable = 6002, "device_unreachable",
        "There is no connection to the device.",
        "Check its power, address and network.";
    DeviceProtocol = 6003, "device_protocol",
        "The device's response does not follow the expected protocol.",
        "Check the address and the driver.";
    DeviceRefused = 6004, "device_refused",
        "The device rejected the request.",
        "Compare the tag's registers with the device's manual.";
    DeviceConfiguration = 6005, "device_configuration",
        "The site configuration does not match the device.",
        "Correct the device's tags in the site file.";

    UnknownAlarm = 7101, "unknown_alarm",
        "The site has no such alarm.",
        "List the alarms with `labkeeper alarms ls --all`; an alarm is named segment/device/tag/alarm.";
    StaleOccurrence = 7102, "stale_occurrence",
        "The acknowledged occurrence is not the alarm's current occurrence.",
        "Check the alarm again, and acknowledge its current occurrence.";
    ReasonNeeded = 7103, "reason_needed",
        "This alarm operation requires a reason or a comment.",
        "Give a reason, so that other operators can see why it was done.";
    NotShelvable = 7104, "not_shelvable",
        "The alarm's class does not allow it to be shelved.",
        "Take it out of service if it is under repair, or change its class in the site file.";
    ShelfTooLong = 7105, "shelf_too_long",
        "The shelving period would end in the past, or later than the alarm's class allows.",
        "Give a time within the limit that the message names; the alarm can be shelved again later.";
    AlarmOverridden = 7106, "alarm_overridden",
        "The alarm is already suppressed or out of service.",
        "Shelving is not needed; wait for the suppression to end, or return the alarm to service.";
    ResetWhileActive = 7107, "reset_while_active",
        "The alarm's condition is still active, so its latch cannot be reset.",
        "Remove the cause first.";
    ResetUnacknowledged = 7108, "reset_unacknowledged",
        "The alarm has not been acknowledged, so its latch cannot be reset.",
        "Acknowledge it first.";
    SecondPersonNeeded = 7109, "second_person_needed",
        "A second user must approve taking this alarm out of service.",
        "Have another user send the same request within 15 minutes.";
    InterlockTripped = 7201, "interlock_tripped",
        "An interlock blocks all writes to the tag except its safe value.",
        "Run `labkeeper why TAG` and restore the required condition; if the interlock is latched, reset it with `labkeeper interlocks reset NAME`.";
    UnknownInterlock = 7202, "unknown_interlock",
        "The site has no interlock with that name.",
        "See `labkeeper interlocks`.";
    ResetWhileTripped = 7203, "reset_while_tripped",
        "The interlock's requirement is not met, so it cannot be reset.",
        "Restore the condition that the message names, then reset the interlock.";
    BadDefeatTime = 7204, "bad_defeat_time",
        "An interlock defeat must end within the next 24 hours.",
        "Give a time in the future, at most 24 hours from now.";
    AuditBroken = 7301, "audit_broken",
        "The audit log failed verification: an entry was changed, removed or moved.",
        "Preserve this copy, and compare it with the other nodes and with earlier exports to find the changed entries.";
    BadAuditFile = 7302, "bad_audit_file",
        "The file is not an export of the audit log.",
        "Give an unmodified file that was written by `labkeeper audit export`.";
    UnknownRoute = 7303, "unknown_route",
        "The site has no notification route with that name.",
        "See `labkeeper notify ls`; routes are configured under `[notify]`.";
    NobodyTold = 7304, "nobody_told",
        "The destination server did not accept a notification.",
        "Fix the problem that the message describes; pending notifications are retried automatically, see `labkeeper notify ls`.";

    ProofNeeded = 8001, "proof_needed",
        "Authentication is required.",
        "Run `labkeeper login` (version 0.2 or later), or set LABKEEPER_TOKEN to a token; programs send the token over TLS as `authorization: Bearer`. On a node's host, root can use its admin.sock.";
    BadToken = 8002, "bad_token",
        "The token is not valid for this site.",
        "Check that the token was copied completely and belongs to this site; otherwise log in again or create a new token.";
    TokenEnded = 8003, "token_ended",
        "The token or login session has expired or was revoked.",
        "Log in again, or create a new token.";
    Forbidden = 8004, "forbidden",
        "The caller does not have the required permission.",
        "`labkeeper whoami` shows your permissions; an admin can grant more.";
    LoginFailed = 8005, "login_failed",
        "The user name or the password is wrong.",
        "Try again; an admin, or root on a node, can set a new password.";
    LoginDelayed = 8006, "login_delayed",
        "Too many logins for this user name have failed from this address.",
        "Wait for the time that the message names; tokens and other addresses are not rate limited.";
    TokenInUrl = 8007, "token_in_url",
        "A token was sent in a URL, where logs and browser histories can record it.",
        "Revoke the token, and send its replacement as `authorization: Bearer`.";
    TokenInClear = 8008, "token_in_clear",
        "A token or a password was sent over the network without TLS.",
        "Replace the token or password, and connect with TLS.";
    ForeignOrigin = 8009, "foreign_origin",
        "The request comes from a web page that was not served by a node of this site.",
        "Open the web UI at a current member of the site. A page from a node that has left the site is refused.";
    UnknownHost = 8010, "unknown_host",
        "The request uses a host name that is not configured for this node.",
        "Use the node's address, or add the name to `listen.names` in its node.toml.";
    NotSecured = 8011, "not_secured",
        "The nodes of the site do not authenticate each other yet.",
        "Run `labkeeper cluster secure` on a node first.";
    UnknownPerson = 8012, "unknown_person",
        "The site has no user with that name.",
        "See `labkeeper user ls`.";
    PersonExists = 8013, "person_exists",
        "A user with that name already exists.",
        "Choose another name, or modify the existing user.";
    UnknownToken = 8014, "unknown_token",
        "The site has no token or login session with that id.",
        "See `labkeeper token ls`.";
    BadGrant = 8015, "bad_grant",
        "The grant is invalid.",
        "Give a role or a permission, for the site or for a configured scope: `operator`, `operator@segment/cryo`.";
    WeakPassword = 8016, "weak_password",
        "The password is too short.",
        "Choose a password of at least 10 characters; several words make a good one.";
    LastAdmin = 8017, "last_admin",
        "The change would leave the site without an admin user.",
        "Make another user an admin first, or make the change as root on a node.";
    BadTokenTime = 8018, "bad_token_time",
        "A token's lifetime must be greater than zero and at most one year.",
        "Choose a lifetime in that range.";
    UnknownSecret = 8019, "unknown_secret",
        "The site has no secret with that name.",
        "Set it with `labkeeper secret set NAME`.";
    SecretInUse = 8020, "secret_in_use",
        "The current site configuration refers to the secret.",
        "Apply a site file that does not use the secret first; to change its value, set it again.";
    CountersignatureNeeded = 8021, "countersignature_needed",
        "A write to the tag requires approval by a second user.",
        "Select the tag, have another user run `labkeeper countersign TAG VALUE`, then send the command.";
    CannotCountersign = 8022, "cannot_countersign",
        "Only a different user who has recently entered a password can countersign.",
        "Have another user log in and countersign within 5 minutes.";
    UntrustedCertificate = 8023, "untrusted_certificate",
        "The node's certificate was not issued by a trusted certificate authority.",
        "Compare the fingerprint with `labkeeper cluster status` on a node, then run `labkeeper login`.";
    NoOidcProvider = 8024, "no_oidc_provider",
        "The site has no OpenID Connect provider.",
        "Log in with a password or a token. An admin can set a provider with `labkeeper oidc set`.";
    OidcProviderFailed = 8025, "oidc_provider_failed",
        "The OpenID Connect provider cannot be reached, or its reply cannot be used.",
        "Try again later; local users and existing sessions still work. An admin can check the settings with `labkeeper oidc show`.";
    OidcLoginRefused = 8026, "oidc_login_refused",
        "A login through the OpenID Connect provider failed a check.",
        "Log in again. If the error stays, give this message to an admin.";
    NoGrantedGroup = 8027, "no_granted_group",
        "None of the account's groups has a grant on this site.",
        "Give this message to an admin, who can add a grant with `labkeeper oidc grant GROUP GRANT`.";

    MembersOnly = 8101, "members_only",
        "Only nodes may make this call, and the caller has not authenticated as a node of this site.",
        "Use the client services from programs. To add a host as a node, run `labkeeper cluster invite`.";
    JoinCodeNeeded = 8102, "join_code_needed",
        "The site authenticates its nodes, so a new node needs a join code.",
        "Run `labkeeper cluster invite` at the site, then run the command that it prints on the new host. To replace a node, add its `--code` to `cluster replace`.";
    JoinCodeGarbled = 8103, "join_code_garbled",
        "The code is truncated or contains a typing error.",
        "Copy the complete code again. It has not been used up.";
    JoinCodeOfOther = 8104, "join_code_of_other",
        "The server at this address did not issue the code. The code was not sent to it.",
        "Check the address, or get a new code. `cluster rekey` invalidates join codes, and a node's restart invalidates its setup code.";
    JoinCodeUnknown = 8105, "join_code_unknown",
        "The site does not recognize the join code.",
        "Create a new code with `labkeeper cluster invite`.";
    JoinCodeUsed = 8106, "join_code_used",
        "Another node has already joined with this code.",
        "Create a code for each node with `labkeeper cluster invite`. If the other node is not yours, remove it with `cluster leave`, then run `cluster rekey`.";
    JoinCodeLate = 8107, "join_code_late",
        "The join code has expired.",
        "Create a new code with `labkeeper cluster invite`, and use it within an hour.";
    SetupCodeNeeded = 8108, "setup_code_needed",
        "Initializing or joining this node requires read access to its data directory.",
        "On the node's host, pass `--endpoint DATA/admin.sock`; from another host, pass `--setup-code` with the content of `DATA/setup-code`.";
    AdminSocketOnly = 8109, "admin_socket_only",
        "This operation is only available on a node's own host.",
        "Run it as root on a node's host, with `--endpoint DATA/admin.sock`.";
    KeysChanging = 8110, "keys_changing",
        "The site is rotating its keys, and each step waits for every node.",
        "Start the nodes that `labkeeper cluster status` shows it is waiting for, or remove them with `labkeeper cluster leave`.";
    SiteClosed = 8111, "site_closed",
        "TLS cannot be turned off while the site requires authentication.",
        "Turn authentication off first: `labkeeper access open --reason ...`.";
    KeysUnusable = 8112, "keys_unusable",
        "The node's keys cannot be read or written, or do not match the keys that the site has on record.",
        "Check the owner of `DATA/keys` and the free disk space. If the keys are lost, run `labkeeper rejoin --code`; on the only node of a site, run `labkeeper cluster recover`.";
    SealedByOther = 8113, "sealed_by_other",
        "The secret was encrypted with a key that this node does not have.",
        "Set it again with `labkeeper secret set`.";
    HttpCertificateUnusable = 8114, "http_certificate_unusable",
        "The certificate for the web UI, or its private key, cannot be used.",
        "Give PEM files that the node can read: the certificate followed by its chain, and its key without a passphrase.";
    PairingCodeInvalid = 8115, "pairing_code_invalid",
        "The pairing code of a driver host is unknown, used or expired.",
        "Create a new code with `labkeeper driver invite HOST:PORT`. Using it also ends any other pairing of that address.";
    HostNotPaired = 8116, "host_not_paired",
        "The driver host is not paired with the site.",
        "Pair it with `labkeeper driver invite HOST:PORT`.";
    HostInstallFailed = 8117, "host_install_failed",
        "A driver host could not install or load the driver's code.",
        "Correct the cause, and deploy again. The host keeps running its present code.";
}

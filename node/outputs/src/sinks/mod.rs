//! Forwards the history to the databases and streams in the site configuration. The leader does
//! that, or another node if the leader does not keep all segments.
//!
//! A slow or unreachable server blocks nothing. When it recovers, the missing samples are read from
//! memory or from files, provided that they are still retained. A sink that fails or stays behind
//! raises the alarm `system/sink/NAME`.

#[cfg(feature = "postgres")]
mod columns;
mod follow;
#[cfg(feature = "nats")]
mod messages;
mod monitor;
#[cfg(feature = "nats")]
mod nats;
#[cfg(feature = "postgres")]
mod pgpass;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(feature = "postgres")]
mod postgres_tls;
#[cfg(feature = "postgres")]
mod sslmode;

use futures::FutureExt as _;
use labkeeper_api::history::Sinks;
use labkeeper_field::lease::handle::LeaseHandle;
use labkeeper_host::clock;
use labkeeper_host::task::spawn;
use labkeeper_machine::LogCommand;
use labkeeper_machine::alarms::{AlarmCommand, SYSTEM_REPORTS_MAX, SystemReport};
use labkeeper_model::backoff::Backoff;
use labkeeper_model::site::SinkSpec;
use labkeeper_model::{Name, NodeId, SystemAlarm};
use labkeeper_proto::v1;
use labkeeper_raft::{Cluster, Role};
use labkeeper_recorder::Recorder;
use labkeeper_supervision::{ChildError, Context};
use monitor::{AlarmState, SinkMonitor};
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How often to check the leadership and the configured sinks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The initial and the maximum delay before a failed server is retried.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The timeout for an alarm report. A lost report is repeated at the next check.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
const NO_SINK_NODE: &str =
    "no running node keeps all history: start one with segments = \"all\" under [history]";

/// The dependencies of the sinks worker.
#[derive(Clone)]
pub struct SinksContext {
    /// The handle to consensus and the replicated state.
    pub cluster: Cluster,
    /// The source of the history.
    pub recorder: Arc<Recorder>,
    /// Receives the status of each sink.
    pub statuses: Sinks,
    /// Provides the node's session, under which it reports alarms.
    pub lease_handle: LeaseHandle,
    /// This node's password files.
    pub passwords: PasswordFiles,
}

/// The password file for each kind of server.
#[derive(Clone, Debug, Default)]
pub struct PasswordFiles {
    /// A file in `.pgpass` format.
    pub postgres: Option<PathBuf>,
    /// A file with one password or token.
    pub nats: Option<PathBuf>,
}

/// The task of one sink. Dropping it stops the sink.
struct RunningSink {
    spec: SinkSpec,
    monitor: SinkMonitor,
    _task: AbortOnDropHandle<()>,
}

/// One configured sink.
struct Sink {
    name: Name,
    spec: SinkSpec,
    site: String,
    cluster: Cluster,
    recorder: Arc<Recorder>,
    statuses: Sinks,
    passwords: PasswordFiles,
}

impl Sink {
    /// Returns the ids that this site has had, oldest first. A restore or a recovery adds one.
    #[cfg(any(feature = "postgres", feature = "nats"))]
    fn site_ids(&self) -> Vec<String> {
        let mut ids: Vec<String> = self.cluster.read(|machine| {
            let previous = machine.previous_clusters().iter();
            previous
                .map(|cluster| labkeeper_model::CommandId(cluster.site_id).to_string())
                .collect()
        });
        ids.push(self.site.clone());
        ids
    }

    /// Updates the improvement that the sink's status suggests.
    fn set_advice(&self, advice: &str) {
        let mut statuses = self.statuses.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(status) = statuses.get_mut(self.name.as_str()) {
            advice.clone_into(&mut status.advice);
        }
    }

    /// Updates the sink's status with the time up to which it is complete, or with the error that
    /// blocks it.
    fn set_status(&self, status: Result<i64, String>) {
        let mut statuses = self.statuses.lock().unwrap_or_else(PoisonError::into_inner);
        let sink = statuses
            .entry(self.name.to_string())
            .or_insert_with(|| v1::HistorySink {
                name: self.name.to_string(),
                ..Default::default()
            });

        match status {
            Ok(until_ms) => (sink.until_unix_ms, sink.error) = (until_ms, String::new()),
            Err(reason) => {
                if sink.error != reason {
                    tracing::warn!(sink = %self.name, why = reason, "forwarding the history failed; will retry");
                }
                sink.error = reason;
            }
        }
    }

    /// Checks whether the last status was a success.
    fn is_healthy(&self) -> bool {
        let statuses = self.statuses.lock().unwrap_or_else(PoisonError::into_inner);
        statuses
            .get(self.name.as_str())
            .is_some_and(|sink| sink.error.is_empty())
    }

    async fn send(&self) -> Result<(), String> {
        match self.spec.nats.is_empty() {
            #[cfg(feature = "postgres")]
            true => postgres::run(self).await,
            #[cfg(feature = "nats")]
            false => nats::run(self).await,
            #[cfg(not(all(feature = "postgres", feature = "nats")))]
            _ => Err("this binary was built without support for this kind of sink; see its cargo features".to_owned()),
        }
    }

    async fn run(self) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let result = catch_panic(self.send()).await;

            // Reset the backoff if the sink was working, because it is likely to recover soon.
            if self.is_healthy() {
                backoff.reset();
            } else {
                backoff.double();
            }

            if let Err(reason) = result {
                self.set_status(Err(reason));
            }
            sleep(backoff.delay()).await;
        }
    }
}

/// Converts a panic into an error, so that the sink reports it and retries. The supervisor does not
/// see the tasks of individual sinks.
async fn catch_panic(attempt: impl Future<Output = Result<(), String>>) -> Result<(), String> {
    AssertUnwindSafe(attempt)
        .catch_unwind()
        .await
        .unwrap_or_else(|panic| {
            let message = panic
                .downcast_ref::<String>()
                .map(String::as_str)
                .or_else(|| panic.downcast_ref::<&str>().copied());
            Err(format!(
                "the sink panicked: {}",
                message.unwrap_or("no message")
            ))
        })
}

/// Starts and stops the sinks until the task is cancelled.
pub async fn run(context: SinksContext, ctx: Context) -> Result<(), ChildError> {
    let mut running: BTreeMap<Name, RunningSink> = BTreeMap::new();
    ctx.ready();

    while ctx
        .token()
        .run_until_cancelled(sleep(CHECK_INTERVAL))
        .await
        .is_some()
    {
        ctx.progress();
        let is_leader = context.cluster.status().role == Role::Leader;
        let sink_node = find_sink_node(&context, is_leader);
        let runs_sinks = sink_node.is_some() && sink_node == context.cluster.status().node_id;
        let wanted = if runs_sinks {
            context.cluster.read(|machine| machine.site().sinks.clone())
        } else {
            BTreeMap::new()
        };

        running.retain(|name, sink| wanted.get(name) == Some(&sink.spec));
        context
            .statuses
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .retain(|name, _| wanted.contains_key(name.as_str()));

        let Some(identity) = context.cluster.identity() else {
            continue;
        };
        for (name, spec) in wanted {
            if running.contains_key(&name) {
                continue;
            }

            let SinksContext {
                cluster,
                recorder,
                statuses,
                passwords,
                ..
            } = context.clone();
            // List the sink from its start, because its first attempt can take half a minute.
            let status = v1::HistorySink {
                name: name.to_string(),
                ..Default::default()
            };
            statuses
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(name.to_string(), status);

            let site = labkeeper_model::CommandId(identity.site_id).to_string();
            let sink = Sink {
                name: name.clone(),
                spec: spec.clone(),
                site,
                cluster,
                recorder,
                statuses,
                passwords,
            };
            let task = AbortOnDropHandle::new(spawn(sink.run()));
            running.insert(
                name,
                RunningSink {
                    spec,
                    monitor: SinkMonitor::default(),
                    _task: task,
                },
            );
        }

        if runs_sinks {
            let problems = find_problems(&mut running, &context.statuses);
            ctx.token()
                .run_until_cancelled(report_alarms(&context, identity.node_id, problems))
                .await;
        } else if is_leader
            && sink_node.is_none()
            && !context.recorder.placement().segments.is_empty()
        {
            let site = context.cluster.read(|machine| machine.site().clone());
            let problems = site
                .sinks
                .keys()
                .map(|name| {
                    let report = SystemReport::new(
                        SystemAlarm::Sink.id(name),
                        true,
                        NO_SINK_NODE.to_owned(),
                    )
                    .with_causes(["behind", "no-node"].map(str::to_owned));
                    (name.clone(), Some(report))
                })
                .collect();
            ctx.token()
                .run_until_cancelled(report_alarms(&context, identity.node_id, problems))
                .await;
        }
    }

    Ok(())
}

/// Returns the node that runs the sinks, if there is one.
fn find_sink_node(context: &SinksContext, is_leader: bool) -> Option<NodeId> {
    let status = context.cluster.status();
    let placement = context.recorder.placement();
    let me = status.node_id?;
    let leader = if is_leader {
        me
    } else {
        status.leader.filter(|leader| *leader != me)?
    };

    context.cluster.read(|machine| {
        placement.sink_node(me, leader, |id| {
            machine.session(id).is_some_and(|session| session.alive)
        })
    })
}

/// Returns the report of each sink, or `None` if it is up to date. Omits the sinks whose alarm
/// stays as it is.
fn find_problems(
    running: &mut BTreeMap<Name, RunningSink>,
    statuses: &Sinks,
) -> BTreeMap<Name, Option<SystemReport>> {
    let statuses = statuses.lock().unwrap_or_else(PoisonError::into_inner);
    let mut problems = BTreeMap::new();
    for (name, sink) in running {
        let Some(status) = statuses.get(name.as_str()) else {
            continue;
        };

        let now = Instant::now();
        let problem = match sink.monitor.check(status, now, clock::now().as_millis()) {
            AlarmState::Clear => None,
            AlarmState::Active(text) => {
                let report = SystemReport::new(SystemAlarm::Sink.id(name), true, text);
                Some(report.with_causes(sink.monitor.causes(now)))
            }
            AlarmState::Unchanged => continue,
        };
        problems.insert(name.clone(), problem);
    }

    problems
}

/// Reports the alarms that differ from the replicated state. Those that do not fit into one command
/// follow at the next check.
async fn report_alarms(
    context: &SinksContext,
    node: NodeId,
    problems: BTreeMap<Name, Option<SystemReport>>,
) {
    let mut reports = context
        .cluster
        .read(|machine| machine.sink_alarm_changes(problems));
    reports.truncate(SYSTEM_REPORTS_MAX);
    let session = *context.lease_handle.session().borrow();
    let Some(session) = session.filter(|_| !reports.is_empty()) else {
        return;
    };

    let command = LogCommand::Alarm(AlarmCommand::ReportSystem {
        node,
        session,
        reports,
    });
    if let Err(error) = context
        .cluster
        .propose(command, Instant::now() + REPORT_TIMEOUT)
        .await
    {
        tracing::debug!(%error, "cannot report the alarms of sinks; will retry");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::{lazy, ready};

    #[tokio::test]
    async fn panic_of_a_sink_becomes_an_error() {
        assert_eq!(
            catch_panic(lazy(|_| panic!("bad row"))).await,
            Err("the sink panicked: bad row".to_owned())
        );
        assert_eq!(
            catch_panic(ready(Err("refused".to_owned()))).await,
            Err("refused".to_owned())
        );
        assert_eq!(catch_panic(ready(Ok(()))).await, Ok(()));
    }
}

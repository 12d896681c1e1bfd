//! Telling people: what waits in the replicated outbox is sent by the leader, and by nobody else.
//!
//! ```text
//!   outbox (replicated) --due--> message --> webhook, mail --> Sent or Failed, into the log --> out of the outbox, or later again
//! ```
//!
//! A leader that dies between sending and saying so leaves the notice to its successor, which sends it again under the same key: at least
//! once, never lost. Two leaders at once, for the moment that a deposed one believes in itself, send twice under the same key as well. What
//! is sent, when, and how often it is tried is decided in the machine; here is only the sending.

mod desk;
mod login;
mod mail;
mod message;
mod receivers;
mod webhook;

use desk::Desk;
use labkeeper_host::clock;
use labkeeper_machine::notices::Pending;
use labkeeper_machine::{Command, Level, Machine, NoticeCommand};
use labkeeper_model::site::{MailSpec, RouteSpec, Webhook};
use labkeeper_model::{Name, Timestamp};
use labkeeper_raft::{Cluster, Role};
use labkeeper_supervision::{ChildError, Context};
use message::Message;
use receivers::Receivers;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use webhook::Webhooks;

/// How often the outbox is looked at without an entry: attempts are seconds apart.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Most posts of one route at once. With a server that is silent, 1,000 of them at 10 s each pass eight at a time in about twenty minutes; routes
/// do not wait for each other. Of mails there are few, as each waits for others.
const LANE_MAX: usize = 8;
/// How long saying what became of an attempt may take: several elections. A leader that cannot leaves it to its successor.
const SAYING_MAX: Duration = Duration::from_secs(5);

/// What it needs from the node.
#[derive(Clone)]
pub struct NotifyContext {
    /// The replicated state.
    pub cluster: Cluster,
    /// This node, as it introduces itself to mail servers.
    pub name: Name,
    /// Where this node has the password for the mail server.
    pub mail_password_file: Option<PathBuf>,
}

/// What this leader has done about a notice whose attempt failed in part, so that only the rest is done again.
#[derive(Clone, Default)]
struct Progress {
    posted: bool,
    receivers: Receivers,
}

/// By which messages leave this node for as long as it leads.
struct Office {
    context: NotifyContext,
    webhooks: Arc<Webhooks>,
    /// By route.
    lanes: Mutex<BTreeMap<Name, Arc<Semaphore>>>,
    posts: Desk<Name, Result<(), String>>,
    mails: Desk<(Name, Receivers), Mailed>,
}

/// Who is refused for good, or why it is to be tried again; and how far the mail has come.
type Mailed = (Result<Vec<String>, String>, Receivers);

impl Office {
    fn new(context: &NotifyContext, webhooks: &Arc<Webhooks>) -> Arc<Self> {
        let (context, webhooks) = (context.clone(), Arc::clone(webhooks));
        Arc::new(Self { context, webhooks, lanes: Mutex::default(), posts: Desk::default(), mails: Desk::default() })
    }

    async fn post(&self, route: &Name, ways: &RouteSpec, messages: Vec<Message>) -> Result<(), String> {
        let (Some(webhook), Some(message)) = (&ways.webhook, Message::about(messages)) else { return Ok(()) };
        let lane = {
            let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(lanes.entry(route.clone()).or_insert_with(|| Arc::new(Semaphore::new(LANE_MAX))))
        };
        // Nobody closes a lane.
        let _turn = lane.acquire().await;
        let url = match webhook {
            Webhook::Url(url) => url.clone(),
            Webhook::Secret(name) => crate::secret::unsealed(&self.context.cluster, name)?,
        };
        self.webhooks.post(&url, &message.key, message.json(ways.template.as_deref())?).await
    }

    async fn mail(&self, server: &MailSpec, to: &[String], messages: Vec<Message>, mut receivers: Receivers) -> Mailed {
        let Some(message) = Message::about(messages) else { return (Ok(vec![]), receivers) };
        let sent = mail::send(server, to, &message, &self.context, &mut receivers).await;
        (sent, receivers)
    }
}

/// One notice on its way.
struct Errand {
    number: u64,
    progress: Progress,
    /// Counted from one.
    attempt: u32,
    route: Name,
    ways: RouteSpec,
    mail: Option<Box<MailSpec>>,
    message: Message,
}

/// Runs until it is told to end.
///
/// # Errors
/// None; a panic is its supervisor's to see.
pub async fn run(context: NotifyContext, actor: Context) -> Result<(), ChildError> {
    let webhooks = Arc::new(Webhooks::new());
    let mut news = context.cluster.news();
    let mut tasks = JoinSet::new();
    let mut office = Office::new(&context, &webhooks);
    let mut under_way: BTreeSet<u64> = BTreeSet::new();
    // Of notices that wait, so as many as these at most.
    let mut begun: BTreeMap<u64, Progress> = BTreeMap::new();
    actor.ready();
    loop {
        actor.progress();
        // By its role, not by what a majority has confirmed: a leader that is cut off cannot say what it has sent, and that costs a message
        // twice; one that waits for confirmation costs time when people are to be told.
        if context.cluster.status().role == Role::Leader {
            for mut errand in context.cluster.read(|machine| due(machine, clock::now(), &under_way)) {
                if let Some(progress) = begun.remove(&errand.number) {
                    errand.progress = progress;
                }
                under_way.insert(errand.number);
                tasks.spawn(deliver(Arc::clone(&office), errand));
            }
        } else if !under_way.is_empty() || !begun.is_empty() {
            // The successor sends them.
            (tasks, under_way, begun) = (JoinSet::new(), BTreeSet::new(), BTreeMap::new());
            office = Office::new(&context, &webhooks);
        }
        tokio::select! {
            biased;
            () = actor.cancelled() => return Ok(()),
            Some(done) = tasks.join_next() => match done {
                Ok((number, progress)) => {
                    under_way.remove(&number);
                    begun.insert(number, progress);
                    context.cluster.read(|machine| {
                        let waiting: BTreeSet<u64> = machine.notices().map(|pending| pending.number).collect();
                        begun.retain(|number, _| waiting.contains(number));
                    });
                }
                // Its supervisor starts this anew, and what was under way is sent again.
                Err(error) => return Err(error.into()),
            },
            changed = news.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(LOOK_EVERY) => {}
        }
    }
}

/// What is to be sent by now and is not under way, oldest first.
fn due(machine: &Machine, now: Timestamp, under_way: &BTreeSet<u64>) -> Vec<Errand> {
    let waiting = machine.notices().filter(|pending| pending.next <= now && !under_way.contains(&pending.number));
    waiting.filter_map(|pending| errand(machine, pending)).collect()
}

fn errand(machine: &Machine, pending: &Pending) -> Option<Errand> {
    let site = machine.site();
    let guidance = machine.declared_alarm(&pending.alarm).map(|declared| &declared.spec.guidance);
    Some(Errand {
        number: pending.number,
        progress: Progress { posted: pending.posted, receivers: Receivers::default() },
        attempt: pending.attempts.saturating_add(1),
        route: pending.route.clone(),
        ways: site.routes.get(&pending.route)?.clone(),
        mail: site.mail.clone(),
        message: Message::new(&site.name, pending, guidance),
    })
}

/// Sends a notice every way that its route has and that has not taken it yet, and says what became of it. A mail waits for others of its time, and
/// so does a post if its route wants that; a test waits for nobody.
async fn deliver(office: Arc<Office>, errand: Errand) -> (u64, Progress) {
    let Errand { number, progress: Progress { posted, mut receivers }, attempt, route, ways, mail, message } = errand;
    let post = async {
        let send = |messages| office.post(&route, &ways, messages);
        let sent = if posted {
            Ok(())
        } else if ways.together && !message.is_test() {
            office.posts.together(route.clone(), message.clone(), send).await
        } else {
            send(vec![message.clone()]).await
        };
        if sent.is_ok() && !posted && ways.webhook.is_some() && !ways.email.is_empty() && !message.is_test() {
            say_posted(&office.context.cluster, number).await;
        }
        sent.map_err(|why| format!("webhook: {why}"))
    };
    let mailing = async {
        let Some(server) = mail.as_ref().filter(|_| !ways.email.is_empty()) else { return Ok(vec![]) };
        let before = receivers.clone();
        let send = |messages| office.mail(server, &ways.email, messages, before.clone());
        let (sent, after) = if message.is_test() {
            send(vec![message.clone()]).await
        } else {
            office.mails.together((route.clone(), before.clone()), message.clone(), send).await
        };
        receivers = after;
        sent.map_err(|why| format!("mail: {why}"))
    };
    let (posted, mailed) = tokio::join!(post, mailing);
    let progress = Progress { posted: posted.is_ok(), receivers };
    // Whoever tries a route wants to know whom it does not reach, though the others have the message.
    let mailed = match mailed {
        Ok(refused) if !refused.is_empty() && message.is_test() && attempt == 1 => {
            Err(format!("mail: {}; everybody else has it", refused.join("; ")))
        }
        mailed => mailed,
    };
    let command = match (posted, mailed) {
        (Ok(()), Ok(refused)) => {
            if !ways.email.is_empty() {
                name_refused(&office.context.cluster, &route, refused.join("; ")).await;
            }
            NoticeCommand::Sent { numbers: vec![number] }
        }
        (posted, mailed) => {
            let why = [posted.err(), mailed.err()].into_iter().flatten().collect::<Vec<_>>().join("; ");
            tracing::warn!(%route, key = message.key, attempt, why, "not everybody was told");
            NoticeCommand::Failed { number, attempt, why }
        }
    };
    say(&office.context.cluster, Command::Notice(command)).await;
    (number, progress)
}

/// Says that only the mail is to go, which waits for seconds: a successor would post again. At the first level there is no word for it.
async fn say_posted(cluster: &Cluster, number: u64) {
    if cluster.read(Machine::level) >= Level::Two {
        say(cluster, Command::Notice(NoticeCommand::Posted { number })).await;
    }
}

/// Says whom of a route the mail server refuses, if that is news. At the first level there is no word for it but in this node's log.
async fn name_refused(cluster: &Cluster, route: &Name, why: String) {
    let (level, known) = cluster.read(|machine| {
        let record = machine.notice_routes().find(|(name, _)| *name == route).map(|(_, record)| record);
        (machine.level(), record.and_then(|record| record.refused).unwrap_or_default())
    });
    if !why.is_empty() && known != why {
        tracing::warn!(%route, why, "the mail server refuses somebody, and the others are told");
    }
    if level >= Level::Two && known != why {
        say(cluster, Command::Notice(NoticeCommand::Refused { route: route.clone(), why })).await;
    }
}

/// Brings an outcome into the log, and waits until this node has applied it, so that the notice is not found due once more.
async fn say(cluster: &Cluster, command: Command) {
    let until = Instant::now() + SAYING_MAX;
    match cluster.insist(command, Some(until), |_| true).await {
        Ok(proposed) => {
            let _ = timeout_at(until, cluster.applied().wait_for(|applied| *applied >= proposed.log_index)).await;
        }
        Err(error) => tracing::debug!(%error, "what became of a notice will be said by its next delivery"),
    }
}

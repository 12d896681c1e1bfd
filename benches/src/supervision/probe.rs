//! The Rust side of the supervision benchmark, run in its own process. Many children wait for a
//! message, and crash when they receive one.
//!
//! The same children run in two programs. In one, Labkeeper's supervisor restarts them. In the
//! other, they are bare tasks that a loop over a `JoinSet` restarts, which is the lower bound for
//! the cost of supervision.
//!
//! The output has the same format as that of `erlang/supervision.escript`: lines of a key followed
//! by numbers. `resident_bytes` is the memory per child. `rare_ns` lists the restart times of
//! isolated crashes, which find threads asleep and caches cold. `row_ns` lists those of
//! back-to-back crashes. A restart time runs from just before the panic to the first statement of
//! the restarted child.

use super::{ProbeArguments, Program};
use anyhow::Context as _;
use labkeeper_supervision::{ChildError, ChildSpec, Context, Strategy, SupervisorSpec, System};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The capacity of a child's mailbox.
const MAILBOX_CAPACITY: usize = 8;
/// The pause between two isolated crashes. It is long enough for the threads to go to sleep.
const ISOLATED_CRASH_PAUSE: Duration = Duration::from_millis(10);
/// The step from one crashing child to the next. It is prime, and therefore coprime to any round
/// number of children, so the crashes are spread over all of them.
const STRIDE: usize = 7_919;

/// Runs one program and prints its results.
#[expect(
    clippy::print_stdout,
    reason = "the parent process reads the results from stdout"
)]
pub(crate) async fn run(arguments: &ProbeArguments) -> anyhow::Result<()> {
    let (started, mut starts) = mpsc::unbounded_channel();
    let registry = Arc::new(ChildRegistry::new(arguments.children, started));
    let before = resident_bytes()?;
    match arguments.program {
        Program::Supervised => start_supervised(&registry)?,
        Program::Bare => drop(tokio::spawn(run_bare(Arc::clone(&registry)))),
    }
    for _ in 0..arguments.children {
        starts.recv().await.context("a child has not started")?;
    }
    let grown = resident_bytes()?.saturating_sub(before);
    println!("resident_bytes {}", grown / arguments.children.max(1));

    println!(
        "rare_ns {}",
        measure_restarts(arguments, &registry, &mut starts, ISOLATED_CRASH_PAUSE).await?
    );
    println!(
        "row_ns {}",
        measure_restarts(arguments, &registry, &mut starts, Duration::ZERO).await?
    );
    Ok(())
}

/// Crashes children one after another, and returns their restart times as one line.
async fn measure_restarts(
    arguments: &ProbeArguments,
    registry: &ChildRegistry,
    starts: &mut mpsc::UnboundedReceiver<u64>,
    pause: Duration,
) -> anyhow::Result<String> {
    let mut times = Vec::with_capacity(arguments.crashes);
    for crash in 0..arguments.crashes {
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        let mailbox = registry
            .mailbox(crash * STRIDE % arguments.children)
            .context("a child has no mailbox")?;
        mailbox
            .send(1)
            .await
            .context("a child's mailbox is closed")?;
        times.push(
            starts
                .recv()
                .await
                .context("a child was not restarted")?
                .to_string(),
        );
    }
    Ok(times.join(" "))
}

/// Holds the children's mailboxes, and the channel on which they report that they have started.
struct ChildRegistry {
    mailboxes: Vec<Mutex<Option<mpsc::Sender<u64>>>>,
    epoch: Instant,
    /// The time at which the latest crash began, in nanoseconds since `epoch`.
    crashed: AtomicU64,
    /// Each starting child sends the nanoseconds since the latest crash.
    started: mpsc::UnboundedSender<u64>,
}

impl ChildRegistry {
    fn new(children: usize, started: mpsc::UnboundedSender<u64>) -> Self {
        let mailboxes = (0..children).map(|_| Mutex::new(None)).collect();
        Self {
            mailboxes,
            epoch: Instant::now(),
            crashed: AtomicU64::new(0),
            started,
        }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.epoch.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    fn mailbox(&self, child: usize) -> Option<mpsc::Sender<u64>> {
        self.mailboxes[child]
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Registers a starting child. This is the child's first statement.
    fn begin(&self, child: usize) -> mpsc::Receiver<u64> {
        let since_crash = self
            .now()
            .saturating_sub(self.crashed.load(Ordering::Relaxed));
        let (sender, receiver) = mpsc::channel(MAILBOX_CAPACITY);
        *self.mailboxes[child]
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(sender);
        // This fails only if the measurement has already ended.
        let _ = self.started.send(since_crash);
        receiver
    }

    /// Records the time and panics. This is the child's last statement.
    #[expect(
        clippy::panic,
        reason = "the benchmark measures the recovery from this panic"
    )]
    fn crash(&self) -> ! {
        self.crashed.store(self.now(), Ordering::Relaxed);
        panic!("on purpose");
    }
}

fn start_supervised(registry: &Arc<ChildRegistry>) -> anyhow::Result<()> {
    let child = |n: usize| {
        let registry = Arc::clone(registry);
        ChildSpec::worker(format!("bus-{n}"), move |context| {
            supervised_child(n, Arc::clone(&registry), context)
        })
    };
    let children = (0..registry.mailboxes.len()).map(child).collect();
    // A crash takes at least 10 us, so at most 100 occur within a period. The supervisor therefore
    // never gives up.
    let spec = SupervisorSpec {
        strategy: Strategy::OneForOne,
        intensity: 100,
        period: Duration::from_millis(1),
        children,
    };
    // A node has the same setting.
    labkeeper_supervision::set_capture_backtraces(false);
    let (_, root) = System::new("bench", spec)?;
    tokio::spawn(root.run(CancellationToken::new()));
    Ok(())
}

async fn supervised_child(
    n: usize,
    registry: Arc<ChildRegistry>,
    context: Context,
) -> Result<(), ChildError> {
    let mut mailbox = registry.begin(n);
    context.ready();
    tokio::select! {
        () = context.cancelled() => Ok(()),
        _ = mailbox.recv() => registry.crash(),
    }
}

async fn run_bare(registry: Arc<ChildRegistry>) {
    // Silence panics, because the supervisor's hook prints nothing for its children either.
    std::panic::set_hook(Box::new(|_| {}));
    let mut tasks = JoinSet::new();
    let mut child_by_task = BTreeMap::new();
    for n in 0..registry.mailboxes.len() {
        child_by_task.insert(tasks.spawn(bare_child(n, Arc::clone(&registry))).id(), n);
    }
    while let Some(Err(crash)) = tasks.join_next().await {
        let Some(n) = child_by_task.remove(&crash.id()) else {
            return;
        };
        child_by_task.insert(tasks.spawn(bare_child(n, Arc::clone(&registry))).id(), n);
    }
}

async fn bare_child(n: usize, registry: Arc<ChildRegistry>) {
    let mut mailbox = registry.begin(n);
    mailbox.recv().await;
    registry.crash()
}

/// Returns the resident memory of this process. Unlike the counter in `/proc/self/status`, the
/// result is exact to the page.
fn resident_bytes() -> anyhow::Result<usize> {
    let rollup =
        std::fs::read_to_string("/proc/self/smaps_rollup").context("/proc/self/smaps_rollup")?;
    let line = rollup
        .lines()
        .find_map(|line| line.strip_prefix("Rss:"))
        .context("smaps_rollup has no Rss")?;
    let kib: usize = line
        .trim()
        .trim_end_matches("kB")
        .trim()
        .parse()
        .context("Rss is not a number")?;
    Ok(kib * 1024)
}

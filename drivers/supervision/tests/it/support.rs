//! Test helpers: scriptable children and a running tree. Events are recorded as text: `+a` means
//! that `a` started, and `-a` that it was dropped.

use labkeeper_supervision::{
    ChildSpec, ChildStatus, Context, GaveUp, Reason, State, Strategy, SupervisorSpec, System,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// An instruction to a test child.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Instruction {
    Ready,
    Progress,
    Finish,
    Fail,
    Panic,
}

/// How a test child behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behavior {
    /// Ready immediately, and stops when asked.
    Normal,
    /// Ready only when instructed.
    ManualReady,
    /// Ready immediately, but ignores requests to stop.
    IgnoresStop,
    /// Fails immediately after every start.
    AlwaysFails,
}

#[derive(Clone, Default)]
pub(crate) struct TestWorkers {
    log: Arc<Mutex<Vec<String>>>,
    instructions: Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<Instruction>>>>,
    contexts: Arc<Mutex<BTreeMap<String, Context>>>,
}

/// Records `-id` when the child is dropped, however it exits.
struct DropRecorder(TestWorkers, String);

impl Drop for DropRecorder {
    fn drop(&mut self) {
        self.0.record(format!("-{}", self.1));
    }
}

impl TestWorkers {
    fn record(&self, line: String) {
        self.log.lock().unwrap().push(line);
    }

    /// Returns the events since the previous call.
    pub(crate) fn take_events(&self) -> String {
        std::mem::take(&mut *self.log.lock().unwrap()).join(" ")
    }

    /// Sends an instruction to a child and waits until all tasks are idle.
    pub(crate) async fn instruct(&self, id: &str, instruction: Instruction) {
        self.instructions.lock().unwrap()[id]
            .send(instruction)
            .unwrap();
        run_until_idle().await;
    }

    /// Returns the context of a child's latest incarnation.
    pub(crate) fn context(&self, id: &str) -> Context {
        self.contexts.lock().unwrap()[id].clone()
    }

    pub(crate) fn child(&self, id: &str) -> ChildSpec {
        self.child_with(id, Behavior::Normal)
    }

    pub(crate) fn child_with(&self, id: &str, behavior: Behavior) -> ChildSpec {
        let workers = self.clone();
        let name = id.to_owned();
        ChildSpec::worker(id, move |context| {
            workers.clone().run_child(name.clone(), behavior, context)
        })
    }

    async fn run_child(
        self,
        id: String,
        behavior: Behavior,
        context: Context,
    ) -> Result<(), labkeeper_supervision::ChildError> {
        self.record(format!("+{id}"));
        let _recorder = DropRecorder(self.clone(), id.clone());
        let (sender, mut instructions) = mpsc::unbounded_channel();
        self.instructions.lock().unwrap().insert(id.clone(), sender);
        self.contexts
            .lock()
            .unwrap()
            .insert(id.clone(), context.clone());
        if behavior == Behavior::AlwaysFails {
            return Err("broken".into());
        }
        if behavior != Behavior::ManualReady {
            context.ready();
        }
        loop {
            tokio::select! {
                biased;
                () = context.cancelled(), if behavior != Behavior::IgnoresStop => return Ok(()),
                instruction = instructions.recv() => match instruction.unwrap() {
                    Instruction::Ready => context.ready(),
                    Instruction::Progress => context.progress(),
                    Instruction::Finish => return Ok(()),
                    Instruction::Fail => return Err("on purpose".into()),
                    Instruction::Panic => panic!("{id} panics on purpose"),
                },
            }
        }
    }
}

pub(crate) fn spec(strategy: Strategy, children: Vec<ChildSpec>) -> SupervisorSpec {
    SupervisorSpec {
        strategy,
        intensity: 3,
        period: 10 * SECOND,
        children,
    }
}

/// A running tree whose root is called `lab`.
pub(crate) struct TestTree {
    pub(crate) system: System,
    pub(crate) stop: CancellationToken,
    task: JoinHandle<Result<(), GaveUp>>,
}

impl TestTree {
    /// Starts a tree and waits until all tasks are idle.
    pub(crate) async fn start(spec: SupervisorSpec) -> Self {
        let (system, root) = System::new("lab", spec).unwrap();
        let stop = CancellationToken::new();
        let tree = Self {
            system,
            task: tokio::spawn(root.run(stop.clone())),
            stop,
        };
        run_until_idle().await;
        tree
    }

    /// Asks the tree to stop and waits until it has stopped.
    pub(crate) async fn shut_down(self) -> Result<(), GaveUp> {
        self.stop.cancel();
        self.task.await.unwrap()
    }

    /// Waits until the tree exits by itself.
    pub(crate) async fn join(self) -> Result<(), GaveUp> {
        self.task.await.unwrap()
    }

    /// Drops the future that runs the tree.
    pub(crate) async fn abort(&self) {
        self.task.abort();
        run_until_idle().await;
    }

    pub(crate) fn row(&self, path: &str) -> ChildStatus {
        self.system
            .find(path)
            .unwrap_or_else(|| panic!("{path} is not in {:?}", self.paths()))
    }

    pub(crate) fn state(&self, path: &str) -> State {
        self.row(path).state
    }

    pub(crate) fn last_exit(&self, path: &str) -> Reason {
        self.row(path)
            .last_exit
            .unwrap_or_else(|| panic!("{path} has not exited yet"))
            .reason
            .clone()
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        self.system.tree().into_iter().map(|row| row.path).collect()
    }
}

/// Waits until all tasks are idle. The paused clock advances only when every task is waiting.
pub(crate) async fn run_until_idle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

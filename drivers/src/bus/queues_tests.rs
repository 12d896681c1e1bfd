//! Tests the command queues without a bus.

use super::*;
use crate::clock::SystemClock;
use futures::FutureExt;
use labkeeper_model::Value;

type ReplyReceiver<T, E> = oneshot::Receiver<Result<T, E>>;

fn write(device: usize) -> (WriteJob, ReplyReceiver<WriteReceipt, WriteError>) {
    let (reply, response) = oneshot::channel();
    let permit = Arc::new(SendPermit::new(Box::new(|| Ok(())), Arc::new(SystemClock)));
    let request = WriteRequest {
        device,
        tag: 0,
        value: Value::U64(0),
        id: String::new(),
        step: None,
        ramp_target: None,
    };
    (
        WriteJob {
            request,
            tag: Name::new("a").unwrap(),
            command: None,
            permit,
            reply,
        },
        response,
    )
}

fn read(device: usize) -> ReadJob {
    ReadJob {
        device,
        tag: 0,
        reply: oneshot::channel().0,
        shortfall: None,
        is_for_ramp: false,
    }
}

/// Takes the next command and describes it: `w0` is a write to device 0. Returns `None` if the call
/// would block or there is a newer task.
fn take(queues: &CommandQueues, generation: u64) -> Option<String> {
    match queues.take(generation).now_or_never()?? {
        Job::Write(job) => Some(format!("w{}", job.request.device)),
        Job::Probe(job) => Some(job.query),
        Job::Read(job) => Some(format!("r{}", job.device)),
    }
}

#[test]
fn devices_are_served_round_robin_with_writes_first() {
    let queues = CommandQueues::new(3);
    let generation = queues.open();
    let mut responses = vec![];
    for device in [0, 0, 0, 2] {
        let (job, response) = write(device);
        queues.push_write(job).unwrap();
        responses.push(response);
    }
    queues.push_read(read(0)).unwrap();
    queues.push_read(read(1)).unwrap();
    let taken: Vec<String> = std::iter::from_fn(|| take(&queues, generation)).collect();
    assert_eq!(taken, ["w0", "r1", "w2", "w0", "w0", "r0"]);
}

#[test]
fn next_step_of_an_action_follows_earlier_reads_and_all_writes() {
    let queues = CommandQueues::new(1);
    let generation = queues.open();
    let (mut step, _) = write(0);
    step.request.step = Some(ActionStep::Resume);

    queues.push_read(read(0)).unwrap();
    queues.push_write(step).unwrap();
    queues.push_read(read(0)).unwrap();
    queues.push_write(write(0).0).unwrap();

    let taken: Vec<String> = std::iter::from_fn(|| take(&queues, generation)).collect();
    assert_eq!(taken, ["w0", "r0", "w0", "r0"]);
}

#[test]
fn full_queue_affects_only_one_device_and_one_kind_of_command() {
    let queues = CommandQueues::new(2);
    queues.open();
    for _ in 0..QUEUE_LEN {
        queues.push_write(write(0).0).unwrap();
    }
    assert_eq!(queues.push_write(write(0).0), Err(EnqueueError::Full));
    assert_eq!(
        (queues.push_write(write(1).0), queues.push_read(read(0))),
        (Ok(()), Ok(()))
    );
    assert_eq!(queues.depths(), [(QUEUE_LEN, 1), (1, 0)]);
}

#[test]
fn close_fails_queued_commands_and_refuses_new_ones_until_reopened() {
    let queues = CommandQueues::new(1);
    let (job, mut response) = write(0);
    assert_eq!(
        queues.push_write(job),
        Ok(()),
        "commands are accepted before the first task starts"
    );
    let first = queues.open();
    queues.close(first);
    assert_eq!(
        response.try_recv(),
        Err(oneshot::error::TryRecvError::Closed)
    );
    assert_eq!(queues.push_write(write(0).0), Err(EnqueueError::Closed));
    let second = queues.open();
    queues.push_write(write(0).0).unwrap();
    queues.close(first);
    assert_eq!(
        queues.depths(),
        [(1, 0)],
        "an old task must not close the queues of its successor"
    );
    assert_eq!(take(&queues, first), None, "an old task gets no commands");
    assert_eq!(take(&queues, second), Some("w0".into()));
}

#[tokio::test]
async fn waiting_task_is_woken_by_a_command_and_by_a_newer_task() {
    let queues = Arc::new(CommandQueues::new(1));
    let generation = queues.open();
    let waiting = |generation| {
        let queues = Arc::clone(&queues);
        tokio::spawn(async move { queues.take(generation).await.is_some() })
    };
    let first = waiting(generation);
    tokio::task::yield_now().await;
    queues.push_read(read(0)).unwrap();
    assert!(first.await.unwrap());
    let second = waiting(generation);
    tokio::task::yield_now().await;
    queues.open();
    assert!(!second.await.unwrap());
}

//! Fills the replicated state of one node, and measures the node's peak memory when it has written
//! a snapshot.

use super::{metric, row, start};
use crate::counters::memory_mb;
use crate::{labkeeper, load};
use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use labkeeper_machine::COMMANDS_MAX;
use labkeeper_machine::documents::{
    DOCUMENTS_MAX, IMAGE_BYTES_MAX, IMAGES_BYTES_MAX, TEXT_BYTES_MAX,
};
use labkeeper_machine::logbook::{LOGBOOK_BYTES_MAX, NOTE_TEXT_BYTES_MAX};
use labkeeper_machine::runs::{ALL_RUNS_BYTES_MAX, RUN_BYTES_MAX};
use labkeeper_proto::v1;
use labkeeper_proto::v1::document_service_client::DocumentServiceClient;
use labkeeper_proto::v1::logbook_service_client::LogbookServiceClient;
use labkeeper_proto::v1::run_service_client::RunServiceClient;
use labkeeper_tests::harness::wait;
use labkeeper_tests::{Client, Lab, Setup};
use std::path::Path;
use std::time::Duration;

const PROGRAMS: usize = ALL_RUNS_BYTES_MAX / RUN_BYTES_MAX;
/// The room that a note, a screen or an image needs beside its filler. A note needs the most: 256
/// bytes and its author.
const OVERHEAD_BYTES: usize = 300;
/// The largest result of a run's step.
const STEP_BYTES: usize = 16 << 10;
/// A snapshot follows after at most 20,000 log entries. This allows 15 ms for each.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn measure(dir: &Path) -> anyhow::Result<String> {
    let (mut cluster, client) = start(
        Setup::new(1, (0..PROGRAMS).fold(labkeeper::lab()?, add_program)),
        dir,
    )
    .await?;
    let node = cluster.nodes[0].process()?.id();
    let setpoints = load::Client::Labkeeper(client.commands(), labkeeper::COMMITTED_ONLY);
    load::send_many(&setpoints, COMMANDS_MAX as u64).await?;
    // A node makes this backup after a minute. With a full state, it would have a peak of its own.
    wait::until("the first automatic backup", TIMEOUT, || async {
        ensure!(
            metric(&client, "labkeeper_backup_last_success_timestamp_seconds").await? > 0.0,
            "there is no backup"
        );
        Ok(())
    })
    .await?;
    fill_logbook(&client).await.context("filling the logbook")?;
    fill_screens(&client).await.context("saving screens")?;
    futures::future::try_join_all((0..PROGRAMS).map(|n| fill_run(&client, n)))
        .await
        .context("filling the run journals")?;
    let full_at = metric(&client, "labkeeper_raft_applied_index").await? as u64;
    let before = memory_mb(node, "VmRSS")?;
    let snapshots = cluster.nodes[0].data_dir().join("snapshot");
    let size = wait::until("a snapshot of the full state", TIMEOUT, || async {
        // No call requests a snapshot. Each of these setpoints adds one log entry.
        for n in 0..load::TAGS {
            setpoints.clone().send(n).await?;
        }
        snapshot_mb(&snapshots, full_at)
    })
    .await?;
    let peak = memory_mb(node, "VmHWM")?;
    cluster.finish()?;
    let result = format!(
        "{:.1} times the snapshot ({peak:.0} and {size:.0} MB; {before:.0} MB resident before it)",
        peak / size
    );
    Ok(row(
        "peak memory for a snapshot of a full state",
        &result,
        "2.5 times",
    ))
}

/// Adds a program to the segment without an owner. It never runs, so its code need not exist.
fn add_program(lab: Lab, n: usize) -> Lab {
    lab.text(&format!(
        "\n[devices.program-{n}]\nsegment = 'bench'\ndriver = 'python'\nlink = 'none'\ncode = 'sweep 1.0.0'\n\
         digest = '0123456789abcdef0123456789abcdef'\nclass = 'Sweep'\ntags.position = {{ type = 'f64' }}\n"
    ))
}

/// Returns a text of `bytes` bytes that differs from every other one.
fn filler(bytes: usize) -> String {
    uuid::Uuid::now_v7()
        .simple()
        .to_string()
        .chars()
        .cycle()
        .take(bytes)
        .collect()
}

async fn fill_logbook(client: &Client) -> anyhow::Result<()> {
    let notes = futures::stream::iter(
        0..LOGBOOK_BYTES_MAX / (NOTE_TEXT_BYTES_MAX + OVERHEAD_BYTES),
    )
    .map(|_| async move {
        let content = v1::NoteContent {
            text: filler(NOTE_TEXT_BYTES_MAX),
            ..Default::default()
        };
        let request = v1::AddNoteRequest {
            content: Some(content),
            actor: "bench".into(),
            ..Default::default()
        };
        LogbookServiceClient::new(client.channel())
            .add_note(request)
            .await?;
        anyhow::Ok(())
    });
    notes.buffer_unordered(load::IN_FLIGHT).try_collect().await
}

/// Saves every screen twice, which also fills the space for earlier revisions.
async fn fill_screens(client: &Client) -> anyhow::Result<()> {
    for n in (0..DOCUMENTS_MAX).chain(0..DOCUMENTS_MAX) {
        let mut request = v1::SaveDocumentRequest {
            kind: "screen".into(),
            name: format!("screen-{n}"),
            text: format!(
                "[[cards]]\ntype = 'text'\ntext = '{}'\n",
                filler(TEXT_BYTES_MAX - OVERHEAD_BYTES)
            ),
            id: uuid::Uuid::now_v7().to_string(),
            actor: "bench".into(),
            ..Default::default()
        };
        if n < IMAGES_BYTES_MAX / IMAGE_BYTES_MAX {
            let image = format!(
                "<svg xmlns='http://www.w3.org/2000/svg' id='s{n}'>{}</svg>",
                " ".repeat(IMAGE_BYTES_MAX - OVERHEAD_BYTES)
            );
            request.text += "[[cards]]\ntype = 'drawing'\nimage = 'rig.svg'\n";
            request.images.insert("rig.svg".into(), image.into_bytes());
        }
        DocumentServiceClient::new(client.channel())
            .save_document(request)
            .await?;
    }
    Ok(())
}

async fn fill_run(client: &Client, program: usize) -> anyhow::Result<()> {
    for number in 0..(RUN_BYTES_MAX / (STEP_BYTES + OVERHEAD_BYTES)) as u32 {
        let result = format!("\"{}\"", filler(STEP_BYTES - 2));
        let request = v1::AppendRunRequest {
            device: format!("program-{program}"),
            run: "run".into(),
            attempt: 1,
            writer: "bench".into(),
            step: Some(v1::RunStep {
                number,
                kind: "once".into(),
                state: "done".into(),
                result,
                ..Default::default()
            }),
            actor: "bench".into(),
            ..Default::default()
        };
        RunServiceClient::new(client.channel())
            .append_run(request)
            .await?;
    }
    Ok(())
}

/// Returns the size of a complete snapshot file that covers the log up to `index`. The file's name
/// starts with its last index.
fn snapshot_mb(dir: &Path, index: u64) -> anyhow::Result<f64> {
    let last_index = |name: &str| {
        name.strip_suffix(".snap")?
            .split('-')
            .next()?
            .parse::<u64>()
            .ok()
    };
    let file = std::fs::read_dir(dir)?
        .flatten()
        .find(|file| last_index(&file.file_name().to_string_lossy()) >= Some(index));
    Ok(file
        .with_context(|| format!("no snapshot covers entry {index}"))?
        .metadata()?
        .len() as f64
        / 1e6)
}

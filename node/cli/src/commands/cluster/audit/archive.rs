//! Downloads, verifies and restores the audit archive of a backup. It is a directory beside the
//! backup file. Backups share it, so each one downloads only the new entries.

use super::row::AuditRow;
use super::{PAGE_SIZE, chain_rows, fetch_complete_page, warn_of_gap};
use crate::client::Client;
use crate::error::CliError;
use crate::output::note;
use labkeeper_audit::{BLOCK_ENTRIES, Block, Numbers, Store, copies};
use labkeeper_machine::Machine;
use labkeeper_model::ErrorCode;
use std::io;
use std::path::Path;
use std::sync::Arc;

/// Progress is shown after this many entries, which take a few seconds on a local network.
const PROGRESS_ENTRIES: u64 = 100_000;

fn parent_of(file: &Path) -> &Path {
    file.parent()
        .filter(|parent| !parent.as_os_str().is_empty())
        .unwrap_or(Path::new("."))
}

/// Prints which entries an archive has.
fn describe(dir: &Path, store: &Store, numbers: Numbers) {
    let (first, last) = numbers.into_inner();
    note(format!(
        "{}: the archive of the audit entries {first} to {last}; keep it with the backup",
        dir.display()
    ));
    for gap in store.index().missing(first, last) {
        note(format!(
            "warning: {} lacks the audit entries {} to {}",
            dir.display(),
            gap.start(),
            gap.end()
        ));
    }
}

/// Downloads the entries that precede those in a backup.
pub(crate) async fn download(
    client: &Client,
    file: &Path,
    state: &Machine,
) -> Result<(), CliError> {
    let recent = Block::of_state(state).without_tail();
    let Some(site_id) = state.site_id().filter(|_| recent.first() > 1) else {
        return Ok(());
    };

    let dir = parent_of(file).join(copies::dir_name(site_id));
    let failed = |error: io::Error| {
        CliError::failed(
            ErrorCode::BackupFailed,
            format!("{}: {error}", dir.display()),
        )
    };

    let store = Store::at(&dir).map_err(failed)?;
    store
        .index()
        .headers()
        .rev()
        .try_for_each(|header| store.check(header).map(drop))
        .map_err(failed)?;
    store.add_committed(&recent).map_err(failed)?;

    let missing = store.index().missing(1, recent.last());
    for numbers in missing {
        let (mut from, last) = numbers.into_inner();
        while from <= last {
            let page = fetch_complete_page(client, from, PAGE_SIZE).await?;
            warn_of_gap(from, &page);
            let rows = chain_rows(page);
            let Some(first) = rows
                .first()
                .filter(|row| row.number >= from && row.number <= last)
            else {
                break;
            };

            let block = to_block(first, &rows).map_err(|error| failed(io::Error::other(error)))?;
            let block = block.slice(first.number, first.number.next_multiple_of(BLOCK_ENTRIES));
            store.add(&block).map_err(failed)?;
            from = block.last() + 1;
            if block.last().is_multiple_of(PROGRESS_ENTRIES) {
                note(format!("audit entry {} of {}", block.last(), recent.last()));
            }
        }
    }

    describe(
        &dir,
        &store,
        store.index().expected_from().unwrap_or(1)..=recent.last(),
    );
    Ok(())
}

fn to_block(first: &AuditRow, rows: &[AuditRow]) -> Result<Block, String> {
    let entries = rows
        .iter()
        .map(|row| row.entry().map(Arc::new))
        .collect::<Result<Vec<_>, String>>()?;
    Ok(Block {
        hash_before: first.previous_hash()?,
        entries,
    })
}

/// Verifies the archives beside a backup that have its hash chain.
///
/// # Errors
/// Fails if one of their files is damaged.
pub(crate) fn verify(file: &Path, state: &Machine) -> Result<(), CliError> {
    let recent = Block::of_state(state);
    if recent.first() == 1 {
        return Ok(());
    }

    let mut is_found = false;
    for dir in copies::find_in(parent_of(file)).unwrap_or_default() {
        let Ok(store) = Store::at(&dir)
            .inspect_err(|error| note(format!("warning: {}: {error}", dir.display())))
        else {
            continue;
        };

        let remedy = "Delete that file, and make a new backup in the same directory.";
        let damaged = |error: io::Error| {
            CliError::usage(
                ErrorCode::BackupInvalid,
                format!("{}/{error}", dir.display()),
                remedy,
            )
        };
        if let Some(numbers) = store.verify_up_to(&recent).map_err(damaged)? {
            describe(&dir, &store, numbers);
            is_found = true;
        }
    }

    if !is_found {
        note(format!(
            "warning: no audit archive is beside {}, so its audit log starts at entry {}",
            file.display(),
            recent.first()
        ));
    }
    Ok(())
}

/// Creates the archive of a restored site from those beside the backup and in the data directory. A
/// failure is only a warning, because it must not keep a lab from regaining control.
pub(crate) fn restore(file: &Path, state: &Machine, data_dir: &Path, new_site_id: [u8; 16]) {
    let recent = Block::of_state(state).without_tail();
    if recent.entries.is_empty() {
        return;
    }

    let dir = data_dir.join(copies::dir_name(new_site_id));
    let store = match Store::at(&dir).and_then(|store| store.add(&recent).map(|()| store)) {
        Ok(store) => store,
        Err(error) => {
            return note(format!(
                "warning: the audit archive was not restored: {}: {error}",
                dir.display()
            ));
        }
    };

    for failure in [parent_of(file), data_dir]
        .into_iter()
        .flat_map(|parent| store.import_all(parent))
    {
        note(format!(
            "warning: cannot import audit entries from {failure}"
        ));
    }

    for gap in store.index().missing(1, recent.last()) {
        let first = gap.start();
        let last = gap.end();
        let data_dir = data_dir.display();
        note(format!(
            "warning: the audit entries {first} to {last} were not found; if an archive has them, copy it into {data_dir}"
        ));
    }
}

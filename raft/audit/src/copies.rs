//! Finds, verifies and imports other archive directories: those of backups, and those of the site
//! before a restore.
//!
//! A restore forks the hash chain, so each site id has its own directory. Another directory is
//! trusted only up to a hash that it shares with this chain. That hash covers all earlier entries.

use crate::block::Block;
use crate::file::{self, invalid};
use crate::index::Numbers;
use crate::store::Store;
use labkeeper_machine::chain::GENESIS;
use labkeeper_proto::convert::uuid_text;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

const DIR_PREFIX: &str = "audit-";

/// Returns the name of a site's archive directory.
pub fn dir_name(site_id: [u8; 16]) -> String {
    format!("{DIR_PREFIX}{}", uuid_text(site_id))
}

/// Returns the archive directories in `parent`.
pub fn find_in(parent: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(parent)?.collect::<io::Result<Vec<_>>>()?;
    let named = entries
        .iter()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(DIR_PREFIX));

    Ok(named
        .map(std::fs::DirEntry::path)
        .filter(|path| path.is_dir())
        .collect())
}

impl Store {
    /// Copies the missing entries up to number `last` from an archive of the same chain. An
    /// unreadable file does not stop the others.
    pub fn copy_from(&self, source: &Self, last: u64) -> io::Result<()> {
        let files = source.index();
        let mut result = Ok(());

        // The newest file comes first, so that each file is checked against its successor.
        for header in files.headers().rev().filter(|header| header.last <= last) {
            if self.index().missing(header.first, header.last).is_empty() {
                continue;
            }

            match source.read_verified(header) {
                Ok(block) => self.add(&block)?,
                Err(error) => result = Err(invalid(format!("{}: {error}", file::name(header)))),
            }
        }

        result
    }

    /// Copies the missing entries from any archive, as far as it has the same chain.
    pub fn import(&self, source: &Self) -> io::Result<()> {
        let own = self.index();
        let other = source.index();

        let known: BTreeSet<&Vec<u8>> = own
            .headers()
            .flat_map(|header| [&header.hash_before, &header.last_hash])
            .collect();
        let shared = other
            .headers()
            // Entries without hashes end in `GENESIS` in every chain, so that value proves nothing.
            .rfind(|header| header.last_hash != GENESIS && known.contains(&header.last_hash));

        self.copy_from(source, shared.map_or(0, |header| header.last))
    }

    /// Checks up to `count` files, and sets the damaged ones aside. `seed` selects the files.
    pub fn check_sample(&self, count: u64, seed: u64) -> io::Result<()> {
        let index = self.index();
        let step = (index.files.len() as u64).div_ceil(count.max(1));

        for (header, _) in index
            .headers()
            .rev()
            .zip(0_u64..)
            .filter(|(_, position)| position % step == seed % step)
        {
            self.check(header)?;
        }

        Ok(())
    }

    /// Imports all archive directories in `parent`. Returns a text for each one that has failed.
    pub fn import_all(&self, parent: &Path) -> Vec<String> {
        let import = |dir: &PathBuf| Self::at(dir).and_then(|source| self.import(&source));

        match find_in(parent) {
            Ok(dirs) => dirs
                .iter()
                .filter_map(|dir| {
                    import(dir)
                        .err()
                        .map(|error| format!("{}: {error}", dir.display()))
                })
                .collect(),
            Err(error) => vec![format!("{}: {error}", parent.display())],
        }
    }

    /// Verifies the files up to the newest one that matches a state, and changes nothing. Returns
    /// their range, or `None` if the archive has another chain.
    ///
    /// # Errors
    /// Names the first file that is damaged.
    pub fn verify_up_to(&self, state: &Block) -> io::Result<Option<Numbers>> {
        let index = self.index();

        let shared = index.headers().rfind(|header| {
            state
                .hash_at(header.last)
                .is_some_and(|hash| header.last_hash == hash)
        });
        let Some(last) = shared.map(|header| header.last) else {
            return Ok(None);
        };

        for header in index.headers().take_while(|header| header.last <= last) {
            self.read_verified(header)
                .map_err(|error| invalid(format!("{}: {error}", file::name(header))))?;
        }

        Ok(index.expected_from().map(|first| first..=last))
    }
}

//! Logs every write that the plant receives, with its time and sender, in the order of processing.
//!
//! Tests read the log to detect two owners that control one device, a write after a lease has
//! ended, or a write that should never have been sent. A write is therefore logged before its
//! response is sent, whether or not it was applied. Connections to a single-connection device are
//! logged too, because a new connection disconnects the owner.

use crate::modbus::RawData;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;

/// The maximum number of records in memory. At about 200 bytes each, that is 20 MB. The file has
/// all of them.
const RECORDS_MAX: usize = 100_000;

/// The outcome of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriteOutcome {
    /// The device applied the value.
    Applied,
    /// The device refused the write with an exception.
    Refused,
    /// A fault dropped the write. It was not applied and got no response.
    Ignored,
}

/// One write request. The file has one JSON object per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRecord {
    /// When the write arrived, in nanoseconds since 1970 (UTC), by the clock of the plant's host.
    pub time_unix_ns: i64,
    /// The address and port of the sender.
    pub peer: String,
    /// The name of the target device.
    pub device: String,
    /// The device's unit identifier.
    pub unit: u8,
    /// Modbus function: 5, 6, 15, 16 or 22.
    pub function: u8,
    /// `coil` or `holding`.
    pub table: String,
    /// The start address, zero-based.
    pub address: u16,
    /// The values: booleans for coils, raw words for holding registers.
    pub values: RawData,
    pub outcome: WriteOutcome,
    /// The epoch with which the connection has claimed the device. For a claim, it is the claimed
    /// epoch. `null` if there was no claim.
    pub epoch: Option<u64>,
    /// Whether the write is a claim of the device's fence.
    pub claim: bool,
    /// When the write was processed, in nanoseconds of the boot clock of the plant's host.
    pub time_boot_ns: u64,
    /// For a line instrument, the received line. Function, table, address and values are then zero
    /// or empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<String>,
}

/// A connection to a single-connection device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionRecord {
    /// When the connection was accepted, in nanoseconds since 1970 (UTC).
    pub time_unix_ns: i64,
    /// The address and port of the client.
    pub peer: String,
    /// The device, or the first of the devices at its address.
    pub device: String,
}

/// The log, kept in memory and optionally in a file.
#[derive(Debug, Default)]
pub(super) struct WriteLog {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    records: VecDeque<WriteRecord>,
    connections: VecDeque<ConnectionRecord>,
    file: Option<File>,
}

impl WriteLog {
    /// Opens a log that also appends to the file at `path`, if one is given.
    pub(super) fn open(path: Option<&Path>) -> io::Result<Self> {
        let file = path
            .map(|path| OpenOptions::new().create(true).append(true).open(path))
            .transpose()?;
        Ok(Self {
            inner: Mutex::new(Inner {
                file,
                ..Inner::default()
            }),
        })
    }

    /// Appends a record. When this returns, the line has been passed to the operating system, so it
    /// survives a crash of the process. Blocking is acceptable here, because the write is short and
    /// goes to a local file.
    pub(super) fn append(&self, record: WriteRecord) {
        let mut inner = self.inner.lock();
        if let Some(file) = &mut inner.file {
            let line = serde_json::to_string(&record).map(|line| line + "\n");
            if let Err(error) = line
                .map_err(io::Error::from)
                .and_then(|line| file.write_all(line.as_bytes()))
            {
                tracing::error!(%error, "the plant's write log cannot be written");
            }
        }
        push_bounded(&mut inner.records, record);
    }

    /// Records a connection, in memory only.
    pub(super) fn record_connection(&self, record: ConnectionRecord) {
        push_bounded(&mut self.inner.lock().connections, record);
    }

    /// Returns the connections, oldest first.
    pub(super) fn connections(&self) -> Vec<ConnectionRecord> {
        self.inner.lock().connections.iter().cloned().collect()
    }

    /// Returns the records in memory, oldest first.
    pub(super) fn records(&self) -> Vec<WriteRecord> {
        self.inner.lock().records.iter().cloned().collect()
    }
}

fn push_bounded<T>(records: &mut VecDeque<T>, record: T) {
    if records.len() == RECORDS_MAX {
        records.pop_front();
    }
    records.push_back(record);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_file_is_appended_to_with_one_json_object_per_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("writes.jsonl");
        let record = |address, values| WriteRecord {
            time_unix_ns: 1,
            peer: "127.0.0.1:40000".into(),
            device: "chiller-1".into(),
            unit: 1,
            function: 6,
            table: "holding".into(),
            address,
            values,
            outcome: WriteOutcome::Applied,
            epoch: (address == 1).then_some(7),
            claim: false,
            time_boot_ns: 2,
            line: None,
        };
        let records = [
            record(1, RawData::Words(vec![7, 8])),
            record(2, RawData::Bits(vec![true])),
        ];
        for record in &records {
            WriteLog::open(Some(&path)).unwrap().append(record.clone());
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let parsed: Vec<WriteRecord> = text
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect();
        assert_eq!(parsed, records);
        assert!(text.starts_with(r#"{"time_unix_ns":1,"peer":"127.0.0.1:40000","device":"chiller-1","unit":1,"function":6,"table":"holding","address":1,"values":[7,8],"outcome":"applied","epoch":7,"claim":false,"time_boot_ns":2}"#), "{text}");
    }
}

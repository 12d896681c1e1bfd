//! A sink that forwards the history to a PostgreSQL database.
//!
//! ```text
//!   lock ─► read the positions ─► read newer samples ─► upsert one row per tag and time ─► update the positions ─► commit
//! ```
//!
//! The positions are stored in the database. They are updated with the rows, in one transaction
//! under one lock. So any node can resume where the last one stopped, and two nodes that act as
//! leader write no duplicates.

use super::columns::Columns;
use super::follow::{SampleReader, SinkTarget, follow};
use super::postgres_tls::{connector, describe_connect_error};
use super::sslmode::{self, TlsOptions};
use super::{Sink, pgpass};
use crate::secret;
use labkeeper_api::error::describe_error;
use labkeeper_history::StreamId;
use labkeeper_history::sources::Positions;
use labkeeper_host::task::{spawn, spawn_blocking};
use labkeeper_model::Epoch;
use labkeeper_recorder::FollowBatch;
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_postgres::config::{ChannelBinding, Host, SslMode};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::ToSql;
use tokio_postgres::{Client, Config, Error, Transaction};
use tokio_util::task::AbortOnDropHandle;

/// The timeouts for connecting and for a response.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a transaction sends a statement while it waits for the disk. It is a third of the idle
/// timeout in [`LOCK`].
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum size of the password file.
const PASSWORDS_BYTES_MAX: u64 = 64 * 1024;

/// Allows one writer at a time. The lock id is arbitrary, and unlikely to be used by other
/// programs.
///
/// By default, the server keeps the transaction of a frozen leader, and with it the lock, for
/// hours. The idle timeout ends it. The lock timeout is longer, so that the successor outwaits a
/// frozen leader. It is shorter than [`RESPONSE_TIMEOUT`], so that the error names the lock. The
/// settings are local to the transaction, so that they also work through a connection pooler.
const LOCK: &str = "
    set local idle_in_transaction_session_timeout = '15s';
    set local lock_timeout = '20s';
    set local synchronous_commit = on;
    select pg_advisory_xact_lock(7021884)";
/// The name and the columns of each table. An existing table may also be partitioned, or be a
/// TimescaleDB hypertable.
const TABLES: [(&str, &str); 2] = [
    (
        "labkeeper_samples",
        "time timestamptz not null, tag text not null, value double precision, text text, quality text not null, unit text, primary key (tag, time)",
    ),
    (
        "labkeeper_positions",
        "site text, sink text, segment text, epoch bigint, next bigint, primary key (site, sink, segment, epoch)",
    ),
];
const HAS_TABLE: &str = "select to_regclass($1::text) is not null";
/// A table that was created before version 0.6 has no column for the unit.
const HAS_UNIT_COLUMN: &str = "
    select exists (select from pg_attribute where attrelid = to_regclass('labkeeper_samples') and attname = 'unit')";
const ADD_UNIT_ADVICE: &str = "its table stores no units; to add them to new rows, run: alter table labkeeper_samples add column unit text;";
/// Checks that the tables are unused, or that one of the given site ids has written to them.
const IS_OWN_DATABASE: &str =
    "select coalesce(bool_or(site = any($1::text[])), true) from labkeeper_positions";
const SELECT_POSITIONS: &str =
    "select segment, epoch, next from labkeeper_positions where site = $1 and sink = $2";
const UPSERT_POSITION: &str = "
    insert into labkeeper_positions values ($1, $2, $3, $4, $5) on conflict (site, sink, segment, epoch) do update set next = excluded.next";

/// Returns the statement that stores samples. If several have the same time, the last one wins, as
/// in the rest of the history.
fn upsert_statement(has_unit_column: bool) -> String {
    let (unit, update_unit) = if has_unit_column {
        (", unit", ", unit = excluded.unit")
    } else {
        ("", "")
    };

    format!(
        "insert into labkeeper_samples (time, tag, value, text, quality{unit})
            select distinct on (tag, time) time, tag, value, text, quality{unit}
                from unnest($1::timestamptz[], $2::text[], $3::float8[], $4::text[], $5::text[], $6::text[])
                    with ordinality as incoming (time, tag, value, text, quality, unit, n)
                order by tag, time, n desc
            on conflict (tag, time) do update
                set value = excluded.value, text = excluded.text, quality = excluded.quality{update_unit}"
    )
}

/// Forwards the history for as long as the connection lasts.
pub(super) async fn run(sink: &Sink) -> Result<(), String> {
    let (url, tls) = sslmode::split_url(&sink.spec.postgres)?;
    let mut config: Config = url.parse().map_err(describe_error)?;
    config
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_user_timeout(RESPONSE_TIMEOUT)
        .keepalives_idle(RESPONSE_TIMEOUT)
        .application_name("labkeeper");

    if let Some(name) = &sink.spec.password {
        config.password(secret::decrypt(&sink.cluster, name)?);
    } else if let Some(password) = password(&config, sink.passwords.postgres.as_deref()).await? {
        config.password(password);
    }

    let (mut client, _connection) = connect(config, tls).await?;
    let stored_positions = initialize(sink, &mut client).await?;
    follow(
        sink,
        Database {
            sink,
            client,
            stored_positions,
        },
    )
    .await
}

/// Makes the connection attempts that `sslmode` asks for. Returns the client, and the task that
/// runs its connection.
async fn connect(
    mut config: Config,
    tls: TlsOptions,
) -> Result<(Client, AbortOnDropHandle<Result<(), Error>>), String> {
    let connector = connector(&tls).await?;
    // Channel binding fails behind a proxy that has its own certificate, so it is used only if the
    // URL requires it.
    if config.get_channel_binding() == ChannelBinding::Prefer {
        config.channel_binding(ChannelBinding::Disable);
    }

    let mut message = String::new();
    for mode in tls.attempts {
        config.ssl_mode(mode);
        let attempt = timeout(2 * CONNECT_TIMEOUT, config.connect(connector.clone())).await;
        let reason = match attempt.map_err(|_| "timed out connecting to the database")? {
            Ok((client, connection)) => {
                return Ok((client, AbortOnDropHandle::new(spawn(connection))));
            }
            Err(error) => describe_connect_error(&error),
        };

        let with = if mode == SslMode::Disable {
            "without"
        } else {
            "with"
        };
        message = if message.is_empty() || message == reason {
            reason
        } else {
            format!("{message}; {with} TLS: {reason}")
        };
    }

    Err(message)
}

/// Waits for the server's response, for a limited time.
async fn with_timeout<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, String> {
    match timeout(RESPONSE_TIMEOUT, request).await {
        Ok(Err(error)) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => {
            Err("timed out waiting for a lock that another database session holds; find that session in pg_stat_activity".to_owned())
        }
        Ok(result) => result.map_err(describe_error),
        Err(_) => Err(format!("the database did not respond within {} s", RESPONSE_TIMEOUT.as_secs())),
    }
}

struct Database<'s> {
    sink: &'s Sink,
    client: Client,
    /// The positions as they were last read or written.
    stored_positions: Positions,
}

impl SinkTarget for Database<'_> {
    fn positions(&self) -> Positions {
        self.stored_positions.clone()
    }

    async fn write(&mut self, batches: Vec<FollowBatch>) -> Result<bool, String> {
        let transaction = with_timeout(self.client.transaction()).await?;
        with_timeout(transaction.batch_execute(LOCK)).await?;
        let positions = read_positions(self.sink, &transaction).await?;

        // Another node has written to the database. Two nodes may briefly both act as leader.
        if self.stored_positions != positions {
            with_timeout(transaction.commit()).await?;
            self.stored_positions = positions;
            return Ok(false);
        }

        let next: Positions = batches
            .iter()
            .flat_map(|batch| batch.positions.clone())
            .collect();
        upsert_samples(self.sink, &transaction, batches).await?;
        for (StreamId { segment, epoch }, next) in &next {
            let numbers = [epoch.0, *next].map(|number| i64::try_from(number).unwrap_or(i64::MAX));
            let row: [&(dyn ToSql + Sync); 5] = [
                &self.sink.site,
                &self.sink.name.as_str(),
                segment,
                &numbers[0],
                &numbers[1],
            ];
            with_timeout(transaction.execute(UPSERT_POSITION, &row)).await?;
        }

        with_timeout(transaction.commit()).await?;
        self.stored_positions.extend(next);
        Ok(true)
    }
}

/// Creates the missing tables, and returns the stored positions. If both tables exist, the user
/// needs no permission to create tables.
async fn initialize(sink: &Sink, client: &mut Client) -> Result<Positions, String> {
    let transaction = with_timeout(client.transaction()).await?;
    with_timeout(transaction.batch_execute(LOCK)).await?;

    for (table, columns) in TABLES {
        let exists: bool = with_timeout(transaction.query_one(HAS_TABLE, &[&table]))
            .await?
            .try_get(0)
            .map_err(describe_error)?;
        if !exists {
            let create = format!("create table {table} ({columns})");
            with_timeout(transaction.batch_execute(&create)).await.map_err(|reason| {
                let remedy = "create it as the history guide shows, and grant select, insert and update on it";
                format!("cannot create the table {table}: {reason}; {remedy}")
            })?;
        }
    }

    let positions = read_positions(sink, &transaction).await?;
    with_timeout(transaction.commit()).await?;
    Ok(positions)
}

async fn read_positions(sink: &Sink, transaction: &Transaction<'_>) -> Result<Positions, String> {
    let rows =
        with_timeout(transaction.query(SELECT_POSITIONS, &[&sink.site, &sink.name.as_str()]))
            .await?;
    if rows.is_empty() {
        check_site(sink, transaction).await?;
    }

    let number = |number: i64| u64::try_from(number).unwrap_or(0);
    let position = |row: &tokio_postgres::Row| {
        let segment = row.try_get(0)?;
        let epoch = number(row.try_get(1)?);
        let next = number(row.try_get(2)?);
        Ok::<_, Error>((
            StreamId {
                segment,
                epoch: Epoch(epoch),
            },
            next,
        ))
    };

    rows.iter()
        .map(position)
        .collect::<Result<_, _>>()
        .map_err(describe_error)
}

/// Refuses tables that only other sites have written to, because the rows of tags with the same
/// name would mix. A restored site has a new id, and continues the history of its previous ids.
async fn check_site(sink: &Sink, transaction: &Transaction<'_>) -> Result<(), String> {
    let ids = sink.site_ids();
    let is_own: bool = with_timeout(transaction.query_one(IS_OWN_DATABASE, &[&ids]))
        .await?
        .try_get(0)
        .map_err(describe_error)?;
    if is_own {
        return Ok(());
    }

    let remedy = "configure another database, or delete the rows of labkeeper_positions if this site replaces the other one";
    Err(format!(
        "the database has the history of another site; {remedy}"
    ))
}

/// Returns whether the table of samples can store units, and tells the user if it cannot. Each
/// transaction asks again, so a new column is used at once.
async fn check_unit_column(sink: &Sink, transaction: &Transaction<'_>) -> Result<bool, String> {
    let has_column: bool = with_timeout(transaction.query_one(HAS_UNIT_COLUMN, &[]))
        .await?
        .try_get(0)
        .map_err(describe_error)?;

    sink.set_advice(if has_column { "" } else { ADD_UNIT_ADVICE });
    Ok(has_column)
}

/// Reads the batches on a blocking thread, and upserts their samples in order.
async fn upsert_samples(
    sink: &Sink,
    transaction: &Transaction<'_>,
    batches: Vec<FollowBatch>,
) -> Result<(), String> {
    let upsert = upsert_statement(check_unit_column(sink, transaction).await?);

    // The reader prepares the next statements while the server executes one.
    let (sender, mut statements) = mpsc::channel::<Columns>(2);
    let reader = SampleReader::new(sink);
    let reading = spawn_blocking(move || {
        let send = |columns: Columns| {
            sender
                .blocking_send(columns)
                .map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))
        };

        let mut columns = Columns::default();
        for batch in &batches {
            // The table's key removes the samples that a file repeats.
            reader.read(batch, None, |series, samples, _| {
                for sample in &samples {
                    columns.push(series, sample);
                    if columns.is_full() {
                        send(std::mem::take(&mut columns))?;
                    }
                }
                Ok(())
            })?;
        }

        if columns.is_empty() {
            Ok(())
        } else {
            send(columns)
        }
    });

    loop {
        match timeout(KEEP_ALIVE_INTERVAL, statements.recv()).await {
            Ok(Some(columns)) => {
                with_timeout(transaction.execute(&upsert, &columns.parameters())).await?;
            }
            // The reader's error is returned, so that a partial read is not committed.
            Ok(None) => {
                return reading
                    .await
                    .map_err(describe_error)?
                    .map_err(describe_error);
            }
            Err(_) => with_timeout(transaction.batch_execute("select 1")).await?,
        }
    }
}

/// Looks up the database's password in this node's password file, if there is one.
async fn password(config: &Config, file: Option<&Path>) -> Result<Option<String>, String> {
    let Some(file) = file else { return Ok(None) };
    let read = secret::run_blocking(file, |file, credentials_dir| {
        secret::read_private_file(file, credentials_dir, PASSWORDS_BYTES_MAX)
    })
    .await;
    let passwords = read.map_err(|reason| format!("node.postgres_password_file: {reason}"))?;

    let host = config
        .get_hosts()
        .first()
        .map_or_else(String::new, |host| match host {
            Host::Tcp(host) => host.clone(),
            Host::Unix(_) => "localhost".to_owned(),
        });
    let port = config
        .get_ports()
        .first()
        .copied()
        .unwrap_or(5432)
        .to_string();
    let user = config.get_user().unwrap_or_default();
    let database = config.get_dbname().unwrap_or(user);

    Ok(pgpass::password(
        &passwords.unwrap_or_default(),
        [&host, &port, database, user],
    ))
}

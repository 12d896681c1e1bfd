//! Parses and validates `node.toml`, the configuration of one node.
//!
//! A [`NodeConfig`] needs no further validation. It is independent of the site configuration, so
//! segments are only names here.

use super::audit::AuditConfig;
use super::backup::BackupConfig;
use super::drivers::DriversConfig;
use super::encoding::read_text;
use super::finding::ConfigError;
use super::history::HistoryConfig;
use super::listen::{
    EpicsListen, check_conflicts, host_name, loopback_port, port, proxy, required_port,
};
use super::source::{Table, TomlSource};
use super::timing::Timing;
use super::values::{self, InvalidValue, is_host_port};
use labkeeper_model::{ErrorCode, Name};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use toml::de::DeValue;

/// The validated contents of `node.toml`. [`NodeConfig::load`] resolves relative paths against the
/// file's directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// The node's name, unique in the site.
    pub name: Name,
    /// The directory for the node's durable state.
    pub data_dir: PathBuf,
    /// The segments whose networks this host can reach. `"*"` means all segments.
    pub reach: Vec<String>,
    /// The listen address for clients and other nodes.
    pub listen_grpc: SocketAddr,
    /// The listen address for browsers.
    pub listen_http: SocketAddr,
    /// Whether the node accepts `init` and `join` only from its local administrator while it
    /// belongs to no site.
    pub closed: bool,
    /// A PEM certificate chain to present to browsers instead of the node's own certificate.
    pub http_cert: Option<PathBuf>,
    /// The private key for `http_cert`. Either both are set or neither is.
    pub http_key: Option<PathBuf>,
    /// Host names of this node, in addition to the system's host name and the advertised names.
    /// They are in lower case.
    pub names: Vec<String>,
    /// The proxies whose `X-Forwarded-For` header is trusted.
    pub proxies: Vec<IpAddr>,
    /// The listen address of the read-only view, if it is enabled.
    pub listen_view: Option<SocketAddr>,
    /// Whether the read-only view is served without authentication.
    pub view_for_anyone: bool,
    /// The loopback address at which metrics are served without authentication, if any.
    pub listen_metrics: Option<SocketAddr>,
    /// The address at which the node serves the tags that the site publishes over EPICS, if any.
    pub listen_epics: Option<EpicsListen>,
    /// The `host:port` at which clients and other nodes reach the gRPC server.
    pub advertise_grpc: String,
    /// The URL at which browsers reach the HTTP server, without a trailing slash.
    pub advertise_http: String,
    /// The `host:port` addresses of nodes to contact for discovery. They may include this node.
    pub seeds: Vec<String>,
    /// The source address for device connections on a host with several networks. If `None`, the
    /// operating system chooses it.
    pub field_source: Option<IpAddr>,
    /// Whether the node checks its paths to the devices.
    pub check_paths: bool,
    /// The file with the password for the site's mail server. It is read each time a mail is sent.
    pub mail_password_file: Option<PathBuf>,
    /// The file with database passwords, in `.pgpass` format. It is read at each use.
    pub postgres_password_file: Option<PathBuf>,
    /// The file with the password or token for the NATS server. It is read at each use.
    pub nats_password_file: Option<PathBuf>,
    /// The file with the password for MQTT brokers. It is read at each use.
    pub mqtt_password_file: Option<PathBuf>,
    /// The file with the CA certificates for MQTT brokers, used instead of the system's. It is read
    /// at each use.
    pub mqtt_ca_file: Option<PathBuf>,
    /// Heartbeat, election and lease timing.
    pub timing: Timing,
    /// Settings for the audit archive.
    pub audit: AuditConfig,
    /// Settings for automatic backups.
    pub backup: BackupConfig,
    /// Settings for Python drivers.
    pub drivers: DriversConfig,
    /// Settings for history storage.
    pub history: HistoryConfig,
}

impl NodeConfig {
    /// Reads and validates a file.
    ///
    /// # Errors
    /// Returns `config_unreadable` if the file cannot be read, or `config_invalid` with all errors
    /// if it is invalid.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        Self::parse_at(&read_text(path, ErrorCode::ConfigUnreadable)?, path)
    }

    /// Parses and validates the text of the file at `path`, and resolves relative paths from that
    /// file's folder.
    ///
    /// # Errors
    /// Returns `config_invalid` with all errors if the text is invalid.
    pub fn parse_at(text: &str, path: &Path) -> Result<Self, ConfigError> {
        let mut config = Self::parse(text, &path.display().to_string())?;
        if let Some(folder) = path.parent() {
            config.data_dir = folder.join(&config.data_dir);
            config.backup.dir = folder.join(&config.backup.dir);
            config.backup.history_dir = config.backup.history_dir.map(|dir| folder.join(dir));
            config.drivers.resolve_paths(folder);
            config.mail_password_file = config.mail_password_file.map(|file| folder.join(file));
            config.postgres_password_file =
                config.postgres_password_file.map(|file| folder.join(file));
            config.nats_password_file = config.nats_password_file.map(|file| folder.join(file));
            config.mqtt_password_file = config.mqtt_password_file.map(|file| folder.join(file));
            config.mqtt_ca_file = config.mqtt_ca_file.map(|file| folder.join(file));
            config.http_cert = config.http_cert.map(|file| folder.join(file));
            config.http_key = config.http_key.map(|file| folder.join(file));
            config.history.dir = folder.join(&config.history.dir);
        }

        Ok(config)
    }

    /// Parses and validates the text of a file. `file` is the name used in messages.
    ///
    /// # Errors
    /// Returns `config_invalid` with all errors if the text is invalid.
    pub fn parse(text: &str, file: &str) -> Result<Self, ConfigError> {
        let source = TomlSource::parse(file, text);
        let config = if source.is_readable() {
            read(&source)
        } else {
            None
        };

        match config {
            Some(config) if !source.has_errors() => Ok(config),
            _ => Err(ConfigError {
                code: ErrorCode::ConfigInvalid,
                findings: source.into_findings(),
            }),
        }
    }
}

fn read(source: &TomlSource<'_>) -> Option<NodeConfig> {
    let root = source.root();
    let node = required_table(&root, "node");
    let listen = required_table(&root, "listen");
    let advertise = root.table("advertise");
    let cluster = root.table("cluster");
    let timing_table = root.table("timing");
    let field = root.table("field");

    let name = node
        .as_ref()
        .and_then(|t| t.require("name", "\"cryo-a\"", values::name));
    let data_dir = node
        .as_ref()
        .and_then(|t| t.require("data_dir", "\"/var/lib/labkeeper\"", values::text));
    let reach = node.as_ref().and_then(|t| {
        t.require(
            "reach",
            "[\"*\"], or the segments that this machine can reach",
            values::list(reach_entry),
        )
    });
    let mail_password_file = node
        .as_ref()
        .and_then(|t| t.get("mail_password_file", file_path));
    let postgres_password_file = node
        .as_ref()
        .and_then(|t| t.get("postgres_password_file", file_path));
    let nats_password_file = node
        .as_ref()
        .and_then(|t| t.get("nats_password_file", file_path));
    let mqtt_password_file = node
        .as_ref()
        .and_then(|t| t.get("mqtt_password_file", file_path));
    let mqtt_ca_file = node.as_ref().and_then(|t| t.get("mqtt_ca_file", file_path));

    let grpc = listen
        .as_ref()
        .and_then(|t| required_port(t, "grpc", "\"0.0.0.0:7600\""));
    let http = listen
        .as_ref()
        .and_then(|t| required_port(t, "http", "\"0.0.0.0:7680\""));
    let closed = node
        .as_ref()
        .and_then(|t| t.get("closed", values::flag))
        .unwrap_or_default();
    let http_cert = listen.as_ref().and_then(|t| t.get("http_cert", file_path));
    let http_key = listen.as_ref().and_then(|t| t.get("http_key", file_path));
    let names = listen
        .as_ref()
        .and_then(|t| t.get("names", values::list(host_name)))
        .unwrap_or_default();
    let proxies = listen
        .as_ref()
        .and_then(|t| t.get("proxies", values::list(proxy)))
        .unwrap_or_default();
    let listen_view = listen
        .as_ref()
        .and_then(|t| t.get("view", |value| port(value, "\"0.0.0.0:7690\"")));
    let view_for_anyone = listen.as_ref().and_then(|t| {
        t.get(
            "view_for",
            values::keyword(&[(false, "token"), (true, "anyone")]),
        )
    });
    let listen_metrics = listen
        .as_ref()
        .and_then(|t| t.get("metrics", loopback_port));
    let listen_epics = listen.as_ref().and_then(EpicsListen::read);
    if let Some(listen) = &listen {
        check_conflicts(
            listen,
            &[
                ("grpc", grpc),
                ("http", http),
                ("view", listen_view),
                ("metrics", listen_metrics),
            ],
        );
    }

    let advertise_grpc = advertised(&root, advertise.as_ref(), "grpc", grpc, host_port)
        .or_else(|| grpc.map(|a| a.to_string()));
    let advertise_http = advertised(&root, advertise.as_ref(), "http", http, url)
        .or_else(|| http.map(|a| format!("http://{a}")));
    let seeds = cluster
        .as_ref()
        .and_then(|t| t.get("seeds", values::list(host_port)))
        .unwrap_or_default();
    let field_source = field.as_ref().and_then(|t| t.get("source", source_address));
    let check_paths = field
        .as_ref()
        .and_then(|t| t.get("check_paths", values::flag))
        .unwrap_or(true);

    let timing = Timing::read(timing_table.as_ref());
    let drivers = DriversConfig::read(&root);
    let history_table = root.table("history");
    let history = HistoryConfig::read(
        history_table.as_ref(),
        Path::new(data_dir.as_deref().unwrap_or_default()),
        reach.as_deref().unwrap_or_default(),
    );
    let audit = AuditConfig::read(root.table("audit"));
    let backup = BackupConfig::read(
        root.table("backup"),
        Path::new(data_dir.as_deref().unwrap_or_default()),
    );

    [
        node,
        listen,
        advertise,
        cluster,
        timing_table,
        field,
        history_table,
        Some(root),
    ]
    .into_iter()
    .flatten()
    .for_each(Table::finish);

    Some(NodeConfig {
        name: name?,
        data_dir: data_dir?.into(),
        reach: reach?,
        listen_grpc: grpc?,
        listen_http: http?,
        closed,
        http_cert,
        http_key,
        names,
        proxies,
        listen_view,
        view_for_anyone: view_for_anyone.unwrap_or_default(),
        listen_metrics,
        listen_epics,
        advertise_grpc: advertise_grpc?,
        advertise_http: advertise_http?,
        seeds,
        field_source,
        check_paths,
        mail_password_file,
        postgres_password_file,
        nats_password_file,
        mqtt_password_file,
        mqtt_ca_file,
        timing,
        audit,
        backup,
        drivers,
        history,
    })
}

/// Returns a required table, and reports an error if it is missing.
fn required_table<'s>(root: &Table<'s>, key: &'static str) -> Option<Table<'s>> {
    let table = root.table(key);
    if table.is_none() && !root.has(key) {
        root.error(
            key,
            InvalidValue::new("is missing", format!("add a table [{key}]")),
        );
    }
    table
}

/// Returns the configured advertise address. If there is none, the caller falls back to the listen
/// address. Reports an error if that would be a wildcard address.
fn advertised(
    root: &Table<'_>,
    table: Option<&Table<'_>>,
    key: &'static str,
    listen: Option<SocketAddr>,
    parser: fn(&DeValue<'_>) -> Result<String, InvalidValue>,
) -> Option<String> {
    let configured = table.and_then(|t| t.get(key, parser));
    let is_missing = table.is_none_or(|t| !t.has(key));
    if let (true, Some(listen)) = (is_missing, listen.filter(|a| a.ip().is_unspecified())) {
        let example = if key == "http" {
            "\"http://10.1.0.5:7680\""
        } else {
            "\"10.1.0.5:7600\""
        };
        let message = format!(
            "is missing, and listen.{key} = \"{listen}\" is a wildcard address, which cannot be advertised"
        );
        let invalid = InvalidValue::new(
            message,
            format!("add {key} = {example} under [advertise], or listen on one address"),
        );
        match table {
            Some(table) => table.error(key, invalid),
            None => root.error(&format!("advertise.{key}"), invalid),
        }
    }

    configured
}

fn reach_entry(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    if value.as_str() == Some("*") {
        Ok("*".to_owned())
    } else {
        values::name(value).map(|name| name.as_str().to_owned())
    }
}

/// Parses a path. Whether the file exists is checked only when it is read.
pub(super) fn file_path(value: &DeValue<'_>) -> Result<PathBuf, InvalidValue> {
    let text = values::text(value)?;
    if text.is_empty() {
        Err(InvalidValue::new(
            "is empty",
            "name a file, or leave it out",
        ))
    } else {
        Ok(text.into())
    }
}

/// Parses a source address. Whether this host has the address is checked only when it connects to a
/// device.
fn source_address(value: &DeValue<'_>) -> Result<IpAddr, InvalidValue> {
    let text = values::text(value)?;
    let invalid = |message: &str| {
        InvalidValue::new(
            format!("{text:?} {message}"),
            "use this host's address on the device network, like \"10.1.0.5\"",
        )
    };

    let address: IpAddr = text.parse().map_err(|_| invalid("is not an address"))?;
    if address.is_unspecified() || address.is_multicast() {
        Err(invalid("is not the address of a single host"))
    } else {
        Ok(address)
    }
}

fn host_port(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    let invalid = |message: &str| {
        InvalidValue::new(
            format!("{text:?} {message}"),
            "write it like \"10.1.0.5:7600\"",
        )
    };

    if !is_host_port(&text) {
        return Err(invalid("is not host:port"));
    }
    if is_unspecified(&text) {
        Err(invalid(
            "is a wildcard address, which cannot be connected to",
        ))
    } else {
        Ok(text)
    }
}

fn url(value: &DeValue<'_>) -> Result<String, InvalidValue> {
    let text = values::text(value)?;
    let invalid = |message: &str| {
        InvalidValue::new(
            format!("{text:?} {message}"),
            "write it like \"http://10.1.0.5:7680\"",
        )
    };

    let trimmed = text.trim_end_matches('/');
    let host = trimmed
        .strip_prefix("http://")
        .or_else(|| trimmed.strip_prefix("https://"));
    match host {
        Some(host) if is_unspecified(host) => Err(invalid(
            "is a wildcard address, which cannot be connected to",
        )),
        Some(host) if is_host_port(host) || is_host_port(&format!("{host}:80")) => {
            Ok(trimmed.to_owned())
        }
        _ => Err(invalid("is not the URL of a web server")),
    }
}

/// Checks whether the host part is `0.0.0.0` or `::`.
fn is_unspecified(host_port: &str) -> bool {
    let host = host_port
        .rsplit_once(':')
        .map_or(host_port, |(host, _)| host);
    host.trim_matches(['[', ']'])
        .parse()
        .is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;

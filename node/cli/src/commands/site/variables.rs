//! `labkeeper site import --epics`, `--opcua` and `--secop`: adds the variables of a device's
//! server to a site file.

use super::probe::variables::{browse, login, progress};
use crate::client::positive_duration;
use crate::error::CliError;
use labkeeper_config::{ImportResult, SiteFile, import_variables, parse_names, read_text};
use labkeeper_drivers::link::Link;
use labkeeper_drivers::variable::{BrowseRequest, Variable};
use labkeeper_model::site::{Access, DeviceSpec, DriverKind, SiteSpec, TagSpec};
use labkeeper_model::{ErrorCode, Name};
use std::path::PathBuf;
use std::time::Duration;

/// The other sources of an import.
const FILE_FLAGS: [&str; 3] = ["alarms", "tags", "registers"];

/// Options for importing the variables of a server.
#[derive(Debug, clap::Args)]
pub(super) struct VariableArgs {
    /// Text file with the names of an IOC's PVs, such as the output of `dbl`
    #[arg(long, value_name = "FILE", group = "CsvArgs")]
    epics: Option<PathBuf>,
    /// OPC UA node whose variables are imported, such as 'nsu=urn:plc;s=Tank', or i=85 for all
    #[arg(long, value_name = "NODE", group = "CsvArgs")]
    opcua: Option<String>,
    /// Import the parameters of a SECoP node, from all its modules or from the named ones
    #[arg(long, value_name = "MODULE,...", group = "CsvArgs", num_args = 0..=1, value_delimiter = ',')]
    secop: Option<Vec<String>>,
    /// OPC UA client certificate with its key, in PEM [default: a new one, which few servers trust]
    #[arg(long, value_name = "FILE", conflicts_with_all = FILE_FLAGS)]
    certificate: Option<PathBuf>,
    /// File with the password of the device's OPC UA user
    #[arg(long, value_name = "FILE", conflicts_with_all = FILE_FLAGS)]
    password_file: Option<PathBuf>,
    /// Make the tags writable if the server allows it, and import its commands; by default all tags
    /// are read-only
    #[arg(long, conflicts_with_all = FILE_FLAGS)]
    writable: bool,
    /// How long to wait for each response from the server
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = positive_duration, conflicts_with_all = FILE_FLAGS)]
    wait: Duration,
}

impl VariableArgs {
    /// Returns the driver and the names to browse, or `None` if the import has another source.
    fn source(&self) -> Result<Option<(DriverKind, Vec<String>)>, CliError> {
        if let Some(file) = &self.epics {
            let names = parse_names(&read_text(file, ErrorCode::SheetInvalid)?);
            if names.is_empty() {
                return Err(CliError::usage(
                    ErrorCode::SheetInvalid,
                    format!("{} names no PV", file.display()),
                    "write one name on each line",
                ));
            }
            return Ok(Some((DriverKind::Epics, names)));
        }

        let opcua = self
            .opcua
            .clone()
            .map(|node| (DriverKind::OpcUa, vec![node]));
        Ok(opcua.or_else(|| Some((DriverKind::Secop, self.secop.clone()?))))
    }

    /// Imports into the text of a site file. Returns `None` if the import has another source.
    pub(super) async fn import(
        &self,
        (text, file): (&str, &str),
        device: Option<&str>,
    ) -> Result<Option<ImportResult>, CliError> {
        let Some((driver, names)) = self.source()? else {
            return Ok(None);
        };

        let site = SiteFile::parse(text, file)?.site;
        let (name, spec) = find_device(&site, driver, device)?;
        // A gate is bypassed, because a connection through it would displace the owner's. Browsing
        // only reads.
        let link = Link {
            address: spec.address.clone(),
            source: None,
            write_timeout: self.wait,
            gate: None,
        };
        let login = login(
            (*spec.server).clone(),
            self.certificate.as_deref(),
            self.password_file.as_deref(),
        )?;

        let catalog = browse(&BrowseRequest {
            driver,
            link,
            names,
            wait: self.wait,
            login,
            progress: progress(),
        })
        .await?;

        let tags = catalog
            .variables
            .into_iter()
            .filter_map(|Variable { name, tag, .. }| match tag.access {
                _ if self.writable => Some((name, tag)),
                Access::Write => None,
                _ => Some((
                    name,
                    TagSpec {
                        access: Access::Read,
                        limits: None,
                        verify: None,
                        stop: None,
                        done: None,
                        ..tag
                    },
                )),
            });
        Ok(Some(import_variables((text, file), name, tags.collect())?))
    }
}

/// Returns the named device, or else the only device with this driver.
fn find_device<'s>(
    site: &'s SiteSpec,
    driver: DriverKind,
    wanted: Option<&str>,
) -> Result<(&'s Name, &'s DeviceSpec), CliError> {
    let is_wanted = |(name, device): &(&Name, &DeviceSpec)| {
        device.driver == driver && wanted.is_none_or(|wanted| name.as_str() == wanted)
    };
    let driver = driver.as_str();

    let (message, remedy) = match site.devices.iter().filter(is_wanted).collect::<Vec<_>>()[..] {
        [one] => return Ok(one),
        [] => {
            let name = wanted.map(|name| format!(" {name}")).unwrap_or_default();
            (
                format!("the site file has no device{name} with the driver {driver}"),
                "add it first, with segment, driver and address",
            )
        }
        _ => (
            format!("the site file has several devices with the driver {driver}"),
            "choose one with --device",
        ),
    };
    Err(CliError::usage(ErrorCode::SiteInvalid, message, remedy))
}

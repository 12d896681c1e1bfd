//! Prints the variables of an EPICS, OPC UA or SECoP server, with their types, units and values.

use super::{ProbeArgs, driver_error, read_secret_file, usage_error};
use crate::error::CliError;
use crate::output::{JsonLayout, note, row};
use labkeeper_drivers::driver::Reading;
use labkeeper_drivers::variable::{BrowseRequest, Catalog, Login, Variable};
use labkeeper_model::site::{Access, DriverKind, ServerOptions};
use labkeeper_model::{ErrorCode, Quality, Value};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of variables between two progress notes. A PLC describes that many in a few seconds.
const PROGRESS_STEP: usize = 500;

/// A server and its variables. The keys are stable.
#[derive(Debug, Serialize)]
struct CatalogJson<'c> {
    /// The keys that the device needs in the site file.
    device: BTreeMap<&'static str, &'c str>,
    variables: Vec<VariableJson<'c>>,
    /// The reason for each variable that cannot be a tag.
    skipped: BTreeMap<&'c str, &'c str>,
}

#[derive(Debug, Serialize)]
struct VariableJson<'c> {
    name: String,
    r#type: String,
    access: &'static str,
    unit: &'c str,
    limits: Option<[f64; 2]>,
    /// Empty if there is no value.
    value: String,
    quality: &'static str,
    /// The cause of a quality other than good.
    why: &'c str,
}

/// Reads the secrets for a server from files, because the CLI cannot read those of the site.
pub(in crate::commands::site) fn login(
    options: ServerOptions,
    certificate: Option<&Path>,
    password: Option<&Path>,
) -> Result<Login, CliError> {
    if let (Some(user), None) = (&options.user, password) {
        return Err(usage_error(
            format!("the password of the user {user} is missing"),
            "pass --password-file",
        ));
    }

    let certificate = certificate
        .map(|file| read_secret_file("--certificate", file))
        .transpose()?;
    let password = password
        .map(|file| read_secret_file("--password-file", file))
        .transpose()?
        .unwrap_or_default();
    Ok(Login {
        options,
        certificate,
        password,
    })
}

/// Returns the function that shows the progress of a long browse.
pub(in crate::commands::site) fn progress() -> Box<dyn Fn(usize) + Send + Sync> {
    let shown = AtomicUsize::new(0);
    Box::new(move |found| {
        if shown.swap(found / PROGRESS_STEP, Ordering::Relaxed) != found / PROGRESS_STEP {
            note(format!("{found} variables so far"));
        }
    })
}

/// Lists a server's variables, and reports those that cannot be tags on standard error.
pub(in crate::commands::site) async fn browse(
    request: &BrowseRequest,
) -> Result<Catalog, CliError> {
    note(format!("reading from {}", request.link.address));
    let catalog = labkeeper_drivers::browse(request).await;
    let catalog = catalog.map_err(|error| {
        let text = error.to_string();
        driver_error(
            &error,
            text.rsplit_once("; ").map_or(
                "check the address, and that the server is running",
                |(_, remedy)| remedy,
            ),
        )
    })?;

    catalog
        .skipped
        .iter()
        .for_each(|(name, reason)| note(format!("warning: {name} is skipped: {reason}")));
    catalog
        .warnings
        .iter()
        .for_each(|(name, text)| note(format!("warning: {name}: {text}")));

    if catalog.variables.is_empty() && catalog.keys.is_empty() {
        let message = format!("{} has none of these variables", request.link.address);
        return Err(CliError::failed_with(
            ErrorCode::DeviceConfiguration,
            message,
            "check the names and the address",
        ));
    }
    Ok(catalog)
}

/// Browses, and prints the result.
pub(super) async fn run(args: &ProbeArgs) -> Result<(), CliError> {
    let driver = args.address.driver;
    if args.limits || (driver == DriverKind::Epics && args.what.is_empty()) {
        return Err(usage_error(
            "--limits does not apply, and an IOC cannot list its PVs",
            "use a form such as epics://ioc1 BL:E BL:E.RBV",
        ));
    }

    let options = ServerOptions {
        user: args.user.clone(),
        ..ServerOptions::default()
    };
    let login = login(
        options,
        args.certificate.as_deref(),
        args.password_file.as_deref(),
    )?;
    let catalog = browse(&BrowseRequest {
        driver,
        link: args.link(),
        names: args.what.clone(),
        wait: args.wait,
        login,
        progress: progress(),
    })
    .await?;

    let variables: Vec<VariableJson<'_>> = catalog.variables.iter().map(describe).collect();
    if args.client.json {
        let device = catalog
            .keys
            .iter()
            .map(|(key, value)| (*key, value.as_str()))
            .collect();
        let skipped = catalog
            .skipped
            .iter()
            .map(|(name, reason)| (name.as_str(), reason.as_str()))
            .collect();
        return args.output().json(
            &CatalogJson {
                device,
                variables,
                skipped,
            },
            JsonLayout::Document,
        );
    }

    catalog
        .keys
        .iter()
        .try_for_each(|(key, value)| args.output().line(format!("{key} = {value:?}")))?;

    let cells = |variable: &VariableJson<'_>| {
        let VariableJson {
            name,
            r#type,
            access,
            unit,
            limits,
            value,
            quality,
            why,
        } = variable;
        let limits = limits
            .map(|[min, max]| format!("{min} to {max}"))
            .unwrap_or_default();
        let quality = if why.is_empty() {
            (*quality).to_owned()
        } else {
            format!("{quality}: {why}")
        };
        [
            name.as_str(),
            r#type,
            access,
            value,
            unit,
            &limits,
            &quality,
        ]
        .map(str::to_owned)
        .into()
    };

    let header = row([
        "NAME", "TYPE", "ACCESS", "VALUE", "UNIT", "LIMITS", "QUALITY",
    ]);
    if variables.is_empty() {
        Ok(())
    } else {
        args.output().table(
            &std::iter::once(header)
                .chain(variables.iter().map(cells))
                .collect::<Vec<_>>(),
        )
    }
}

fn describe(Variable { tag, reading, .. }: &Variable) -> VariableJson<'_> {
    let text = |value: &Value| {
        tag.labels
            .label(value)
            .map_or_else(|| value.to_string(), |label| format!("{value} ({label})"))
    };
    let (value, quality, why) = match reading {
        None => (String::new(), "", ""),
        Some(
            Reading::Value(value) | Reading::Timestamped(value, _) | Reading::UnknownAge(value),
        ) => (text(value), Quality::Good.as_str(), ""),
        Some(Reading::Array(array)) => (array.summary(), Quality::Good.as_str(), ""),
        Some(Reading::Bad(reason, why)) => {
            (String::new(), Quality::Bad(*reason).as_str(), why.as_str())
        }
        Some(Reading::Degraded {
            value,
            quality,
            message,
            ..
        }) => (
            value.as_ref().map(text).unwrap_or_default(),
            quality.as_str(),
            message.as_str(),
        ),
    };

    VariableJson {
        name: format!(
            "{}{}",
            tag.source,
            tag.source
                .variable()
                .and_then(|source| source.json.as_deref())
                .unwrap_or_default()
        ),
        r#type: tag
            .array
            .as_ref()
            .map_or_else(|| tag.value_type.to_string(), |array| array.type_name()),
        access: match tag.access {
            _ if tag.action.is_some() => "action",
            Access::Read => "r",
            Access::ReadWrite => "rw",
            Access::Write => "w",
        },
        unit: &tag.unit,
        limits: tag.limits.map(|limits| [limits.min, limits.max]),
        value,
        quality,
        why,
    }
}

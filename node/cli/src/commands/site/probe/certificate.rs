//! `labkeeper device certificate`: creates the certificate with which all nodes of a site identify
//! themselves to OPC UA servers.

use super::{driver_error, usage_error};
use crate::error::CliError;
use crate::output::Output;
use labkeeper_model::site::ServerOptions;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

/// Arguments of `certificate`.
#[derive(Debug, clap::Args)]
pub(crate) struct CertificateArgs {
    /// Directory for opcua-client.pem, which has the key, and opcua-client.der, which is for the
    /// servers
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
}

/// Writes both files. It never replaces a key, because servers may trust its certificate.
pub(super) fn run(args: &CertificateArgs) -> Result<(), CliError> {
    let name = ServerOptions::CERTIFICATE_DEFAULT;
    let (bundle, der) = labkeeper_drivers::generate_opcua_certificate()
        .map_err(|error| driver_error(&error, "install a package"))?;
    let [private, public] =
        ["pem", "der"].map(|extension| args.out.join(format!("{name}.{extension}")));

    for (path, bytes, mode) in [(&private, bundle.as_bytes(), 0o600), (&public, &der, 0o644)] {
        let written = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)
            .and_then(|mut file| file.write_all(bytes));
        written.map_err(|error| {
            usage_error(
                format!("{}: {error}", path.display()),
                "use the existing files, or choose another --out",
            )
        })?;
    }

    let private = private.display();
    let public = public.display();
    Output { json: false }.lines(format!(
        "Add {public} to the server's trusted certificates. Then store the key in the site:\n  labkeeper secret set {name} < {private}"
    ))
}

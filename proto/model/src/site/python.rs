//! The configuration of a device whose driver is a Python class. It refers to code that is
//! installed on each host and never contains code.

use super::DeviceSpec;
use super::keys::kinds::*;
use crate::access::Grant;
use crate::{Name, Scope, Value};
use std::collections::BTreeMap;
use std::time::Duration;

/// Which side owns the connection to the instrument.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PythonLink {
    /// There is no instrument; the driver is only a program.
    #[default]
    None,
    /// The node connects to the device's address and sends the bytes.
    Tcp,
    /// The driver process opens its own connection. The process lives only as long as the lease.
    Own,
    /// A process on another computer owns the connection. The driver host at the device's address
    /// compares epochs.
    Host,
    /// Like [`Self::Own`], but the runtime opens the VISA resource that the device's address names.
    Visa,
    /// Like [`Self::Own`], but the runtime opens the serial port that the device's address names.
    Serial,
}

impl PythonLink {
    /// Returns the keyword in a site file.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Tcp => "tcp",
            Self::Own => "own",
            Self::Host => "host",
            Self::Visa => "visa",
            Self::Serial => "serial",
        }
    }

    /// Parses the keyword in a site file.
    pub fn parse(keyword: &str) -> Option<Self> {
        [
            Self::None,
            Self::Tcp,
            Self::Own,
            Self::Host,
            Self::Visa,
            Self::Serial,
        ]
        .into_iter()
        .find(|link| link.as_str() == keyword)
    }

    /// Returns whether the node connects to the device's address.
    pub const fn has_address(self) -> bool {
        matches!(self, Self::Tcp | Self::Host)
    }

    /// Returns whether the driver's runtime opens the device's address.
    pub const fn is_opened_by_runtime(self) -> bool {
        matches!(self, Self::Visa | Self::Serial)
    }

    /// Splits a link in a site file into its kind, its address and its options. A missing part is
    /// empty.
    pub fn split(text: &str) -> Option<(Self, &str, &str)> {
        let Some((scheme, rest)) = text.split_once("://") else {
            return Some((Self::parse(text)?, "", ""));
        };
        let (address, options) = rest.split_once('?').unwrap_or((rest, ""));
        Some((
            Self::parse(scheme).filter(|_| !address.is_empty())?,
            address,
            options,
        ))
    }
}

keys! {
    /// The Python class that controls a device, and its settings.
    #[derive(Clone, Debug, PartialEq)]
    pub struct PythonOptions in PYTHON_CLASS {
        /// The name and version of the driver's project, such as `"carbolite 0.1.0"`.
        pub code: String => "code": text().required("\"carbolite 1.2.0\""),
        // It is also the name of the code's directory on each host.
        /// 32 hexadecimal digits that identify the installed code.
        pub digest: String => "digest": text().required("the digest that `labkeeper driver tags` writes"),
        /// The name of the class, without a module.
        pub class: String => "class": text().required("\"Furnace\""),
        /// Up to 64 arguments for `__init__`: numbers, booleans or strings. Every viewer can see
        /// them. Not allowed with a `host://` link, where the host takes `--set`.
        pub settings: BTreeMap<String, Value> => "settings": entries(Format::PythonSettings, value()),
        /// How long the class's `open()` may take. Default: 10 s more than the device's `timeout`
        pub open_timeout: Option<Duration> => "open_timeout": duration().between(MILLISECOND, INTERVAL_MAX),
        /// What a [program or an actor](../../guides/python-programs.md#authenticate-programs) may
        /// operate besides itself: `"segment/NAME"`, `"device/NAME"`, `"group/NAME"` or `"site"`.
        /// Default: its own segment
        pub operates: Option<Vec<String>> => "operates": list(text()),
        pub link: PythonLink,
        /// The part of the link after its `?`, such as `baud=9600&format=8N1`.
        pub link_options: String,
    }
}

impl PythonOptions {
    /// How long `open()` may take by default, in addition to the device's `timeout`. A USB scan or
    /// a reset takes several seconds.
    pub const OPEN_MAX: Duration = Duration::from_secs(10);

    /// Returns how long the class's `open()` may take.
    pub fn open_time_max(&self, device_timeout: Duration) -> Duration {
        self.open_timeout
            .unwrap_or(Self::OPEN_MAX.saturating_add(device_timeout))
    }

    /// Returns the grant that an entry of `operates` stands for, or `None` if it is not valid.
    pub fn grant_to_operate(entry: &str) -> Option<Grant> {
        match entry {
            "site" => Some(Grant::operator(None)),
            scope => Some(Grant::operator(Some(Scope::parse(scope)?))),
        }
    }

    /// The number of hexadecimal digits in a digest, which is the first 128 bits of a SHA-256.
    pub const DIGEST_LEN: usize = 32;

    /// Returns whether a text is a valid digest, which also guarantees that it is not a path.
    pub fn is_digest(text: &str) -> bool {
        text.len() == Self::DIGEST_LEN
            && text
                .bytes()
                .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
    }

    /// Returns a placeholder address for a device that has none, because buses are identified by
    /// address.
    pub fn placeholder_address(device: &Name) -> String {
        format!("python:{device}")
    }
}

keys! {
    pub(super) PYTHON_DEVICE: DeviceSpec = DeviceSpec::default();
    ".." => self.python: group(&PYTHON_CLASS),
    /// `"tcp://HOST:PORT"`, `"visa://ADDRESS"`, `"serial://PORT"`, `"host://HOST:PORT"`, `"own"`,
    /// or `"none"` for a program. See [Links to instruments](../../guides/python-links.md).
    "link": custom(Format::Link, link_setting, set_link).required("\"tcp://10.1.0.40:4001\""),
}

fn link_setting(device: &DeviceSpec) -> Setting {
    let Some(PythonOptions {
        link, link_options, ..
    }) = &device.python
    else {
        return Setting::Absent;
    };
    if matches!(link, PythonLink::Own | PythonLink::None) {
        return Setting::word(link.as_str());
    }
    let location = format!("{}://{}", link.as_str(), device.address);
    Setting::Word(if link_options.is_empty() {
        location
    } else {
        location + "?" + link_options
    })
}

fn set_link(device: &mut DeviceSpec, setting: Setting) {
    let text = setting.into_string().unwrap_or_default();
    let (link, address, options) = PythonLink::split(&text).unwrap_or_default();
    let python = device.python.get_or_insert_default();
    python.link = link;
    python.link_options = options.to_owned();
    if !address.is_empty() {
        address.clone_into(&mut device.address);
    }
}

//! The built-in device profiles. A profile is copied into the site file, where users can then edit
//! it.

mod copies;
mod lab_limits;

pub use copies::UpdatedCopy;
pub use lab_limits::{ChosenLimits, LabLimit};

use crate::lookalike::{describe_lookalike, find_lookalike};
use crate::{ConfigError, Finding};
use labkeeper_model::ErrorCode;
use labkeeper_model::site::Severity;
use toml_edit::DocumentMut;

/// A built-in profile. The first line of its text describes the instrument, and the second line
/// states how the profile was tested.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// The name by which devices refer to the profile.
    pub name: &'static str,
    /// The contents of the file in `deploy/profiles`.
    pub text: &'static str,
}

macro_rules! profiles {
    ($($name:literal),*) => { &[$(Profile { name: $name, text: include_str!(concat!("../../../deploy/profiles/", $name, ".toml")) }),*] };
}

impl Profile {
    /// All built-in profiles, sorted by name.
    pub const ALL: &[Self] = profiles!(
        "alicat-mc",
        "eastron-sdm630",
        "eurotherm-3200",
        "huber-pilot-one",
        "julabo",
        "julabo-one-setpoint",
        "keithley-2400",
        "korad-ka3005p",
        "lakeshore-336",
        "oxford-mercury-ips",
        "pfeiffer-tpg26x",
        "pfeiffer-tpg300",
        "scpi-supply",
        "sim-chiller"
    );

    /// Returns the description of the instrument.
    pub fn description(self) -> &'static str {
        self.comment(0)
    }

    /// Returns the note that states whether and how the profile was tested.
    pub fn test_status(self) -> &'static str {
        self.comment(1)
    }

    fn comment(self, line: usize) -> &'static str {
        self.text
            .lines()
            .nth(line)
            .unwrap_or_default()
            .trim_start_matches("# ")
    }

    /// Returns the text of a site file with this profile appended. The file only has to be valid
    /// TOML, because its devices may already refer to the missing profile.
    ///
    /// # Errors
    /// Fails if the file is not TOML, or if it already has a profile of this name, which a user may
    /// have edited.
    pub fn append_to(self, text: &str, file: &str) -> Result<String, ConfigError> {
        self.append_with_limits(text, file, &ChosenLimits::new())
    }

    /// Like [`Profile::append_to`], and gives these limits to the tags of the copy.
    pub fn append_with_limits(
        self,
        text: &str,
        file: &str,
        limits: &ChosenLimits,
    ) -> Result<String, ConfigError> {
        if parse(text, file)?
            .get("profiles")
            .is_some_and(|profiles| profiles.get(self.name).is_some())
        {
            let message = "already exists".to_owned();
            let remedy = format!(
                "to replace it with the built-in profile, run `labkeeper profile update {}`",
                self.name
            );
            let file = file.to_owned();
            let key = format!("profiles.{}", self.name);
            let findings = vec![Finding {
                severity: Severity::Error,
                file,
                line: None,
                key,
                message,
                remedy,
            }];
            return Err(ConfigError {
                code: ErrorCode::SiteInvalid,
                findings,
            });
        }

        let newline = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let copy = format!("{}\n{}", self.revision_comment(), self.text_with(limits));
        let added = format!(
            "{}{newline}{newline}{}",
            text.trim_end(),
            copy.replace('\n', newline)
        );
        parse(&added, file).map(|_| added)
    }

    fn document(self) -> DocumentMut {
        self.text
            .parse()
            .expect("a test parses each built-in profile")
    }
}

fn parse(text: &str, file: &str) -> Result<DocumentMut, ConfigError> {
    text.parse::<DocumentMut>().map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start));
        let line = before.map(|before| before.matches('\n').count() + 1);

        let mut unreadable =
            ConfigError::unreadable(ErrorCode::SiteUnreadable, file, error.message());
        for finding in &mut unreadable.findings {
            finding.line = line;
            if let Some(character) =
                line.and_then(|line| find_lookalike(text.lines().nth(line - 1)?))
            {
                let invalid = describe_lookalike(character);
                finding.message = invalid.message;
                finding.remedy = invalid.remedy;
            }
        }
        unreadable
    })
}

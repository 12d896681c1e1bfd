//! Renders a message as the text of a mail.

use super::{Message, describe_counts};
use labkeeper_machine::notifications::TEST_TRANSITION;

/// The maximum number of alarms that a mail lists. That many alarms are more than users read, and
/// take at most 50 KB.
const LISTED_MAX: usize = 100;

impl Message {
    /// Returns the body of a mail.
    pub(in crate::notify) fn mail_body(&self) -> String {
        let mut lines = if self.alarms.is_empty() {
            self.single_alarm_lines()
        } else {
            self.alarm_list_lines()
        };

        lines.extend([
            String::new(),
            format!(
                "A message with the same key is the same message: {}",
                self.key
            ),
            String::new(),
        ]);
        lines.join("\r\n")
    }

    fn single_alarm_lines(&self) -> Vec<String> {
        let mut lines = vec![self.text.clone(), String::new()];
        if self.transition != TEST_TRANSITION {
            lines.push(format!("Alarm: {}", self.title));
            lines.push(format!(
                "{}, occurrence {}: {}, {}",
                self.alarm, self.occurrence, self.transition, self.state
            ));
        }

        lines.push(format!(
            "at {}, priority {}, site {}, route {}",
            self.at, self.priority, self.site, self.route
        ));

        if let Some(guidance) = &self.guidance {
            let parts = [
                ("What to do", &guidance.action),
                ("Otherwise", &guidance.consequence),
                ("See", &guidance.link),
            ];
            lines.extend(
                parts
                    .into_iter()
                    .filter(|(_, text)| !text.is_empty())
                    .map(|(label, text)| format!("{label}: {text}")),
            );
            lines.extend(
                guidance
                    .response_time_s
                    .map(|seconds| format!("Within: {seconds} s")),
            );
        }

        lines
    }

    /// Lists several alarms, one per line.
    fn alarm_list_lines(&self) -> Vec<String> {
        let mut lines = vec![
            format!(
                "{}, site {}, route {}:",
                describe_counts(&self.alarms),
                self.site,
                self.route
            ),
            String::new(),
        ];

        lines.extend(self.alarms.iter().take(LISTED_MAX).map(|message| {
            format!(
                "{} {} {}, {}",
                message.at, message.priority, message.transition, message.text
            )
        }));

        if self.alarms.len() > LISTED_MAX {
            lines.push(format!(
                "and {} more: labkeeper alarms",
                self.alarms.len() - LISTED_MAX
            ));
        }
        lines
    }

    /// Derives a mail's `Message-ID` from the key. `domain` is the sender's domain. Dots are
    /// escaped, because an id must not contain two dots in a row.
    pub(in crate::notify) fn mail_id(&self, domain: &str) -> String {
        format!("<{}@{domain}>", self.key.replace('.', "=2E"))
    }
}

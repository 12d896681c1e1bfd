//! Tracks which of a route's addresses have received a mail, and which the server has rejected. A
//! retry for one recipient then sends no duplicate to the others. A permanent rejection (5xx, RFC
//! 5321, 4.2.1) is rarely retried with the same settings.
//!
//! This state is local to a node, so another node starts over. The module does no I/O.

use std::collections::BTreeMap;

/// The server's response for one address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RecipientStatus {
    /// The server accepted the mail.
    Accepted,
    /// A temporary failure, with the reason.
    Deferred(String),
    /// A permanent failure, with the reason.
    Rejected(String),
}

/// The delivery state of one mail.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RecipientTracker {
    /// The status of each address.
    statuses: BTreeMap<String, RecipientStatus>,
    /// The reason why the server permanently rejected the whole mail, if it did.
    rejection: Option<String>,
    /// Whether that rejection is of a password that all nodes use.
    is_shared_password_wrong: bool,
    /// A hash of the server, sender and login to which the rejections apply.
    settings_hash: u64,
}

impl RecipientTracker {
    /// Starts an attempt. Forgets all rejections if the server, sender or login has changed.
    pub(super) fn begin_attempt(&mut self, settings_hash: u64) {
        if self.settings_hash != settings_hash {
            self.forget_rejections();
            self.settings_hash = settings_hash;
        }
    }

    /// Lets the next attempt ask the server again.
    pub(super) fn forget_rejections(&mut self) {
        self.statuses
            .retain(|_, status| *status == RecipientStatus::Accepted);
        self.rejection = None;
        self.is_shared_password_wrong = false;
    }

    /// Returns whether the server has permanently rejected the whole mail, or each address in
    /// `all`.
    pub(super) fn is_rejected(&self, all: &[String]) -> bool {
        self.rejection.is_some()
            || all.iter().all(|address| {
                matches!(
                    self.statuses.get(address),
                    Some(RecipientStatus::Rejected(_))
                )
            })
    }

    /// Returns the addresses in `all` to send to now. Empty if the whole mail was permanently
    /// rejected.
    pub(super) fn remaining(&self, all: &[String]) -> Vec<String> {
        let is_remaining = |address: &&String| {
            matches!(
                self.statuses.get(*address),
                None | Some(RecipientStatus::Deferred(_))
            )
        };
        if self.rejection.is_some() {
            vec![]
        } else {
            all.iter().filter(is_remaining).cloned().collect()
        }
    }

    /// Records the server's responses.
    pub(super) fn record(&mut self, statuses: impl IntoIterator<Item = (String, RecipientStatus)>) {
        self.statuses.extend(statuses);
    }

    /// Records that the server permanently rejected the whole mail.
    pub(super) fn reject_all(&mut self, reason: String) {
        self.rejection = Some(reason);
    }

    /// Records that the server rejected a password that all nodes use.
    pub(super) fn reject_shared_password(&mut self, reason: String) {
        self.reject_all(reason);
        self.is_shared_password_wrong = true;
    }

    /// Returns whether another node may try the mail. It must not send duplicates to the recipients
    /// that have it, or lock the account with the same wrong password.
    pub(super) fn allows_other_node(&self) -> bool {
        let is_partly_sent = self
            .statuses
            .values()
            .any(|status| *status == RecipientStatus::Accepted);
        !is_partly_sent && !self.is_shared_password_wrong
    }

    /// Returns the outcome of the mail: the addresses in `all` that were permanently rejected, with
    /// the reasons.
    ///
    /// # Errors
    /// Fails if a recipient is deferred, or if all are rejected. The message names the addresses
    /// and the reasons.
    pub(super) fn outcome(&self, all: &[String]) -> Result<Vec<String>, String> {
        if let Some(reason) = &self.rejection {
            return Err(format!(
                "{reason}; delivery is retried when the site configuration or the password changes"
            ));
        }

        let describe = |select: fn(&RecipientStatus) -> Option<&String>| -> Vec<String> {
            let describe_address = |address: &String| {
                Some(format!(
                    "{address}: {}",
                    select(self.statuses.get(address)?)?
                ))
            };
            all.iter().filter_map(describe_address).collect()
        };

        let deferred = describe(|status| {
            if let RecipientStatus::Deferred(reason) = status {
                Some(reason)
            } else {
                None
            }
        });
        let rejected = describe(|status| {
            if let RecipientStatus::Rejected(reason) = status {
                Some(reason)
            } else {
                None
            }
        });

        match (deferred.is_empty(), rejected.len() < all.len()) {
            (true, true) => Ok(rejected),
            (true, false) => Err(format!(
                "{}; there are no other mail recipients",
                rejected.join("; ")
            )),
            (false, _) => Err([deferred, rejected].concat().join("; ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Vec<String> {
        ["ann", "bob", "gone"].map(str::to_owned).to_vec()
    }

    fn tracker_with(statuses: [RecipientStatus; 3]) -> RecipientTracker {
        let mut recipients = RecipientTracker::default();
        recipients.record(all().into_iter().zip(statuses));
        recipients
    }

    fn reason(text: &str) -> String {
        text.to_owned()
    }

    #[test]
    fn other_node_tries_unless_it_would_repeat_a_mail_or_a_wrong_password() {
        let mut recipients = RecipientTracker::default();
        recipients.reject_all(reason("554 relay access denied"));
        assert!(recipients.allows_other_node());

        recipients.reject_shared_password(reason("535 wrong password"));
        assert!(!recipients.allows_other_node());

        recipients.begin_attempt(1);
        assert!(recipients.allows_other_node());

        recipients.record([("ann".to_owned(), RecipientStatus::Accepted)]);
        assert!(!recipients.allows_other_node());
    }

    #[test]
    fn rejected_recipient_is_reported_and_does_not_block_others() {
        let recipients = tracker_with([
            RecipientStatus::Accepted,
            RecipientStatus::Accepted,
            RecipientStatus::Rejected(reason("550 no such user")),
        ]);
        assert_eq!(
            recipients.outcome(&all()),
            Ok(vec!["gone: 550 no such user".to_owned()])
        );
        assert!(recipients.remaining(&all()).is_empty());
    }

    #[test]
    fn only_deferred_recipients_are_retried() {
        let mut recipients = tracker_with([
            RecipientStatus::Accepted,
            RecipientStatus::Deferred(reason("451 busy")),
            RecipientStatus::Rejected(reason("550 no")),
        ]);
        assert_eq!(
            recipients.outcome(&all()),
            Err("bob: 451 busy; gone: 550 no".to_owned())
        );
        assert_eq!(recipients.remaining(&all()), ["bob"]);
        recipients.record([("bob".to_owned(), RecipientStatus::Accepted)]);
        assert_eq!(
            recipients.outcome(&all()),
            Ok(vec!["gone: 550 no".to_owned()])
        );
    }

    #[test]
    fn permanent_rejection_is_retried_only_after_a_settings_change() {
        let mut recipients = RecipientTracker::default();
        recipients.begin_attempt(1);
        recipients.reject_all(reason("535 wrong password"));
        recipients.begin_attempt(1);
        assert!(recipients.remaining(&all()).is_empty() && recipients.outcome(&all()).is_err());
        assert!(recipients.is_rejected(&all()));
        recipients.begin_attempt(2);
        assert_eq!(recipients.remaining(&all()), all());

        let mut all_rejected =
            tracker_with([(); 3].map(|()| RecipientStatus::Rejected(reason("550 no"))));
        assert!(
            all_rejected.remaining(&all()).is_empty() && all_rejected.outcome(&all()).is_err(),
            "no recipient has the mail"
        );
        let corrected = [all(), vec!["new".to_owned()]].concat();
        assert!(all_rejected.is_rejected(&all()) && !all_rejected.is_rejected(&corrected));
        assert_eq!(all_rejected.remaining(&corrected), ["new"]);
        all_rejected.begin_attempt(1);
        assert_eq!(all_rejected.remaining(&all()), all());
    }
}

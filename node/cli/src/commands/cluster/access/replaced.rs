//! Tells the user which grants a command has replaced, and who had set them.

use crate::client::{Client, Retry};
use crate::output::terminal;
use crate::output::{note, value};
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use labkeeper_proto::v1::audit_service_client::AuditServiceClient;
use tonic::Response;

/// The number of audit entries in which the author is sought.
const ENTRIES_MAX: u32 = 200;

#[derive(Clone, Copy, Debug)]
pub(super) enum Holder<'a> {
    User(&'a str),
    Group(&'a str),
}

/// The grants of a user or a group before a change.
#[derive(Debug)]
pub(super) struct Replaced {
    grants: Vec<String>,
    /// The audit entry that has set them, if it was found.
    entry: Option<v1::AuditEntry>,
}

impl Replaced {
    /// Looks for the author of the current grants. Call it before the change.
    pub(super) async fn look_up(client: &Client, holder: Holder<'_>, grants: Vec<String>) -> Self {
        let (action, target) = match holder {
            Holder::User(name) => ("person", name),
            Holder::Group(_) => ("access", "oidc"),
        };
        let request = v1::ListAuditRequest {
            limit: ENTRIES_MAX,
            actions: vec![action.to_owned()],
            targets: vec![target.to_owned()],
            ..Default::default()
        };
        let response = client
            .call(Retry::Idempotent, async |channel, _| {
                AuditServiceClient::new(channel)
                    .list_audit(request.clone())
                    .await
                    .map(Response::into_inner)
            })
            .await;

        // An unreadable audit log must not block the change. The author is then unknown.
        let entries = response.unwrap_or_default().entries;
        let entry = entries
            .into_iter()
            .rfind(|entry| entry.target == target && has_set(entry, holder, &grants));
        Self { grants, entry }
    }

    /// Prints the previous grants on standard error, if they differ from the new ones.
    pub(super) fn report(&self, new_grants: &[String]) {
        if !self.grants.is_empty() && self.grants != new_grants {
            note(self.describe());
        }
    }

    fn describe(&self) -> String {
        let grants = self.grants.join(" ");
        let Some(entry) = &self.entry else {
            return format!("previous grants: {grants}");
        };

        let time = terminal::time(&value::time(Timestamp(entry.time_unix_ns)));
        format!("previous grants: {grants} (set by {}, {time})", entry.actor)
    }
}

/// Checks whether an audit entry has given these grants. Its detail lists the new grants last.
fn has_set(entry: &v1::AuditEntry, holder: Holder<'_>, grants: &[String]) -> bool {
    let is_about_holder = match holder {
        Holder::User(_) => true,
        Holder::Group(name) => entry.detail.contains(&format!(" {name}: ")),
    };
    let ending = format!(" {}", grants.join(", "));

    entry.refused.is_empty() && is_about_holder && entry.detail.ends_with(&ending)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(detail: &str) -> v1::AuditEntry {
        v1::AuditEntry {
            actor: "ann".to_owned(),
            detail: detail.to_owned(),
            ..Default::default()
        }
    }

    #[test]
    fn author_is_the_user_who_gave_the_previous_grants() {
        let grants = ["viewer".to_owned(), "engineer".to_owned()];
        let user = Holder::User("bob");
        assert!(has_set(&entry("added: viewer, engineer"), user, &grants));
        assert!(!has_set(&entry("viewer, engineer -> admin"), user, &grants));

        let change = entry("group lab: viewer -> viewer, engineer");
        assert!(has_set(&change, Holder::Group("lab"), &grants));
        assert!(!has_set(&change, Holder::Group("la"), &grants));
    }

    #[test]
    fn report_names_the_author_if_it_is_known() {
        let mut replaced = Replaced {
            grants: vec!["viewer".to_owned()],
            entry: None,
        };
        assert_eq!(replaced.describe(), "previous grants: viewer");

        replaced.entry = Some(entry("added: viewer"));
        assert!(replaced.describe().contains("viewer (set by ann, "));
    }
}

//! Raises the alarms about access: a site without authentication, and tokens that expire soon.

use super::{AccessState, Credential};
use crate::reply::Effect;
use crate::{FeatureLevel, Machine};
use labkeeper_model::site::Priority;
use labkeeper_model::{AlarmId, Message, NodeId, SystemAlarm, Timestamp, msg};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long before its expiry a token raises an alarm. The period covers a vacation. The warning is
/// needed because experiments run at night, when no user is there to create a new token.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);

impl AccessState {
    /// Returns the alarms of the tokens that expire soon, and sets the timer for their next change.
    fn review_expiring_tokens(&mut self, now: Timestamp) -> BTreeMap<AlarmId, Message> {
        let tokens_with_warning = || {
            self.valid_credentials(now)
                .filter_map(|token| Some((token, warning_starts_at(token)?)))
        };
        let next = tokens_with_warning()
            .map(|(token, warn_at)| {
                if now < warn_at {
                    warn_at
                } else {
                    token.expires
                }
            })
            .min();
        let expiring: BTreeMap<_, _> = tokens_with_warning()
            .filter(|(_, warn_at)| *warn_at <= now)
            .filter_map(|(token, _)| expiry_alarm(token))
            .collect();
        self.next_token_warning = next;
        expiring
    }
}

impl Machine {
    /// Returns whether other hosts can act on the site under any name, without authentication.
    pub fn is_exposed(&self) -> bool {
        !self.requires_auth() && !self.access.exposed_nodes.is_empty()
    }

    pub(super) fn set_node_exposed(
        &mut self,
        node: NodeId,
        beyond_loopback: bool,
        effects: &mut Vec<Effect>,
    ) {
        if beyond_loopback {
            self.access.exposed_nodes.insert(node);
        } else {
            self.access.exposed_nodes.remove(&node);
        }
        self.update_exposure_alarm(effects);
    }

    pub(crate) fn update_exposure_alarm(&mut self, effects: &mut Vec<Effect>) {
        self.access
            .exposed_nodes
            .retain(|node| self.nodes.contains(*node));

        let kind = SystemAlarm::Open;
        let text = msg!(site_is_open);
        self.set_internal_alarm(
            &kind.site_id(),
            self.is_exposed(),
            kind.priority(),
            text,
            effects,
        );
    }

    pub(crate) fn update_token_alarms(&mut self, effects: &mut Vec<Effect>) {
        let expiring = self.access.review_expiring_tokens(self.time);
        for alarm in self
            .alarms
            .ids_of_kind(SystemAlarm::TokenEnds)
            .iter()
            .filter(|alarm| !expiring.contains_key(*alarm))
        {
            self.set_internal_alarm(alarm, false, SystemAlarm::TokenEnds.priority(), "", effects);
        }

        // The end of a token can stop a control loop, so a route with the default filters must send
        // the warning.
        let priority = if self.feature_level >= FeatureLevel::Six {
            Priority::Medium
        } else {
            SystemAlarm::TokenEnds.priority()
        };
        for (alarm, text) in expiring {
            // A warning from before the level was raised starts again, so that it is sent.
            let stored = self.alarm(&alarm).map(|stored| stored.priority);
            if let Some(before) = stored.filter(|before| *before != priority) {
                self.set_internal_alarm(&alarm, false, before, "", effects);
            }
            self.set_internal_alarm(&alarm, true, priority, text, effects);
        }
    }
}

fn warning_starts_at(token: &Credential) -> Option<Timestamp> {
    let until_warning = token
        .expires
        .saturating_since(token.created)
        .saturating_sub(EXPIRY_WARNING);
    (!until_warning.is_zero()).then(|| token.created.saturating_add(until_warning))
}

fn expiry_alarm(token: &Credential) -> Option<(AlarmId, Message)> {
    let text = msg!(
        token_expires_soon,
        token.describe(),
        EXPIRY_WARNING.as_secs() / 86_400
    );
    Some((
        SystemAlarm::TokenEnds.try_id(&token.id().to_string())?,
        text,
    ))
}

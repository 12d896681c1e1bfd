//! Formats control locks as JSON and as text. The JSON keys are stable.

use crate::output::value;
use labkeeper_model::Timestamp;
use labkeeper_proto::v1;
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ListJson {
    pub(super) held: Vec<ControlJson>,
    pub(super) lost: Vec<LossJson>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ControlJson {
    pub(super) scope: String,
    pub(super) holder: String,
    pub(super) client: String,
    pub(super) reason: String,
    pub(super) since: String,
    pub(super) until: String,
    pub(super) hold_ms: u64,
    pub(super) asked: Option<ControlRequestJson>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct ControlRequestJson {
    pub(super) actor: String,
    pub(super) reason: String,
    pub(super) at: String,
    pub(super) yields_at: String,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct LossJson {
    pub(super) scope: String,
    pub(super) holder: String,
    pub(super) client: String,
    pub(super) at: String,
    pub(super) how: String,
    /// The user who took or broke the lock. Null if it expired.
    pub(super) by: Option<String>,
}

impl ControlJson {
    pub(super) fn describe(&self) -> String {
        let Self {
            scope,
            holder,
            until,
            reason,
            ..
        } = self;
        let reason_text = if reason.is_empty() {
            String::new()
        } else {
            format!(", reason: {reason}")
        };
        let request = self.asked.as_ref().map_or_else(String::new, |request| {
            let reason_text = if request.reason.is_empty() {
                String::new()
            } else {
                format!(" ({})", request.reason)
            };
            format!(
                "; {}{reason_text} has requested it and may take it from {}",
                request.actor, request.yields_at
            )
        });

        format!("{holder} has control of {scope} until {until}{reason_text}{request}")
    }
}

impl LossJson {
    pub(super) fn describe(&self) -> String {
        format!(
            "{} lost control of {} at {}: it {}",
            self.holder, self.scope, self.at, self.how
        )
    }
}

impl From<v1::ListControlResponse> for ListJson {
    fn from(list: v1::ListControlResponse) -> Self {
        Self {
            held: list.held.into_iter().map(Into::into).collect(),
            lost: list.lost.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::Control> for ControlJson {
    fn from(control: v1::Control) -> Self {
        Self {
            scope: control.scope,
            holder: control.holder,
            client: control.client,
            reason: control.reason,
            since: format_time(control.since_unix_ms),
            until: format_time(control.until_unix_ms),
            hold_ms: control.hold_ms,
            asked: control.asked.map(|request| ControlRequestJson {
                actor: request.actor,
                reason: request.reason,
                at: format_time(request.at_unix_ms),
                yields_at: format_time(request.yields_at_unix_ms),
            }),
        }
    }
}

impl From<v1::ControlLoss> for LossJson {
    fn from(loss: v1::ControlLoss) -> Self {
        let by = (!loss.by.is_empty()).then_some(loss.by);
        Self {
            scope: loss.scope,
            holder: loss.holder,
            client: loss.client,
            at: format_time(loss.at_unix_ms),
            how: loss.how,
            by,
        }
    }
}

fn format_time(unix_ms: i64) -> String {
    value::time(Timestamp::from_millis(unix_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn control() -> v1::Control {
        v1::Control {
            scope: "segment/cryo".into(),
            holder: "ann".into(),
            client: "desk".into(),
            reason: "cooldown".into(),
            since_unix_ms: 0,
            until_unix_ms: 30_000,
            hold_ms: 30_000,
            asked: Some(v1::ControlAsked {
                actor: "bob".into(),
                reason: "my turn".into(),
                at_unix_ms: 1_000,
                yields_at_unix_ms: 31_000,
            }),
        }
    }

    #[test]
    fn control_json_keys_are_stable() {
        let loss = v1::ControlLoss {
            scope: "device/d1".into(),
            holder: "cara".into(),
            client: String::new(),
            at_unix_ms: 2_000,
            how: "was not renewed in time".into(),
            by: String::new(),
        };
        let list = ListJson::from(v1::ListControlResponse {
            held: vec![control()],
            lost: vec![loss],
        });
        let expected = serde_json::json!({
            "held": [{
                "scope": "segment/cryo", "holder": "ann", "client": "desk", "reason": "cooldown",
                "since": format_time(0), "until": format_time(30_000), "hold_ms": 30_000,
                "asked": { "actor": "bob", "reason": "my turn", "at": format_time(1_000), "yields_at": format_time(31_000) }
            }],
            "lost": [{
                "scope": "device/d1", "holder": "cara", "client": "", "at": format_time(2_000), "how": "was not renewed in time", "by": null
            }]
        });
        assert_eq!(serde_json::to_value(&list).expect("JSON"), expected);
    }

    #[test]
    fn description_names_holder_expiry_and_requester() {
        let text = ControlJson::from(control()).describe();
        assert!(
            text.starts_with("ann has control of segment/cryo until ")
                && text.contains("reason: cooldown"),
            "{text}"
        );
        assert!(
            text.contains("bob (my turn) has requested it and may take it from "),
            "{text}"
        );
        let unrequested = ControlJson {
            asked: None,
            ..ControlJson::from(control())
        };
        assert!(
            unrequested.describe().ends_with("reason: cooldown"),
            "{}",
            unrequested.describe()
        );
    }
}

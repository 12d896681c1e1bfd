//! Renders a message as the body of a webhook request.

use super::{GuidanceJson, Message};
use labkeeper_machine::notifications::{ACK_TRANSITION, REPEAT_TRANSITION};
use labkeeper_model::site::{IncidentState, RouteSpec, Template};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value};

/// The characters that are escaped in the names and values of a form.
const FORM_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');

const RAISE_TRANSITION: &str = "RAISED";

impl Message {
    /// Renders the body, with the route's template if it has one.
    ///
    /// # Errors
    /// Fails if the template is invalid, which the validation of the site prevents.
    pub(in crate::notify) fn body(&self, route: &RouteSpec) -> Result<Vec<u8>, String> {
        self.body_in_state(route, self.incident_state())
    }

    /// Renders the request that ends the alarm's open incident, if one must precede this message. A
    /// paging service only logs a message about an open incident, and calls nobody.
    pub(in crate::notify) fn replacing_body(
        &self,
        route: &RouteSpec,
    ) -> Result<Option<Vec<u8>>, String> {
        let replaced = IncidentState::Replaced;
        let is_first = self.occurrence <= 1 && self.transition == RAISE_TRANSITION;
        let is_news = self.incident_state() == IncidentState::Active
            && self.transition != REPEAT_TRANSITION
            && !self.is_test();

        if is_first || !is_news || !route.states.contains_key(replaced.as_str()) {
            return Ok(None);
        }
        self.body_in_state(route, replaced).map(Some)
    }

    fn body_in_state(&self, route: &RouteSpec, state: IncidentState) -> Result<Vec<u8>, String> {
        let Some(template) = Template::of_route(route)? else {
            // Serializing strings and numbers under string keys cannot fail.
            return Ok(serde_json::to_vec(self).unwrap_or_default());
        };

        let json = template.render(|name| {
            let mapped = match name {
                "priority" => route.priorities.get(self.priority),
                "state" => route.states.get(state.as_str()),
                _ => None,
            };
            mapped
                .cloned()
                .unwrap_or_else(|| self.placeholder_value(name))
        });

        let body = if route.form { form(&json)? } else { json };
        Ok(body.into_bytes())
    }

    fn incident_state(&self) -> IncidentState {
        if self.is_cleared() {
            IncidentState::Cleared
        } else if self.transition == ACK_TRANSITION {
            IncidentState::Acknowledged
        } else {
            IncidentState::Active
        }
    }

    /// Returns the value of a template placeholder, or an empty string if it has none.
    fn placeholder_value(&self, name: &str) -> String {
        let guidance = |field: fn(&GuidanceJson) -> &String| {
            self.guidance
                .as_ref()
                .map(field)
                .cloned()
                .unwrap_or_default()
        };

        match name {
            "key" => self.key.clone(),
            "site" => self.site.clone(),
            "route" => self.route.clone(),
            "alarm" => self.alarm.clone(),
            "occurrence" => self.occurrence.to_string(),
            "transition" => self.transition.clone(),
            "state" => self.state.clone(),
            "priority" => self.priority.to_owned(),
            "segment" => self.segment.clone().unwrap_or_default(),
            "text" => self.text.clone(),
            "subject" => self.subject(),
            "at" => self.at.clone(),
            "count" => self.count.unwrap_or(1).to_string(),
            "action" => guidance(|guidance| &guidance.action),
            "link" => guidance(|guidance| &guidance.link),
            _ => String::new(),
        }
    }
}

/// Encodes the members of a JSON object as `application/x-www-form-urlencoded`.
fn form(json: &str) -> Result<String, String> {
    let members: Map<String, Value> = serde_json::from_str(json)
        .map_err(|error| format!("the template cannot be sent as a form: {error}"))?;

    let mut fields = Vec::new();
    for (name, value) in members {
        let text = match value {
            Value::String(text) => text,
            Value::Null => String::new(),
            other => other.to_string(),
        };

        let name = utf8_percent_encode(&name, FORM_ESCAPES);
        let text = utf8_percent_encode(&text, FORM_ESCAPES);
        fields.push(format!("{name}={text}"));
    }
    Ok(fields.join("&"))
}

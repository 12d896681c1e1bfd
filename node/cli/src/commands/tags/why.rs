//! `labkeeper why`: lists all reasons that prevent setting a tag. It is a query, so it exits with
//! status 0 even if the tag is blocked.

use super::interlocks::service;
use crate::client::{Client, ClientArgs, Retry};
use crate::commands::cluster::status;
use crate::error::CliError;
use crate::output::JsonLayout;
use labkeeper_model::ErrorCode;
use labkeeper_proto::v1;
use labkeeper_proto::v1::access_service_client::AccessServiceClient;
use serde::Serialize;
use tonic::Response;

/// Explain why a tag cannot be set: the quorum, control locks, interlocks, write holds, its device
/// and its owner
#[derive(Debug, clap::Args)]
pub(crate) struct WhyArgs {
    /// Tag as segment/device/tag
    tag: String,
    #[command(flatten)]
    client: ClientArgs,
}

/// The JSON output of `why`. Its keys are stable.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct WhyJson {
    tag: String,
    actor: String,
    refused: bool,
    reasons: Vec<ReasonJson>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
struct ReasonJson {
    weight: String,
    about: String,
    /// The error code. Null if this reason would not cause a command to be rejected.
    code: Option<String>,
    message: String,
    remedy: Option<String>,
}

impl From<v1::ExplainReason> for ReasonJson {
    fn from(reason: v1::ExplainReason) -> Self {
        let non_empty = |text: String| (!text.is_empty()).then_some(text);
        let code = non_empty(reason.code);
        let remedy = non_empty(reason.remedy);
        Self {
            weight: reason.weight,
            about: reason.about,
            code,
            message: reason.message,
            remedy,
        }
    }
}

impl ReasonJson {
    fn lines(&self) -> Vec<String> {
        let code = self
            .code
            .as_ref()
            .map_or_else(String::new, |code| format!(" {code}"));
        let remedy = self.remedy.iter().map(|remedy| format!("  {remedy}"));
        let label = if self.weight == "tells" {
            "note"
        } else {
            self.weight.as_str()
        };
        std::iter::once(format!("{label}{code}: {}", self.message))
            .chain(remedy)
            .collect()
    }
}

/// Returns the reason for a lost quorum. The node's own reasons come from the replicated state,
/// which cannot record that.
async fn quorum_reason(client: &Client) -> Option<ReasonJson> {
    let lost = status::lost_quorum(&status::fetch(client).await.ok()?)?;
    Some(ReasonJson {
        weight: "refuses".to_owned(),
        about: "quorum".to_owned(),
        code: Some(ErrorCode::NoLeader.to_string()),
        message: format!(
            "{lost}, so it cannot commit a write, and its other reasons may be out of date"
        ),
        remedy: Some(ErrorCode::NoLeader.remedy().to_owned()),
    })
}

/// Returns the authenticated name, which a node uses instead of `--as`. Returns `None` without a
/// credential, and for nodes of version 0.1.
async fn authenticated_name(client: &Client) -> Option<String> {
    let call = async |channel, _| {
        AccessServiceClient::new(channel)
            .who_am_i(v1::WhoAmIRequest {})
            .await
    };
    let name = client
        .call(Retry::Idempotent, call)
        .await
        .ok()?
        .into_inner()
        .name;
    (!name.is_empty()).then_some(name)
}

/// Runs the command.
pub(crate) async fn run(args: WhyArgs) -> Result<(), CliError> {
    let request = v1::ExplainTagRequest {
        tag: args.tag.clone(),
        actor: args.client.actor(),
    };
    let call = async |channel, _| {
        service(channel)
            .explain_tag(request.clone())
            .await
            .map(Response::into_inner)
    };
    let client = Client::new(&args.client)?;
    let response = client.call(Retry::Idempotent, call).await?;

    let unknown = ErrorCode::UnknownTag.to_string();
    if let Some(reason) = response
        .reasons
        .iter()
        .find(|reason| reason.code == unknown)
    {
        let reason = reason.clone();
        return Err(CliError::from_wire(&v1::Error {
            code: reason.code,
            message: reason.message,
            remedy: reason.remedy,
        }));
    }

    let no_quorum = quorum_reason(&client).await;
    let refused = response.refused || no_quorum.is_some();
    let reasons: Vec<ReasonJson> = no_quorum
        .into_iter()
        .chain(response.reasons.into_iter().map(ReasonJson::from))
        .collect();
    let actor = authenticated_name(&client)
        .await
        .unwrap_or_else(|| args.client.actor());

    let output = args.client.output();
    if output.json {
        return output.json(
            &WhyJson {
                tag: args.tag,
                actor,
                refused,
                reasons,
            },
            JsonLayout::Document,
        );
    }

    if !refused {
        output.line(format!(
            "nothing prevents {actor} from setting {}",
            args.tag
        ))?;
    }
    reasons
        .iter()
        .flat_map(ReasonJson::lines)
        .try_for_each(|line| output.line(line))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_and_remedy_are_printed_on_separate_lines() {
        let reason = v1::ExplainReason {
            weight: "refuses".into(),
            about: "control".into(),
            code: "LAB3040".into(),
            message: "ann has control".into(),
            remedy: "Ask.".into(),
        };
        let json = ReasonJson::from(reason);
        assert_eq!(json.lines(), ["refuses LAB3040: ann has control", "  Ask."]);
        let keys = serde_json::json!({
            "weight": "refuses", "about": "control", "code": "LAB3040", "message": "ann has control", "remedy": "Ask."
        });
        assert_eq!(serde_json::to_value(&json).expect("JSON"), keys);
        let plain = ReasonJson::from(v1::ExplainReason {
            weight: "tells".into(),
            message: "x".into(),
            ..v1::ExplainReason::default()
        });
        assert_eq!(plain.weight, "tells", "the value in JSON is stable");
        assert_eq!(
            (plain.lines(), plain.code, plain.remedy),
            (vec!["note: x".to_owned()], None, None)
        );
    }
}

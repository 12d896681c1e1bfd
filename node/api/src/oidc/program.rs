//! The login of a program without a browser. The program shows a code, and its user types that code
//! into the web UI.
//!
//! The code and the session's token derive from the program's secret. Any node can therefore answer
//! a poll, and a poll whose reply was lost can be repeated. The state machine stores the approval
//! (`raft/machine/src/access/approval.rs`).

use super::{current_provider, derive, new_secret, web_ui_url};
use crate::access::{AccessOpResult, RpcResult, bad_request, require_encryption};
use crate::auth::{caller, secret};
use crate::commit::commit_and_wait;
use crate::services::Services;
use labkeeper_host::clock;
use labkeeper_machine::LogCommand;
use labkeeper_machine::access::{APPROVAL_CODE_LEN, AccessCommand, AccessOp, digest};
use labkeeper_proto::v1;

/// The characters of a code. It lacks 0, 1, I and O, which are easy to confuse.
const ALPHABET: &[u8; 32] = b"23456789ABCDEFGHJKLMNPQRSTUVWXYZ";

pub async fn start(
    services: &Services,
    request: v1::StartBrowserLoginRequest,
) -> RpcResult<v1::StartBrowserLoginResponse> {
    require_encryption(request)?;
    current_provider(services).await?;

    let secret = new_secret();
    let code = code_of(&secret);
    // The address does not contain the code. A user who has to type it does not approve a link from
    // another person by mistake.
    let url = web_ui_url(&services.status.me.http) + "/approve";
    Ok(v1::StartBrowserLoginResponse {
        url,
        code: [&code[..4], &code[4..8], &code[8..]].join("-"),
        secret,
    })
}

pub async fn approve(
    services: &Services,
    request: v1::ApproveBrowserLoginRequest,
) -> AccessOpResult {
    current_provider(services).await?;

    let malformed = || {
        bad_request(&format!(
            "code: expected the {APPROVAL_CODE_LEN} letters and digits that the program shows"
        ))
    };
    services
        .commit_access_op(
            AccessOp::ApproveLogin {
                code: parse_code(&request.code).ok_or_else(malformed)?,
            },
            "",
            "",
        )
        .await
}

pub async fn poll(
    services: &Services,
    request: v1::PollBrowserLoginRequest,
) -> RpcResult<v1::LoginResponse> {
    let v1::PollBrowserLoginRequest { secret } = require_encryption(request)?;
    current_provider(services).await?;

    let code = code_of(&secret);
    let token = secret::session_from(&derive(&secret, "session"));
    let digest = digest(&token);
    let now = clock::now();

    if !services.cluster.read(|machine| {
        machine.has_credential(&digest) || machine.approving_session(&code, now).is_some()
    }) {
        return Ok(v1::LoginResponse::default());
    }

    if !services
        .cluster
        .read(|machine| machine.has_credential(&digest))
    {
        let login = AccessCommand::ApprovedLogin {
            code,
            digest,
            from: caller().audit_address(),
        };
        commit_and_wait(&services.cluster, LogCommand::Access(login)).await?;
    }

    Ok(services.login_response(token)?)
}

fn code_of(secret: &str) -> String {
    derive(secret, "code")
        .iter()
        .take(APPROVAL_CODE_LEN)
        .map(|byte| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]))
        .collect()
}

/// Reads a typed code. Case, spaces and hyphens are ignored.
fn parse_code(text: &str) -> Option<String> {
    let code = text.trim().replace([' ', '-'], "").to_ascii_uppercase();
    (code.len() == APPROVAL_CODE_LEN && code.bytes().all(|byte| ALPHABET.contains(&byte)))
        .then_some(code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn typed_code_is_recognized_unless_a_character_is_missing(secret in ".{0,64}") {
            let code = code_of(&secret);
            prop_assert_eq!(parse_code(&code[1..]), None);
            prop_assert_eq!(parse_code(&format!(" {}- {}\n", code[..4].to_lowercase(), &code[4..])), Some(code));
        }
    }
}

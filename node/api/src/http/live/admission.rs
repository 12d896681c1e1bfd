//! A socket at the door. Browsers send no headers of a page's choice with it, so its token is its first message.

use super::line::{Gone, Line, encoded};
use crate::door::{Caller, Counted, PROOF_WITHIN, Pass};
use crate::error::ApiError;
use crate::http::front::Entry;
use crate::http::sight::Sight;
use axum::extract::ws::Message;
use labkeeper_machine::access::digest;
use labkeeper_proto::v1;
use labkeeper_proto::v1::live_response::Kind;
use prost::Message as _;
use tokio::time::timeout;

pub(super) struct Admission {
    pub(super) entry: Entry,
    /// `None` on an open site until the page has said anything: that may be a token.
    pass: Option<Pass>,
    _seat: Option<Counted<()>>,
}

impl Admission {
    /// Where a token is wanted, nothing is said before it.
    pub(super) async fn new(entry: Entry, sight: &Sight, line: &mut Line) -> Result<Self, Gone> {
        entry.knock.visit.stay();
        let mut admission = Self { entry, pass: None, _seat: None };
        if admission.entry.wants_proof() {
            let has_token = admission.entry.knock.token.is_some();
            let token = if has_token { None } else { timeout(PROOF_WITHIN, first_token(line)).await.unwrap_or(Ok(None))? };
            admission.settle(token.as_deref(), line).await?;
        }
        Ok(Self { _seat: or_tell(sight.seat(), line).await?, ..admission })
    }

    /// Goes to the door with a token; or without, unless it has been there.
    pub(super) async fn settle(&mut self, token: Option<&str>, line: &mut Line) -> Result<(), Gone> {
        if token.is_some() || self.pass.is_none() {
            self.entry.knock.token = token.map(digest).or(self.entry.knock.token);
            self.pass = Some(or_tell(self.entry.let_in(super::CALL, false).await, line).await?);
        }
        Ok(())
    }

    /// Who it is by now.
    pub(super) async fn again(&self, line: &mut Line) -> Result<Option<Caller>, Gone> {
        or_tell(self.pass.as_ref().map(Pass::again).transpose(), line).await
    }
}

async fn first_token(line: &mut Line) -> Result<Option<String>, Gone> {
    loop {
        match line.socket.recv().await {
            Some(Ok(Message::Binary(bytes))) => {
                let Some(v1::live_request::Kind::Token(token)) = v1::LiveRequest::decode(bytes).map_err(|_| Gone)?.kind else {
                    return Ok(None);
                };
                return Ok(Some(token));
            }
            Some(Ok(Message::Close(_)) | Err(_)) | None => return Err(Gone),
            Some(Ok(_)) => {}
        }
    }
}

/// A refusal is the socket's last message.
async fn or_tell<T>(judged: Result<T, ApiError>, line: &mut Line) -> Result<T, Gone> {
    match judged {
        Ok(passed) => Ok(passed),
        Err(error) => {
            line.send(encoded(Kind::Refused(error.to_wire()))).await?;
            line.close().await;
            Err(Gone)
        }
    }
}

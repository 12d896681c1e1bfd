//! Calls a method. One with its own timeout gets its own session, because many servers answer
//! nothing else on a session during a call.

use super::connection::{Connection, HANDSHAKE_TIMEOUT};
use super::outputs;
use super::value::check_status;
use crate::driver::{ActionReply, Delivery, DriverError, RunningCall, WriteError};
use crate::send_permit::SendPermit;
use crate::variable::no_response;
use futures::FutureExt as _;
use opcua::types::CallMethodRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

pub(super) struct MethodCall {
    pub request: CallMethodRequest,
    pub output_names: Vec<String>,
    /// The method's name in messages.
    pub name: String,
}

impl MethodCall {
    /// Returns the result as JSON. The inner error is the server's answer, after which the session
    /// is still usable.
    pub(super) async fn run(
        self,
        connection: &mut Connection,
        permit: &Arc<SendPermit>,
    ) -> Result<Result<String, WriteError>, WriteError> {
        let session = Arc::clone(&connection.session);
        let result = connection
            .guarded(session.call_one(self.request), permit)
            .await?;

        let status = result.status_code;
        let values = result.output_arguments.unwrap_or_default();
        if let Some(failure) =
            outputs::failure(&self.output_names, &values).filter(|_| !status.is_bad())
        {
            let message = format!("{} returned {failure}", self.name);
            return Ok(Err(WriteError::Refused(DriverError::Refused {
                narrower_may_work: false,
                message,
            })));
        }

        Ok(
            check_status(&self.name, status)
                .map(|()| outputs::to_json(&self.output_names, &values)),
        )
    }

    /// Sends the call on a session of its own, and returns as soon as it is sent.
    pub(super) async fn start(
        self,
        mut connection: Connection,
        timeout: Duration,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let stream = connection.stream.clone();
        let call_permit = Arc::clone(permit);
        let call = async move {
            let wait = std::mem::replace(&mut connection.wait, timeout);
            let result = self.run(&mut connection, &call_permit).await.flatten();
            connection.wait = wait;
            // Closing would also send a call that is still queued.
            if call_permit.was_sent() {
                connection.close().await;
            }
            result
        };

        let mut call = call.boxed();
        tokio::select! {
            biased;
            result = &mut call => return result.map(|json| Delivery::Step(ActionReply::Returned(json, vec![]))),
            () = stream.call_sent.notified() => {}
            () = sleep(HANDSHAKE_TIMEOUT) => return Err(WriteError::interrupted(no_response(HANDSHAKE_TIMEOUT), permit)),
        }

        // Only keep-alives and the end of the session follow. They change nothing, and outlast the
        // permit.
        *stream.permit.lock() = None;
        Ok(Delivery::Running(RunningCall(call.shared())))
    }
}

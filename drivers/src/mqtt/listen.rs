//! Subscribes to a broker's messages for a user who is exploring a device. It publishes nothing,
//! and does not disconnect an owner.

use super::access::BrokerAccess;
use super::session::BrokerSession;
use crate::driver::DriverError;
use crate::link::Link;
use labkeeper_model::site::BrokerLogin;
use mqttbytes::v5::{Packet, Publish};
use std::convert::Infallible;

/// Calls `on_message` with the topic, payload and retained flag of each message that matches
/// `filter`. Runs until it fails or is dropped.
pub async fn listen(
    link: &Link,
    login: &BrokerLogin,
    access: &BrokerAccess,
    filter: &str,
    mut on_message: impl FnMut(&str, &[u8], bool),
) -> DriverError {
    if filter.len() > usize::from(u16::MAX) || !mqttbytes::valid_filter(filter) {
        return DriverError::permanent(format!(
            "{filter:?} is not a valid topic filter; use a form such as weather/# or +/state"
        ));
    }

    let mut deliver =
        |message: Publish| on_message(&message.topic, &message.payload, message.retain);
    let listening = async {
        let mut session = BrokerSession::open(link, login, access).await?;
        session
            .log_in(BrokerAccess::unique_client_id(), None)
            .await?;
        if let Some((_, refusal)) = session
            .subscribe(&[filter.to_owned()], &mut deliver)
            .await?
            .pop()
        {
            return Err::<Infallible, _>(DriverError::permanent(refusal));
        }

        loop {
            if let Packet::Publish(message) = session.next().await? {
                deliver(message);
            }
        }
    };

    let Err(error) = listening.await;
    error
}

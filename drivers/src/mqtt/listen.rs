//! A look at what passes a broker, for somebody who explores a device. It publishes nothing, and throws no owner out.

use super::access::Access;
use super::session::Session;
use crate::driver::DriverError;
use crate::link::Link;
use labkeeper_model::site::Login;
use mqttbytes::v5::{Packet, Publish};
use std::convert::Infallible;

/// Passes on each message whose topic fits the filter, with its topic and whether it was retained, until it is dropped or fails.
pub async fn listen(link: &Link, login: &Login, access: &Access, filter: &str, mut each: impl FnMut(&str, &[u8], bool)) -> DriverError {
    if filter.len() > usize::from(u16::MAX) || !mqttbytes::valid_filter(filter) {
        return DriverError::permanent(format!("{filter:?} is no filter of topics; write it like weather/# or +/state"));
    }
    let mut tell = |message: Publish| each(&message.topic, &message.payload, message.retain);
    let listening = async {
        let mut session = Session::open(link, login, access).await?;
        session.enter(Access::guest_id(), None).await?;
        if let Some((_, refusal)) = session.subscribe(&[filter.to_owned()], &mut tell).await?.pop() {
            return Err::<Infallible, _>(DriverError::permanent(refusal));
        }
        loop {
            if let Packet::Publish(message) = session.next().await? {
                tell(message);
            }
        }
    };
    let Err(end) = listening.await;
    end
}

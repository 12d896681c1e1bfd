//! The OPC UA driver, for the devices of one segment at one address. They share one session.

use super::browse::{input_type, output_names};
use super::connection::{Connection, HANDSHAKE_TIMEOUT, attribute};
use super::outputs;
use super::subscription::Subscription;
use super::value::{self, Builtin};
use crate::ProtocolSettings;
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest, Reading, WriteError, WriteRequest};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::variable::{self, BusTags, Login};
use labkeeper_model::site::{ServerOptions, TagSpec};
use labkeeper_model::{BadReason, Value};
use opcua::types::{AttributeId, CallMethodRequest, DataValue, NodeId, StatusCode, VariableId, Variant, WriteValue};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The requests of one poll that may each take their whole timeout: 1,000 tags at a PLC that reads 20 at a time.
const REQUESTS_PER_POLL_MAX: u32 = 50;

/// The OPC UA driver for one bus.
pub(crate) struct OpcUaDriver {
    link: Link,
    options: ServerOptions,
    protocols: ProtocolSettings,
    tags: BusTags,
    session: Option<OpenSession>,
}

struct OpenSession {
    connection: Connection,
    /// The node of each tag, or the reason why it has none.
    nodes: Vec<Result<NodeId, String>>,
    /// The type of each tag that has been written. `None` for a method without an argument.
    write_types: BTreeMap<usize, Option<Builtin>>,
    /// The names of each method's outputs. They are read together with its type.
    output_names: BTreeMap<usize, Vec<String>>,
    subscription: Subscription,
    /// The server's state at the last read, unless it was Running.
    abnormal_state: Option<&'static str>,
}

impl OpcUaDriver {
    pub(crate) fn new(spec: &BusSpec, link: Link, protocols: ProtocolSettings) -> Self {
        let (tags, options) = (BusTags::of(spec), spec.devices.values().next().map(|device| device.server.clone()).unwrap_or_default());
        Self { link, options, protocols, tags, session: None }
    }

    /// Takes the session out, so that an error or a dropped future closes it.
    fn take_session(&mut self, device: usize) -> Result<OpenSession, DriverError> {
        let mut session = self.session.take().ok_or_else(DriverError::not_connected)?;
        session.connection.wait = self.tags.timeouts[device];
        Ok(session)
    }
}

impl OpenSession {
    fn resolve_nodes(&mut self, tags: &BusTags) {
        self.nodes =
            tags.all.iter().map(|(_, source)| self.connection.namespaces.resolve(source.node.as_deref().unwrap_or_default())).collect();
    }

    /// Requests any missing monitors, and then reads values together with the server's state.
    async fn read_values(&mut self, mut nodes: Vec<NodeId>) -> Result<Vec<DataValue>, DriverError> {
        self.subscription.complete(&mut self.connection, &self.nodes).await?;
        nodes.push(VariableId::Server_ServerStatus_State.into());
        let attributes: Vec<_> = nodes.into_iter().map(|node| attribute(node, AttributeId::Value)).collect();
        let mut values = self.connection.read(&attributes).await?;
        let state = values.pop().unwrap_or_default();
        if state.status() == StatusCode::BadInternalError {
            return Err(DriverError::unreachable("the server reports BadInternalError for its own state; check the server"));
        }
        self.abnormal_state = value::abnormal_state(&state);
        Ok(values)
    }

    /// Returns the value to send, in the type of the variable or of the method's argument. The type is read before the first write.
    async fn encode(&mut self, position: usize, tag: &TagSpec, target: &NodeId, value: &Value) -> Result<Option<Variant>, WriteError> {
        if !self.write_types.contains_key(&position) {
            let write_type = if tag.source.variable().is_some_and(|source| source.method.is_some()) {
                let names = output_names(&mut self.connection, target).await.map_err(|error| WriteError::NotSent(error.into()))?;
                self.output_names.insert(position, names);
                input_type(&mut self.connection, target).await
            } else {
                self.variable_type(target).await.map(|found| found.map(Some))
            };
            let write_type = write_type.map_err(|error| WriteError::NotSent(error.into()))?;
            self.write_types.insert(position, write_type.map_err(|reason| variable::unencodable(tag, &reason))?);
        }
        self.write_types[&position].map(|builtin| builtin.variant(tag, value)).transpose()
    }

    async fn variable_type(&mut self, node: &NodeId) -> Result<Result<Builtin, String>, DriverError> {
        let read = self.connection.read(&[AttributeId::DataType, AttributeId::Value].map(|id| attribute(node.clone(), id))).await?;
        Ok(match &read[0].value {
            Some(Variant::NodeId(data_type)) => {
                Builtin::of(data_type, read[1].value.as_ref()).ok_or_else(|| "no tag has its type".to_owned())
            }
            _ => Err(format!("the server reports {}", read[0].status().sub_code())),
        })
    }

    async fn write(&mut self, position: usize, tag: &TagSpec, value: &Value, permit: &Arc<SendPermit>) -> Result<StatusCode, WriteError> {
        let unknown = |reason: String| variable::unencodable(tag, &reason);
        let node_id = self.nodes[position].clone().map_err(unknown)?;
        let method = tag.source.variable().and_then(|source| source.method.as_deref());
        let method = method.map(|method| self.connection.namespaces.resolve(method)).transpose().map_err(unknown)?;
        let variant = self.encode(position, tag, method.as_ref().unwrap_or(&node_id), value).await?;
        // A later refusal costs the connection, so one that is already certain is found here.
        if !permit.check() {
            return Err(WriteError::NotSent(NotSentReason::Guard(permit.refusal().unwrap_or_default().to_owned())));
        }
        let session = Arc::clone(&self.connection.session);
        if let Some(method_id) = method {
            let call = CallMethodRequest { object_id: node_id, method_id, input_arguments: Some(variant.into_iter().collect()) };
            let result = self.connection.guarded(session.call_one(call), permit).await?;
            let failure = outputs::failure(&self.output_names[&position], &result.output_arguments.unwrap_or_default());
            let Some(failure) = failure.filter(|_| !result.status_code.is_bad()) else { return Ok(result.status_code) };
            let message = format!("{} returned {failure}", tag.source);
            return Err(WriteError::Refused(DriverError::Refused { narrower_may_work: false, message }));
        }
        // Many PLCs refuse a write that has a time or a status.
        let value = DataValue { value: variant, ..DataValue::null() };
        let write = [WriteValue { node_id, attribute_id: AttributeId::Value as u32, value, ..WriteValue::default() }];
        let statuses = self.connection.guarded(session.write(&write), permit).await?;
        statuses.first().copied().ok_or_else(|| WriteError::MayHaveReached(DriverError::protocol("the response has no result")))
    }
}

/// Returns whether a bad status leaves it open whether the device has acted. A server that is a gateway reports its own link's failures so.
fn is_inconclusive(status: StatusCode) -> bool {
    [StatusCode::BadTimeout, StatusCode::BadCommunicationError, StatusCode::BadNoCommunication]
        .iter()
        .any(|open| open.sub_code() == status.sub_code())
}

impl Driver for OpcUaDriver {
    type Query = ();
    const RECEIVES_PUSHES: bool = true;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        self.tags.batches(device, tags)
    }

    fn extra_timeout(&self) -> Duration {
        // Connecting has two steps and four reads, and opens two connections.
        8 * self.tags.timeout_max().max(HANDSHAKE_TIMEOUT) + REQUESTS_PER_POLL_MAX * self.tags.timeout_max()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();
        let certificate = self.protocols.secret(self.options.certificate.as_ref()).await?;
        let password = self.protocols.secret(self.options.password.as_ref()).await?.unwrap_or_default();
        let connection =
            Connection::open(&self.link, Login { options: self.options.clone(), certificate, password }, self.tags.timeout_max()).await?;
        let subscription = Subscription::new(&self.tags);
        let mut session = OpenSession {
            connection,
            nodes: vec![],
            write_types: BTreeMap::new(),
            output_names: BTreeMap::new(),
            subscription,
            abnormal_state: None,
        };
        session.resolve_nodes(&self.tags);
        session.read_values(vec![]).await?;
        self.session = Some(session);
        Ok(())
    }

    fn is_connected(&self) -> bool {
        self.session.is_some()
    }

    fn is_closed_by_peer(&self) -> bool {
        false
    }

    async fn read(&mut self, device: usize, request: &ReadRequest<()>) -> Result<Vec<Reading>, DriverError> {
        let mut session = self.take_session(device)?;
        let positions: Vec<usize> = request.tags.iter().map(|tag| self.tags.position(device, *tag)).collect();
        // A server that is starting may add a namespace after it has accepted the session.
        if positions.iter().any(|position| session.nodes[*position].is_err()) {
            session.connection.read_namespaces().await?;
            session.resolve_nodes(&self.tags);
        }
        let nodes = positions.iter().filter_map(|position| session.nodes[*position].clone().ok()).collect();
        let mut values = session.read_values(nodes).await?.into_iter();
        let mut readings = Vec::with_capacity(positions.len());
        for position in positions {
            readings.push(match &session.nodes[position] {
                Err(reason) => Reading::Bad(BadReason::Configuration, reason.clone()),
                Ok(_) => {
                    let value = values.next().unwrap_or_default();
                    let reading = variable::convert(&self.tags.all[position].0, move |tag| value::reading(tag, &value)).await;
                    value::in_state(reading, session.abnormal_state)
                }
            });
        }
        self.session = Some(session);
        Ok(readings)
    }

    async fn write(&mut self, request: &WriteRequest, permit: &Arc<SendPermit>) -> Result<Delivery, WriteError> {
        let mut session = self.take_session(request.device).map_err(|error| WriteError::NotSent(error.into()))?;
        let position = self.tags.position(request.device, request.tag);
        let tag = &self.tags.all[position].0;
        let outcome = session.write(position, tag, &request.value, permit).await;
        if outcome.as_ref().is_ok_and(StatusCode::is_bad) {
            // A new program in the PLC may have changed the type.
            session.write_types.remove(&position);
        }
        self.session = outcome.as_ref().err().is_none_or(WriteError::keeps_connection).then_some(session);
        let status = outcome?;
        let message = format!("the server refused {} with {}", tag.source, status.sub_code());
        match status.is_bad() {
            false if status.is_uncertain() => Err(WriteError::MayHaveReached(DriverError::Refused { narrower_may_work: false, message })),
            false => Ok(Delivery::Confirmed),
            true if is_inconclusive(status) => Err(WriteError::MayHaveReached(DriverError::timeout(message))),
            true => Err(WriteError::Refused(DriverError::Refused { narrower_may_work: false, message })),
        }
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let OpenSession { connection, subscription, abnormal_state, .. } = self.session.as_mut().ok_or_else(DriverError::not_connected)?;
        let changes = subscription.next_changes(connection).await?;
        let change = |(position, value): (usize, DataValue)| {
            self.tags.change(position, value::in_state(value::reading(&self.tags.all[position].0, &value), *abnormal_state))
        };
        let mut updates = subscription.take_reports(&self.tags);
        updates.push(Pushed::Changes(changes.into_iter().map(change).collect()));
        Ok(updates)
    }

    async fn inherit(&mut self, old: &mut Self, unchanged: &UnchangedDevices) -> Result<(), DriverError> {
        let Some(mut session) = old.session.take() else { return Ok(()) };
        session.connection.wait = self.tags.timeout_max();
        session.write_types.clear();
        session.output_names.clear();
        session.resolve_nodes(&self.tags);
        session.subscription.replace_tags(&mut session.connection, &self.tags, &self.tags.kept_positions(&old.tags, unchanged)).await?;
        session.read_values(vec![]).await?;
        self.session = Some(session);
        Ok(())
    }

    async fn shut_down(&mut self, _: &Arc<SendPermit>) {
        if let Some(session) = self.session.take() {
            session.connection.close().await;
        }
    }

    fn close(&mut self) {
        self.session = None;
    }
}

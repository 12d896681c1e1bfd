//! The OPC UA driver, for the devices of one segment at one address. They share one session.

use super::connection::{Connection, HANDSHAKE_TIMEOUT, attribute};
use super::metadata::{InputType, input_type, listed_states, output_names, states_of_type};
use super::method::MethodCall;
use super::subscription::Subscription;
use super::value::{self, Builtin};
use crate::ProtocolSettings;
use crate::bus::{BusSpec, UnchangedDevices};
use crate::driver::{
    ActionReply, Delivery, Driver, DriverError, NotSentReason, Pushed, ReadRequest, Reading,
    WriteError, WriteRequest,
};
use crate::link::Link;
use crate::send_permit::SendPermit;
use crate::undelivered::Undelivered;
use crate::variable::{self, BusTags, Login};
use labkeeper_model::site::{ServerOptions, TagSpec};
use labkeeper_model::{BadReason, Value};
use opcua::types::{
    AttributeId, CallMethodRequest, DataValue, NodeId, StatusCode, VariableId, Variant, WriteValue,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The requests of one poll that may each take their whole timeout: 1,000 tags at a PLC that reads
/// 20 at a time.
const REQUESTS_PER_POLL_MAX: u32 = 50;

/// The OPC UA driver for one bus.
pub(crate) struct OpcUaDriver {
    link: Link,
    options: ServerOptions,
    protocols: ProtocolSettings,
    tags: BusTags,
    session: Option<OpenSession>,
    undelivered: Undelivered<usize>,
}

struct OpenSession {
    connection: Connection,
    /// For the sessions of long methods.
    server: (Link, Login),
    /// The node of each tag, or the reason why it has none.
    nodes: Vec<Result<NodeId, String>>,
    /// The type of each tag that has been written. `None` for a method without an argument.
    write_types: BTreeMap<usize, Option<InputType>>,
    /// The codes that the server defines for each integer that has been written. Empty unless it is
    /// an enumeration.
    codes: BTreeMap<usize, Vec<i64>>,
    /// The names of each method's outputs. They are read together with its type.
    output_names: BTreeMap<usize, Vec<String>>,
    subscription: Subscription,
    /// The server's state at the last read, unless it was Running.
    abnormal_state: Option<&'static str>,
}

impl OpcUaDriver {
    pub(crate) fn new(spec: &BusSpec, link: Link, protocols: ProtocolSettings) -> Self {
        let tags = BusTags::of(spec);
        let options = spec
            .devices
            .values()
            .next()
            .map(|device| (*device.server).clone())
            .unwrap_or_default();
        Self {
            link,
            options,
            protocols,
            tags,
            session: None,
            undelivered: Undelivered::default(),
        }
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
        self.nodes = tags
            .all
            .iter()
            .map(|(_, source)| {
                self.connection
                    .namespaces
                    .resolve(source.node.as_deref().unwrap_or_default())
            })
            .collect();
    }

    /// Requests any missing monitors, and then reads values together with the server's state.
    async fn read_values(&mut self, mut nodes: Vec<NodeId>) -> Result<Vec<DataValue>, DriverError> {
        self.subscription
            .complete(&mut self.connection, &self.nodes)
            .await?;

        nodes.push(VariableId::Server_ServerStatus_State.into());
        let attributes: Vec<_> = nodes
            .into_iter()
            .map(|node| attribute(node, AttributeId::Value))
            .collect();
        let mut values = self.connection.read(&attributes).await?;
        let state = values.pop().unwrap_or_default();

        if state.status() == StatusCode::BadInternalError {
            return Err(DriverError::unreachable(
                "the server reports BadInternalError for its own state; check the server",
            ));
        }
        self.abnormal_state = value::abnormal_state(&state);
        Ok(values)
    }

    /// Returns the value to send, in the type of the variable or of the method's argument. The type
    /// is read before the first write.
    async fn encode(
        &mut self,
        position: usize,
        tag: &TagSpec,
        target: &NodeId,
        request: &WriteRequest,
    ) -> Result<Option<Variant>, WriteError> {
        if !self.write_types.contains_key(&position) {
            let write_type = if tag
                .source
                .variable()
                .is_some_and(|source| source.method.is_some())
            {
                let names = output_names(&mut self.connection, target)
                    .await
                    .map_err(|error| WriteError::NotSent(error.into()))?;
                self.output_names.insert(position, names);
                input_type(&mut self.connection, target).await
            } else {
                self.variable_type(target)
                    .await
                    .map(|found| found.map(Some))
            };
            let write_type = write_type.map_err(|error| WriteError::NotSent(error.into()))?;
            self.write_types.insert(
                position,
                write_type.map_err(|reason| variable::unencodable(tag, &reason))?,
            );
        }

        let Some(input) = &self.write_types[&position] else {
            return Ok(None);
        };
        let variant = input.builtin.variant(tag, &request.value)?;

        // Many servers store any number in an enumeration. A safe value is never delayed or refused
        // for that.
        if let Some(Value::I64(code)) =
            value::scalar(&variant).filter(|_| !tag.is_safe(request.target()))
        {
            if !self.codes.contains_key(&position) {
                let codes = defined_codes(&mut self.connection, target, input)
                    .await
                    .map_err(|error| WriteError::NotSent(error.into()))?;
                self.codes.insert(position, codes);
            }
            if !self.codes[&position].is_empty() && !self.codes[&position].contains(&code) {
                return Err(variable::unencodable(
                    tag,
                    &format!("the server defines no state {code}; use one of its states"),
                ));
            }
        }

        Ok(Some(variant))
    }

    async fn variable_type(
        &mut self,
        node: &NodeId,
    ) -> Result<Result<InputType, String>, DriverError> {
        let read = self
            .connection
            .read(
                &[AttributeId::DataType, AttributeId::Value].map(|id| attribute(node.clone(), id)),
            )
            .await?;

        Ok(match &read[0].value {
            Some(Variant::NodeId(data_type)) => Builtin::of(data_type, read[1].value.as_ref())
                .map(|builtin| InputType {
                    builtin,
                    data_type: NodeId::clone(data_type),
                })
                .ok_or_else(|| "no tag has its type".to_owned()),
            _ => Err(format!(
                "the server reports {}",
                read[0].status().sub_code()
            )),
        })
    }

    /// The session is still usable after the inner error.
    async fn write(
        &mut self,
        position: usize,
        tag: &TagSpec,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Result<Delivery, WriteError>, WriteError> {
        let unknown = |reason: String| variable::unencodable(tag, &reason);
        let node_id = self.nodes[position].clone().map_err(unknown)?;
        let method = tag
            .source
            .variable()
            .and_then(|source| source.method.as_deref());
        let method = method
            .map(|method| self.connection.namespaces.resolve(method))
            .transpose()
            .map_err(unknown)?;

        let variant = self
            .encode(position, tag, method.as_ref().unwrap_or(&node_id), request)
            .await?;

        // A later refusal costs the connection, so one that is already certain is found here.
        if !permit.check() {
            return Err(WriteError::NotSent(NotSentReason::Guard(
                permit.refusal().unwrap_or_default().to_owned(),
            )));
        }

        let session = Arc::clone(&self.connection.session);
        if let Some(method_id) = method {
            let request = CallMethodRequest {
                object_id: node_id,
                method_id,
                input_arguments: Some(variant.into_iter().collect()),
            };
            let call = MethodCall {
                request,
                output_names: self.output_names[&position].clone(),
                name: tag.source.to_string(),
            };

            return Ok(
                match tag.action.as_ref().and_then(|action| action.timeout) {
                    Some(timeout) => self.start_long_call(call, timeout, permit).await,
                    None => call
                        .run(&mut self.connection, permit)
                        .await?
                        .map(|json| Delivery::Step(ActionReply::Returned(json, vec![]))),
                },
            );
        }

        // Many PLCs refuse a write that has a time or a status.
        let value = DataValue {
            value: variant,
            ..DataValue::null()
        };
        let write = [WriteValue {
            node_id,
            attribute_id: AttributeId::Value as u32,
            value,
            ..WriteValue::default()
        }];
        let statuses = self
            .connection
            .guarded(session.write(&write), permit)
            .await?;

        let status = statuses.first().ok_or_else(|| {
            WriteError::MayHaveReached(DriverError::protocol("the response has no result"))
        })?;
        Ok(value::check_status(&tag.source.to_string(), *status).map(|()| Delivery::Confirmed))
    }

    async fn start_long_call(
        &mut self,
        call: MethodCall,
        timeout: Duration,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let (link, login) = self.server.clone();
        let connection = Connection::open_for_call(&link, login, self.connection.wait, timeout).await.map_err(|error| {
            let message = format!("{} was not called, because a method with a timeout needs a session of its own: {error}", call.name);
            WriteError::Refused(DriverError::Refused { narrower_may_work: false, message })
        })?;
        call.start(connection, timeout, permit).await
    }
}

/// Returns the codes of a node's own states, or else those of its type.
async fn defined_codes(
    connection: &mut Connection,
    node: &NodeId,
    input: &InputType,
) -> Result<Vec<i64>, DriverError> {
    let own = listed_states(connection, node).await?;
    let states = if own.is_empty() {
        states_of_type(connection, input.builtin, &input.data_type).await?
    } else {
        own
    };
    Ok(states.into_iter().map(|(code, _)| code).collect())
}

impl Driver for OpcUaDriver {
    type Query = ();
    const RECEIVES_PUSHES: bool = true;

    fn plan(&self, device: usize, tags: &[usize]) -> Vec<ReadRequest<()>> {
        self.tags.batches(device, tags)
    }

    fn extra_timeout(&self) -> Duration {
        // Connecting has two steps and four reads, and opens two connections.
        8 * self.tags.timeout_max().max(HANDSHAKE_TIMEOUT)
            + REQUESTS_PER_POLL_MAX * self.tags.timeout_max()
    }

    async fn connect(&mut self) -> Result<(), DriverError> {
        self.close();

        let certificate = self
            .protocols
            .secret(self.options.certificate.as_ref())
            .await?;
        let password = self
            .protocols
            .secret(self.options.password.as_ref())
            .await?
            .unwrap_or_default();
        let login = Login {
            options: self.options.clone(),
            certificate,
            password,
        };

        let connection =
            Connection::open(&self.link, login.clone(), self.tags.timeout_max()).await?;
        let subscription = Subscription::new(&self.tags, self.undelivered.clone());
        let mut session = OpenSession {
            connection,
            server: (self.link.clone(), login),
            nodes: vec![],
            write_types: BTreeMap::new(),
            codes: BTreeMap::new(),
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

    async fn read(
        &mut self,
        device: usize,
        request: &ReadRequest<()>,
    ) -> Result<Vec<Reading>, DriverError> {
        let mut session = self.take_session(device)?;
        let positions: Vec<usize> = request
            .tags
            .iter()
            .map(|tag| self.tags.position(device, *tag))
            .collect();

        // A server that is starting may add a namespace after it has accepted the session.
        if positions
            .iter()
            .any(|position| session.nodes[*position].is_err())
        {
            session.connection.read_namespaces().await?;
            session.resolve_nodes(&self.tags);
        }

        let nodes = positions
            .iter()
            .filter_map(|position| session.nodes[*position].clone().ok())
            .collect();
        let mut values = session.read_values(nodes).await?.into_iter();

        let mut readings = Vec::with_capacity(positions.len());
        for position in positions {
            readings.push(match &session.nodes[position] {
                Err(reason) => Reading::Bad(BadReason::Configuration, reason.clone()),
                Ok(_) => {
                    let value = values.next().unwrap_or_default();
                    let reading = variable::convert(&self.tags.all[position].0, move |tag| {
                        value::reading(tag, &value)
                    })
                    .await;
                    value::in_state(reading, session.abnormal_state)
                }
            });
        }

        self.session = Some(session);
        Ok(readings)
    }

    async fn write(
        &mut self,
        request: &WriteRequest,
        permit: &Arc<SendPermit>,
    ) -> Result<Delivery, WriteError> {
        let mut session = self
            .take_session(request.device)
            .map_err(|error| WriteError::NotSent(error.into()))?;

        let position = self.tags.position(request.device, request.tag);
        let tag = &self.tags.all[position].0;
        let outcome = session.write(position, tag, request, permit).await;
        if !matches!(outcome, Ok(Ok(_))) {
            // A new program in the PLC may have changed the type.
            session.write_types.remove(&position);
            session.codes.remove(&position);
        }

        self.session = outcome
            .as_ref()
            .err()
            .is_none_or(WriteError::keeps_connection)
            .then_some(session);
        outcome?
    }

    async fn next_pushed(&mut self) -> Result<Vec<Pushed>, DriverError> {
        let OpenSession {
            connection,
            subscription,
            abnormal_state,
            ..
        } = self
            .session
            .as_mut()
            .ok_or_else(DriverError::not_connected)?;
        let changes = subscription.next_changes(connection).await?;

        let change = |(position, value): (usize, DataValue)| {
            self.tags.change(
                position,
                value::in_state(
                    value::reading(&self.tags.all[position].0, &value),
                    *abnormal_state,
                ),
            )
        };

        let mut updates = subscription.take_reports(&self.tags);
        updates.push(Pushed::Changes(changes.into_iter().map(change).collect()));
        Ok(updates)
    }

    fn take_undelivered(&mut self) -> Vec<Pushed> {
        self.tags.dropped(self.undelivered.take())
    }

    async fn inherit(
        &mut self,
        old: &mut Self,
        unchanged: &UnchangedDevices,
    ) -> Result<(), DriverError> {
        let Some(mut session) = old.session.take() else {
            return Ok(());
        };

        session.connection.wait = self.tags.timeout_max();
        session.write_types.clear();
        session.codes.clear();
        session.output_names.clear();
        session.resolve_nodes(&self.tags);

        let kept = self.tags.kept_positions(&old.tags, unchanged);
        session
            .subscription
            .replace_tags(
                &mut session.connection,
                &self.tags,
                &kept,
                self.undelivered.clone(),
            )
            .await?;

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

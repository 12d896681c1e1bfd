//! Converts the driver-specific configuration: device options and tag sources.
//!
//! Default values are omitted, so that a plain Modbus device encodes to the same bytes as at
//! feature level 1.

use super::site::{millis, name_opt, text_or_empty};
use super::{ConvertError, unknown_number};
use crate::v1;
use labkeeper_model::site::{
    Bits, BrokerLogin, EpicsClient, EpicsPublish, EpicsWrites, LineAlternative, LineChecksum,
    LineExchange, LineOptions, LineSource, LineState, LineStatus, ModbusOptions, MqttField,
    MqttOnline, MqttOptions, MqttReply, MqttRequest, MqttSource, Network, PublishSpec, PythonLink,
    PythonOptions, Register, RegisterSource, ServerOptions, Source, ValueType, VariableSource,
    WordOrder, WriteFunctions,
};
use std::time::Duration;

/// Returns a wire tag in which only the source fields are set.
pub(super) fn source_to_wire(source: &Source) -> v1::Tag {
    let empty = v1::Tag::default();
    match source {
        Source::Register(RegisterSource {
            first,
            word_order,
            byte_order,
            bits,
            exponent,
            read_modify_write,
            trim,
            is_latin1,
        }) => v1::Tag {
            register: first.to_string(),
            word_order: v1::WordOrder::from(*word_order).into(),
            byte_order: if *byte_order == WordOrder::Big {
                v1::WordOrder::Unspecified
            } else {
                v1::WordOrder::Little
            }
            .into(),
            bits: bits.map(|bits| v1::Bits {
                first: bits.first.into(),
                count: bits.count.into(),
                of: bits.of.to_string(),
            }),
            exponent: text_or_empty(exponent.as_ref()),
            read_modify_write: *read_modify_write,
            trim: *trim,
            latin1: *is_latin1,
            ..empty
        },
        Source::Line(line) => {
            let LineSource {
                ask,
                write,
                writes_label,
                field,
                separator,
                hex,
                require,
                then,
                response_decimals,
                parse,
                status,
                reply,
                example,
                states,
                bit,
                is_byte,
                matches,
                instead,
            } = (**line).clone();

            let states = states
                .into_iter()
                .map(|LineState { words, value }| v1::LineState {
                    words,
                    value: value.to_string(),
                })
                .collect();
            let status = status.map(|LineStatus { field, ok }| v1::LineStatus { field, ok });
            let require =
                require.map(|LineExchange { ask, expect }| v1::LineExchange { ask, expect });

            v1::Tag {
                question: Some(v1::Question {
                    ask,
                    write,
                    field: field.map(Into::into),
                    parse,
                    reply,
                    example,
                    status,
                    writes_label,
                    separator,
                    hex,
                    require,
                    then,
                    writes_hex: line.writes_hex(),
                    response_decimals: response_decimals.map(Into::into),
                    states,
                    bit,
                    is_byte,
                    matches,
                    instead: instead.map(alternative_to_wire),
                }),
                ..empty
            }
        }
        Source::Method { is_pushed } => v1::Tag {
            method: Some(v1::Method { pushed: *is_pushed }),
            ..empty
        },
        Source::Variable(variable) => {
            let VariableSource {
                pv,
                node,
                method,
                parameter,
                command,
                json,
                index,
                bit,
                monitor,
            } = (**variable).clone();

            v1::Tag {
                variable: Some(v1::Variable {
                    pv,
                    node,
                    method,
                    parameter,
                    command,
                    json,
                    index,
                    bit,
                    monitor,
                }),
                ..empty
            }
        }
        Source::Expression(text) => v1::Tag {
            expr: Some(text.clone()),
            ..empty
        },
        Source::Mqtt(topic) => {
            let MqttSource {
                topic,
                json,
                time,
                require,
                publish,
                payload,
                reply,
            } = (**topic).clone();

            let reply = reply.map(|MqttReply { topic, json }| v1::TopicReply { topic, json });
            let require = require
                .into_iter()
                .map(|MqttField { json, is }| v1::TopicField { json, is })
                .collect();

            v1::Tag {
                topic: Some(v1::Topic {
                    topic,
                    json,
                    time,
                    require,
                    publish,
                    payload,
                    reply,
                }),
                ..empty
            }
        }
    }
}

/// Converts a tag's source. Exactly one kind of source must be set.
pub(super) fn source(tag: &v1::Tag) -> Result<Source, ConvertError> {
    let has_other_source = !tag.register.is_empty()
        || tag.question.is_some()
        || tag.topic.is_some()
        || tag.method.is_some();

    if let Some(v1::Variable {
        pv,
        node,
        method,
        parameter,
        command,
        json,
        index,
        bit,
        monitor,
    }) = tag.variable.clone()
    {
        if has_other_source || tag.expr.is_some() {
            return Err(ConvertError::new(
                "variable",
                "a tag with a variable has no register, question, topic, method or expr",
            ));
        }

        return Ok(VariableSource {
            pv,
            node,
            method,
            parameter,
            command,
            json,
            index,
            bit,
            monitor,
        }
        .into());
    }

    if let Some(text) = &tag.expr {
        if has_other_source {
            return Err(ConvertError::new(
                "expr",
                "a computed tag has no register, question, topic or method",
            ));
        }

        return Ok(Source::Expression(text.clone()));
    }

    match (tag.question.clone(), tag.topic.clone(), tag.method) {
        (None, None, Some(method)) if tag.register.is_empty() => Ok(Source::Method {
            is_pushed: method.pushed,
        }),
        (None, None, None) => register_source(tag).map(Into::into),
        (
            Some(v1::Question {
                ask,
                write,
                field,
                parse,
                reply,
                example,
                status,
                writes_label,
                separator,
                hex,
                require,
                then,
                writes_hex: _,
                response_decimals,
                states,
                bit,
                is_byte,
                matches,
                instead,
            }),
            None,
            None,
        ) if tag.register.is_empty() => {
            let field = field
                .map(|field| narrow("question.field", field))
                .transpose()?;
            let status = status.map(|v1::LineStatus { field, ok }| LineStatus { field, ok });
            let require =
                require.map(|v1::LineExchange { ask, expect }| LineExchange { ask, expect });
            let response_decimals = response_decimals
                .map(|decimals| narrow("question.response_decimals", decimals))
                .transpose()?;
            let states = states
                .into_iter()
                .map(state_from_wire)
                .collect::<Result<_, _>>()?;

            Ok(LineSource {
                states,
                bit,
                is_byte,
                matches,
                instead: instead.map(alternative_from_wire),
                separator,
                hex,
                require,
                then,
                response_decimals,
                ask,
                write,
                writes_label,
                field,
                parse,
                status,
                reply,
                example,
            }
            .into())
        }
        (
            None,
            Some(v1::Topic {
                topic,
                json,
                time,
                require,
                publish,
                payload,
                reply,
            }),
            None,
        ) if tag.register.is_empty() => {
            let reply = reply.map(|v1::TopicReply { topic, json }| MqttReply { topic, json });
            let require = require
                .into_iter()
                .map(|v1::TopicField { json, is }| MqttField { json, is })
                .collect();

            Ok(MqttSource {
                topic,
                json,
                time,
                require,
                publish,
                payload,
                reply,
            }
            .into())
        }
        _ => Err(ConvertError::new(
            "register",
            "a tag has only one of register, question, topic and method",
        )),
    }
}

fn register_source(tag: &v1::Tag) -> Result<RegisterSource, ConvertError> {
    let register = |field, text| {
        Register::parse(text)
            .ok_or_else(|| ConvertError::new(field, format!("{text:?} is not a register")))
    };
    let order = |field, number| {
        v1::WordOrder::try_from(number)
            .map(WordOrder::from)
            .map_err(|_| unknown_number(field, number))
    };
    let bits = |bits: &v1::Bits| {
        Ok(Bits {
            first: narrow("bits.first", bits.first)?,
            count: narrow("bits.count", bits.count)?,
            of: value_type("bits.of", &bits.of)?,
        })
    };

    Ok(RegisterSource {
        first: register("register", &tag.register)?,
        word_order: order("word_order", tag.word_order)?,
        byte_order: order("byte_order", tag.byte_order)?,
        bits: tag.bits.as_ref().map(bits).transpose()?,
        exponent: (!tag.exponent.is_empty())
            .then(|| register("exponent", &tag.exponent))
            .transpose()?,
        read_modify_write: tag.read_modify_write,
        trim: tag.trim,
        is_latin1: tag.latin1,
    })
}

pub(super) fn value_type(field: &str, text: &str) -> Result<ValueType, ConvertError> {
    ValueType::parse(text)
        .ok_or_else(|| ConvertError::new(field, format!("{text:?} is not a type")))
}

/// Narrows a `u32`, because protobuf has no smaller integer types.
fn narrow<T: TryFrom<u32>>(field: &str, number: u32) -> Result<T, ConvertError> {
    number
        .try_into()
        .map_err(|_| ConvertError::new(field, format!("{number} is too large")))
}

impl From<&ModbusOptions> for v1::ModbusOptions {
    fn from(options: &ModbusOptions) -> Self {
        let ModbusOptions {
            registers_max,
            bits_max,
            gap,
            write,
            pause,
            after_connect,
            after_timeout,
            loose_transaction,
            loose_unit,
        } = options;
        Self {
            registers_max: Some((*registers_max).into()),
            bits_max: Some((*bits_max).into()),
            gap: (*gap).into(),
            write: write.as_str().to_owned(),
            pause_ms: pause.map(millis),
            after_connect_ms: millis(*after_connect),
            after_timeout_ms: after_timeout.map(millis),
            loose_transaction: *loose_transaction,
            loose_unit: *loose_unit,
        }
    }
}

impl TryFrom<v1::ModbusOptions> for ModbusOptions {
    type Error = ConvertError;
    fn try_from(options: v1::ModbusOptions) -> Result<Self, ConvertError> {
        Ok(Self {
            registers_max: options
                .registers_max
                .map_or(Ok(Self::REGISTERS_MAX), |max| narrow("registers_max", max))?,
            bits_max: options
                .bits_max
                .map_or(Ok(Self::BITS_MAX), |max| narrow("bits_max", max))?,
            gap: narrow("gap", options.gap)?,
            write: match options.write.as_str() {
                "" | "auto" => WriteFunctions::Auto,
                "single" => WriteFunctions::Single,
                "multiple" => WriteFunctions::Multiple,
                other => {
                    return Err(ConvertError::new(
                        "write",
                        format!("{other:?} is not auto, single or multiple"),
                    ));
                }
            },
            pause: options.pause_ms.map(Duration::from_millis),
            after_connect: Duration::from_millis(options.after_connect_ms),
            after_timeout: options.after_timeout_ms.map(Duration::from_millis),
            loose_transaction: options.loose_transaction,
            loose_unit: options.loose_unit,
        })
    }
}

impl From<&LineOptions> for v1::LineOptions {
    fn from(options: &LineOptions) -> Self {
        let LineOptions {
            send_end,
            receive_end,
            silence,
            pause,
            enquiry,
            checksum,
            identify,
            errors,
            lock,
            reply,
            settle,
            start,
            select,
        } = options.clone();

        let [identify, errors, lock] = [identify, errors, lock].map(|exchange| {
            exchange.map(|LineExchange { ask, expect }| v1::LineExchange { ask, expect })
        });
        let checksum = checksum.map(
            |LineChecksum {
                 algorithm,
                 is_decimal,
                 separator,
                 skip,
             }| v1::LineChecksum {
                algorithm,
                decimal: is_decimal,
                separator,
                skip,
            },
        );

        Self {
            send_end,
            receive_end,
            identify,
            errors,
            lock,
            reply,
            settle_ms: millis(settle),
            start,
            select,
            silence_ms: silence.map(millis),
            pause_ms: millis(pause),
            enquiry,
            checksum,
        }
    }
}

impl From<v1::LineOptions> for LineOptions {
    fn from(options: v1::LineOptions) -> Self {
        let v1::LineOptions {
            send_end,
            receive_end,
            identify,
            errors,
            lock,
            reply,
            settle_ms,
            start,
            select,
            silence_ms,
            pause_ms,
            enquiry,
            checksum,
        } = options;

        let [identify, errors, lock] = [identify, errors, lock].map(|exchange| {
            exchange.map(|v1::LineExchange { ask, expect }| LineExchange { ask, expect })
        });
        let checksum = checksum.map(
            |v1::LineChecksum {
                 algorithm,
                 decimal,
                 separator,
                 skip,
             }| LineChecksum {
                algorithm,
                is_decimal: decimal,
                separator,
                skip,
            },
        );

        Self {
            send_end,
            receive_end,
            silence: silence_ms.map(Duration::from_millis),
            pause: Duration::from_millis(pause_ms),
            enquiry,
            checksum,
            identify,
            errors,
            lock,
            reply,
            settle: Duration::from_millis(settle_ms),
            start,
            select,
        }
    }
}

impl From<&PythonOptions> for v1::PythonOptions {
    fn from(options: &PythonOptions) -> Self {
        let PythonOptions {
            code,
            digest,
            class,
            link,
            link_options,
            settings,
            open_timeout,
            operates,
        } = options.clone();

        let settings = settings
            .into_iter()
            .map(|(key, value)| (key, (&value).into()))
            .collect();
        let open_timeout_ms = open_timeout.map(millis);

        Self {
            code,
            digest,
            class_name: class,
            link: link.as_str().to_owned(),
            link_options,
            settings,
            open_timeout_ms,
            operates: operates.map(|entries| v1::OperatedScopes { entries }),
        }
    }
}

impl TryFrom<v1::PythonOptions> for PythonOptions {
    type Error = ConvertError;
    fn try_from(options: v1::PythonOptions) -> Result<Self, ConvertError> {
        let v1::PythonOptions {
            code,
            digest,
            class_name,
            link,
            link_options,
            settings,
            open_timeout_ms,
            operates,
        } = options;

        let link = PythonLink::parse(&link).ok_or_else(|| {
            ConvertError::new("python.link", format!("{link:?} is not a valid link"))
        })?;

        let settings: Result<_, ConvertError> = settings
            .into_iter()
            .map(|(key, value)| Ok((key, value.try_into()?)))
            .collect();
        let settings = settings.map_err(|e| e.within("python.settings"))?;
        let open_timeout = open_timeout_ms.map(Duration::from_millis);

        Ok(Self {
            code,
            digest,
            class: class_name,
            link,
            link_options,
            settings,
            open_timeout,
            operates: operates.map(|scopes| scopes.entries),
        })
    }
}

impl From<&MqttOptions> for v1::MqttOptions {
    fn from(options: &MqttOptions) -> Self {
        let MqttOptions {
            login:
                BrokerLogin {
                    user,
                    password,
                    tls,
                },
            online,
            request,
            is_partial,
        } = options.clone();

        let mut online = online
            .into_iter()
            .map(|MqttOnline { topic, is }| v1::MqttOnline { topic, is });

        Self {
            user,
            password_secret: text_or_empty(password.as_ref()),
            tls,
            online: online.next(),
            more_online: online.collect(),
            request: request
                .map(|MqttRequest { topic, payload }| v1::MqttRequest { topic, payload }),
            partial: is_partial,
        }
    }
}

impl TryFrom<v1::MqttOptions> for MqttOptions {
    type Error = ConvertError;
    fn try_from(options: v1::MqttOptions) -> Result<Self, ConvertError> {
        let v1::MqttOptions {
            user,
            password_secret,
            tls,
            online,
            more_online,
            request,
            partial,
        } = options;

        let login = BrokerLogin {
            user,
            password: name_opt("password_secret", &password_secret)?,
            tls,
        };

        let online = online
            .into_iter()
            .chain(more_online)
            .map(|v1::MqttOnline { topic, is }| MqttOnline { topic, is })
            .collect();
        let request =
            request.map(|v1::MqttRequest { topic, payload }| MqttRequest { topic, payload });

        Ok(Self {
            login,
            online,
            request,
            is_partial: partial,
        })
    }
}

impl From<&PublishSpec> for v1::Publish {
    fn from(publish: &PublishSpec) -> Self {
        let PublishSpec {
            mqtt,
            epics,
            prefix,
            tags,
            login:
                BrokerLogin {
                    user,
                    password,
                    tls,
                },
        } = publish.clone();
        Self {
            mqtt,
            prefix,
            tags,
            user,
            password_secret: text_or_empty(password.as_ref()),
            tls,
            epics: epics.as_ref().map(Into::into),
        }
    }
}

impl TryFrom<v1::Publish> for PublishSpec {
    type Error = ConvertError;
    fn try_from(
        v1::Publish {
            mqtt,
            prefix,
            tags,
            user,
            password_secret,
            tls,
            epics,
        }: v1::Publish,
    ) -> Result<Self, ConvertError> {
        let epics = epics.map(TryInto::try_into).transpose()?;
        Ok(Self {
            mqtt,
            epics,
            prefix,
            tags,
            login: BrokerLogin {
                user,
                password: name_opt("password_secret", &password_secret)?,
                tls,
            },
        })
    }
}

impl From<&EpicsPublish> for v1::EpicsPublish {
    fn from(
        EpicsPublish {
            ca,
            pva,
            ioc_types,
            clients,
            beacons,
        }: &EpicsPublish,
    ) -> Self {
        let client = |EpicsClient { from, writes }: &EpicsClient| v1::EpicsClient {
            network: from.to_string(),
            writes: *writes != EpicsWrites::Never,
            token_secret: if let EpicsWrites::Token(secret) = writes {
                secret.to_string()
            } else {
                String::new()
            },
        };

        Self {
            ca: *ca,
            pva: *pva,
            ioc_types: *ioc_types,
            clients: clients.iter().map(client).collect(),
            beacons: beacons.iter().map(ToString::to_string).collect(),
        }
    }
}

impl TryFrom<v1::EpicsPublish> for EpicsPublish {
    type Error = ConvertError;
    fn try_from(
        v1::EpicsPublish {
            ca,
            pva,
            ioc_types,
            clients,
            beacons,
        }: v1::EpicsPublish,
    ) -> Result<Self, ConvertError> {
        let invalid = |field, text: &str| {
            ConvertError::new(
                field,
                format!("{text:?} is not a valid IPv4 address or network"),
            )
        };

        let client = |v1::EpicsClient {
                          network,
                          writes,
                          token_secret,
                      }| {
            let writes = match name_opt("epics.clients.token_secret", &token_secret)? {
                _ if !writes => EpicsWrites::Never,
                secret => secret.map_or(EpicsWrites::Anonymous, EpicsWrites::Token),
            };
            Ok(EpicsClient {
                from: Network::parse(&network)
                    .ok_or_else(|| invalid("epics.clients.network", &network))?,
                writes,
            })
        };

        let beacons = beacons
            .iter()
            .map(|text| text.parse().map_err(|_| invalid("epics.beacons", text)))
            .collect::<Result<_, _>>()?;

        Ok(Self {
            ca,
            pva,
            ioc_types,
            clients: clients
                .into_iter()
                .map(client)
                .collect::<Result<_, ConvertError>>()?,
            beacons,
        })
    }
}

impl From<&ServerOptions> for v1::ServerOptions {
    fn from(options: &ServerOptions) -> Self {
        let ServerOptions {
            fingerprint,
            is_unencrypted,
            certificate,
            user,
            password,
            equipment_id,
        } = options.clone();

        let [certificate_secret, password_secret] =
            [certificate, password].map(|secret| text_or_empty(secret.as_ref()));

        Self {
            fingerprint,
            unencrypted: is_unencrypted,
            certificate_secret,
            user,
            password_secret,
            equipment_id,
        }
    }
}

impl TryFrom<v1::ServerOptions> for ServerOptions {
    type Error = ConvertError;
    fn try_from(options: v1::ServerOptions) -> Result<Self, ConvertError> {
        let v1::ServerOptions {
            fingerprint,
            unencrypted,
            certificate_secret,
            user,
            password_secret,
            equipment_id,
        } = options;

        let certificate = name_opt("server.certificate_secret", &certificate_secret)?;
        let password = name_opt("server.password_secret", &password_secret)?;

        Ok(Self {
            fingerprint,
            is_unencrypted: unencrypted,
            certificate,
            user,
            password,
            equipment_id,
        })
    }
}

fn state_from_wire(
    v1::LineState { words, value }: v1::LineState,
) -> Result<LineState, ConvertError> {
    let value = value
        .parse()
        .map_err(|_| ConvertError::new("question.states.value", "is not a number"))?;
    Ok(LineState { words, value })
}

fn alternative_to_wire(LineAlternative { ask, when }: LineAlternative) -> v1::LineAlternative {
    let condition = |LineExchange { ask, expect }| v1::LineExchange { ask, expect };
    let when = when.into_iter().map(condition).collect();
    v1::LineAlternative { ask, when }
}

fn alternative_from_wire(
    v1::LineAlternative { ask, when }: v1::LineAlternative,
) -> LineAlternative {
    let condition = |v1::LineExchange { ask, expect }| LineExchange { ask, expect };
    let when = when.into_iter().map(condition).collect();
    LineAlternative { ask, when }
}

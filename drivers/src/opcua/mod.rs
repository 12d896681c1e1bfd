//! The driver for OPC UA servers, on the client of `async-opcua` (ADR 0053).
//!
//! ```text
//!   driver.rs, browse.rs ──┬── connection.rs ──┬── stream.rs       checks the send permit before each write to the socket
//!                          │                   ├── responses.rs    keeps the connection if decode.rs cannot decode a response
//!                          │                   └── certificate.rs  the client's certificate, and the server's fingerprint
//!                          ├── subscription.rs                     the monitors, and their failures
//!                          ├── method.rs, metadata.rs              calls of methods; types, states and arguments
//!                          └── value.rs, node_id.rs                variants <-> values, text <-> node ids      (pure)
//! ```
//!
//! The library runs no task of its own: the bus polls its event loop, and a command polls that of
//! its long method. It never reconnects, and so never repeats a request.

mod browse;
mod certificate;
mod connection;
mod decode;
pub(crate) mod descriptor;
mod driver;
mod metadata;
mod method;
mod node_id;
mod outputs;
mod responses;
mod stream;
mod subscription;
mod value;

pub(crate) use browse::browse;
pub(crate) use certificate::generate as generate_certificate;
pub(crate) use driver::OpcUaDriver;

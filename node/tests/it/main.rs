//! Tests the binary as a single process.

mod gate;
mod parent;

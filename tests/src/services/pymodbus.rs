//! A third-party Modbus device: the pymodbus server in a Python process, controlled through its
//! stdin.

use crate::repo::root;
use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// A running server.
#[derive(Debug)]
pub struct Pymodbus {
    // Killed when dropped.
    _process: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

/// The location and encoding of a value, in the terms of a site file.
#[derive(Clone, Debug)]
pub struct RegisterLayout {
    /// "coil", "discrete", "holding" or "input".
    pub table: &'static str,
    /// The address of the first register or bit.
    pub address: u16,
    /// The number of registers or bits.
    pub count: u16,
    /// "f32", "string(12)", ...
    pub kind: &'static str,
    /// "big" or "little".
    pub word_order: &'static str,
}

impl Pymodbus {
    /// Starts a TCP server and waits until it listens.
    pub async fn start(address: SocketAddr) -> anyhow::Result<Self> {
        Ok(Self::start_at(&address.port().to_string()).await?.0)
    }

    /// Starts an RTU server. Also returns the path of the serial port that a client connects to.
    pub async fn start_serial() -> anyhow::Result<(Self, String)> {
        Self::start_at("rtu").await
    }

    async fn start_at(port: &str) -> anyhow::Result<(Self, String)> {
        let tests = root().join("tests");
        let python = tests.join(".venv/bin/python");
        ensure!(
            python.exists(),
            "{} is missing: run `make setup`",
            python.display()
        );
        let mut process = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(python)
            .arg(tests.join("python/modbus_server.py"))
            .arg(port)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let input = process.stdin.take().context("a piped stdin")?;
        let output = BufReader::new(process.stdout.take().context("a piped stdout")?).lines();
        let mut server = Self {
            _process: process,
            input,
            output,
        };
        let greeting = server
            .read_response()
            .await
            .context("the Modbus server did not start")?;
        Ok((
            server,
            greeting["listening"]
                .as_str()
                .context("the Modbus server reported no address")?
                .to_owned(),
        ))
    }

    /// Stores a value in the device.
    pub async fn write(&mut self, layout: &RegisterLayout, value: &Value) -> anyhow::Result<()> {
        self.request("write", layout, value).await.map(|_| ())
    }

    /// Returns a value that is stored in the device.
    pub async fn read(&mut self, layout: &RegisterLayout) -> anyhow::Result<Value> {
        Ok(self.request("read", layout, &Value::Null).await?["value"].take())
    }

    async fn request(
        &mut self,
        op: &str,
        layout: &RegisterLayout,
        value: &Value,
    ) -> anyhow::Result<Value> {
        let request = json!({
            "op": op, "table": layout.table, "address": layout.address, "cells": layout.count,
            "type": layout.kind, "word_order": layout.word_order, "value": value,
        });
        self.input
            .write_all(format!("{request}\n").as_bytes())
            .await?;
        self.input.flush().await?;
        self.read_response().await
    }

    async fn read_response(&mut self) -> anyhow::Result<Value> {
        let line = self
            .output
            .next_line()
            .await?
            .context("the Modbus server has exited")?;
        Ok(serde_json::from_str(&line)?)
    }
}

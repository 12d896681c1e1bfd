//! Tests interoperability with a third-party Modbus device (pymodbus). Every value type is read and
//! written correctly, in both word orders and in every table. The tests run over TCP, and as RTU
//! through the gate's serial port.

use anyhow::{Context as _, ensure};
use labkeeper_proto::v1::value::Kind;
use labkeeper_proto::v1::{CommandState, WaitLevel};
use labkeeper_tests::chaos::outage::until_controlled;
use labkeeper_tests::harness::client::{setpoint, value};
use labkeeper_tests::harness::lab::Lab;
use labkeeper_tests::harness::ports::Port;
use labkeeper_tests::harness::process::Process;
use labkeeper_tests::harness::wait;
use labkeeper_tests::services::pymodbus::{Pymodbus, RegisterLayout};
use labkeeper_tests::{Cluster, Nemesis, Step, Victim};
use serde_json::{Value, json};
use std::time::Instant;

/// Returns `(type, register count, initial value, value to write)`. The values include extremes,
/// negative numbers and distinct bytes, so that swapped words are detected.
fn types() -> Vec<(&'static str, u16, Value, Value)> {
    vec![
        ("i16", 1, json!(-12345), json!(i16::MIN)),
        ("u16", 1, json!(54321), json!(u16::MAX)),
        ("i32", 2, json!(-1_234_567_890), json!(i32::MIN)),
        ("u32", 2, json!(3_456_789_012_u32), json!(u32::MAX - 1)),
        (
            "i64",
            4,
            json!(-1_234_567_890_123_456_789_i64),
            json!(i64::MIN + 1),
        ),
        (
            "u64",
            4,
            json!(12_345_678_901_234_567_890_u64),
            json!(u64::MAX - 1),
        ),
        ("f32", 2, json!(-1.5e-3_f32), json!(6.25e10_f32)),
        (
            "f64",
            4,
            json!(-1.234_567_890_123_456_7e-300),
            json!(9.876_543_210_987_654e250),
        ),
    ]
}

/// A tag that is written with Modbus function 22 (mask write), and the register that contains it.
const BIT: &str = r#"bit = { register = "holding:1000.3", type = "bool", access = "rw" }"#;
const WORD: RegisterLayout = RegisterLayout {
    table: "holding",
    address: 1000,
    count: 1,
    kind: "u16",
    word_order: "big",
};

struct Case {
    tag: String,
    layout: RegisterLayout,
    initial: Value,
    written: Value,
}

/// Returns every type in both word orders and both register tables, plus strings and both bit
/// tables.
fn cases() -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    let mut address = 0;
    let mut add = |table, kind: &'static str, count, word_order, initial, written| {
        let name = kind.split('(').next().unwrap_or_default();
        let tag = format!("{table}_{name}_{word_order}");
        cases.push(Case {
            tag,
            layout: RegisterLayout {
                table,
                address,
                count,
                kind,
                word_order,
            },
            initial,
            written,
        });
        // Occasional gaps split the poll into several read requests.
        address += count + if count == 4 { 3 } else { 0 };
    };
    for table in ["holding", "input"] {
        for word_order in ["big", "little"] {
            for (kind, count, initial, written) in types() {
                add(table, kind, count, word_order, initial, written);
            }
        }
        add(
            table,
            "string(12)",
            6,
            "big",
            json!("SN-0017/b"),
            json!("Kühler 2"),
        );
    }
    for table in ["coil", "discrete"] {
        add(table, "bool", 1, "big", json!(true), json!(false));
    }
    cases
}

fn site(cases: &[Case], driver: &str, device: &Port) -> Lab {
    let tags: String = cases
        .iter()
        .map(|Case { tag, layout: RegisterLayout { table, address, kind, word_order, .. }, .. }| {
            let access = if is_writable(table) { "rw" } else { "r" };
            format!(
                "{tag} = {{ register = \"{table}:{address}\", type = \"{kind}\", word_order = \"{word_order}\", access = \"{access}\" }}\n"
            )
        })
        .collect();
    Lab::empty().segment("cryo", "lab-a").text(&format!(
        "\n[devices.foreign]\nsegment = \"cryo\"\ndriver = \"{driver}\"\naddress = \"{}\"\npoll = \"50ms\"\n\n[devices.foreign.tags]\n{tags}{BIT}\n",
        device.address()
    ))
}

fn is_writable(table: &str) -> bool {
    matches!(table, "holding" | "coil")
}

fn kind_of(json: &Value) -> anyhow::Result<Kind> {
    Ok(match json {
        Value::Bool(bit) => Kind::Boolean(*bit),
        Value::String(text) => Kind::Text(text.clone()),
        Value::Number(number) if number.is_f64() => {
            Kind::Number(number.as_f64().context("a number")?)
        }
        Value::Number(number) if number.is_u64() => {
            Kind::Unsigned(number.as_u64().context("a number")?)
        }
        Value::Number(number) => Kind::Integer(number.as_i64().context("a number")?),
        other => anyhow::bail!("no value: {other}"),
    })
}

/// Compares two values of the given type. Labkeeper reports an `f32` in its shortest decimal form,
/// which as an `f64` differs from the value that pymodbus decodes from the same bits.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the value of 32 bits that the device holds"
)]
fn values_equal(kind: &str, actual: &Value, expected: &Value) -> bool {
    match (kind, actual.as_f64(), expected.as_f64()) {
        ("f32", Some(a), Some(b)) => a as f32 == b as f32,
        _ => actual == expected,
    }
}

fn json_of(kind: Kind) -> Value {
    match kind {
        Kind::Boolean(bit) => json!(bit),
        Kind::Integer(number) => json!(number),
        Kind::Unsigned(number) => json!(number),
        Kind::Number(number) => json!(number),
        Kind::Text(text) => json!(text),
    }
}

#[tokio::test]
async fn all_types_word_orders_and_tables_interoperate_with_pymodbus() -> anyhow::Result<()> {
    let cases = cases();
    let port = Port::reserve()?;
    let mut device = Pymodbus::start(port.address()).await?;
    check_all_cases(1, &site(&cases, "modbus-tcp", &port), &cases, &mut device)
        .await?
        .finish()
}

#[tokio::test]
async fn rtu_through_a_serial_gate_interoperates_and_survives_takeover() -> anyhow::Result<()> {
    let cases = cases();
    let port = Port::reserve()?;
    let dir = tempfile::TempDir::with_prefix("labkeeper-test-gate-")?;
    let (mut device, serial) = Pymodbus::start_serial().await?;
    let listen = port.address().to_string();
    let state = dir.path().join("gate.state").display().to_string();
    let args = [
        "gate",
        "--listen",
        &listen,
        "--serial",
        &serial,
        "--line",
        "115200,8N1",
        "--state",
        &state,
    ];
    let mut gate = Process::labkeeper("gate", &args, &dir.path().join("gate.log"))?;
    let lab = site(&cases, "modbus-rtu", &port)
        .with_failback("1s")
        .device_key("foreign", &format!("fence = {{ gate = {listen:?} }}"));
    let mut cluster = check_all_cases(3, &lab, &cases, &mut device).await?;

    let case = cases
        .iter()
        .find(|case| case.tag == "holding_u32_big")
        .context("a counter")?;
    let tag = format!("cryo/foreign/{}", case.tag);
    let (owner, epoch) = cluster.owner_and_epoch("cryo").await?;
    let mut nemesis = Nemesis::default();
    nemesis
        .run(&mut cluster, &[Step::Freeze(Victim::Node(owner))])
        .await?;
    until_controlled(&cluster.clients_except(owner), &tag, 2, Instant::now()).await?;
    let reset_line = format!("epoch={epoch} node={}: reset", cluster.nodes[owner].name);
    wait::until(&reset_line, wait::SOON, || async {
        gate.log()
            .contains(&reset_line)
            .then_some(())
            .context(gate.log_tail(20))
    })
    .await?;
    nemesis.run(&mut cluster, &[Step::Unfreeze]).await?;
    cluster.wait_segments_at_home().await?;
    assert_eq!(device.read(&case.layout).await?, 2);
    until_controlled(&cluster.clients(), &tag, 3, Instant::now()).await?;
    assert_eq!(device.read(&case.layout).await?, 3);
    gate.ensure_running()?;
    cluster.finish()
}

/// Starts a cluster with `nodes` nodes, and checks reading and writing of all cases.
async fn check_all_cases(
    nodes: usize,
    lab: &Lab,
    cases: &[Case],
    device: &mut Pymodbus,
) -> anyhow::Result<Cluster> {
    for case in cases {
        device.write(&case.layout, &case.initial).await?;
    }
    // Labkeeper's own simulator must not bind the port, so the plant starts with an empty site and
    // the real one is applied later.
    let mut cluster = Cluster::uninitialised(nodes, Lab::empty()).await?;
    cluster.initialize().await?;
    std::fs::write(cluster.site_file(), lab.site_toml())?;
    cluster.apply().await?;

    let client = &cluster.nodes[0].client;
    for case in cases {
        wait::until(
            &format!("{} to read {}", case.tag, case.initial),
            wait::SOON,
            || async {
                let reading = client
                    .reading(&format!("cryo/foreign/{}", case.tag))
                    .await?;
                ensure!(
                    value(&reading).is_some_and(|actual| values_equal(
                        case.layout.kind,
                        &json_of(actual),
                        &case.initial
                    )),
                    "{reading:?}"
                );
                Ok(())
            },
        )
        .await?;
    }
    for case in cases.iter().filter(|case| is_writable(case.layout.table)) {
        let mut request = setpoint(
            &format!("cryo/foreign/{}", case.tag),
            kind_of(&case.written)?,
        );
        request.wait = WaitLevel::Verified.into();
        let command = cluster.set(0, request).await?;
        assert_eq!(
            command.state(),
            CommandState::Verified,
            "{}: {command:?}",
            case.tag
        );
        let stored = device.read(&case.layout).await?;
        assert!(
            values_equal(case.layout.kind, &stored, &case.written),
            "{}: the device holds {stored}",
            case.tag
        );
    }
    device.write(&WORD, &json!(0xa501)).await?;
    let mut bit = setpoint("cryo/foreign/bit", Kind::Boolean(true));
    bit.wait = WaitLevel::Verified.into();
    assert_eq!(
        (
            cluster.set(0, bit).await?.state(),
            device.read(&WORD).await?
        ),
        (CommandState::Verified, json!(0xa509))
    );
    // The writes must not have changed any other tag.
    for case in cases.iter().filter(|case| !is_writable(case.layout.table)) {
        let stored = device.read(&case.layout).await?;
        assert!(
            values_equal(case.layout.kind, &stored, &case.initial),
            "{}: the device holds {stored}",
            case.tag
        );
    }
    Ok(cluster)
}

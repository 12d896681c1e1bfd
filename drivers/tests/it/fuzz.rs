//! Fuzzes Modbus TCP in both directions. Nothing may panic, and healthy connections must keep
//! working. Seeds are printed on failure.

use crate::support::{bank, bit_tag, name, tag};
use labkeeper_drivers::driver::WriteRequest;
use labkeeper_drivers::link::Link;
use labkeeper_drivers::modbus::{Framing, ModbusClient, ModbusDriver, Span, UnitTarget};
use labkeeper_drivers::{Driver, SendPermit, SystemClock, buses};
use labkeeper_model::Value;
use labkeeper_model::site::{Register, Table, ValueType};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The number of panics outside the test files since [`count_panics`] was first called.
static PANICS: AtomicUsize = AtomicUsize::new(0);

/// Installs a hook that counts panics. From outside, a connection task that panicked looks the same
/// as one that exited normally.
fn count_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let is_in_test_file = info
                .location()
                .is_some_and(|at| at.file().contains("tests/it/"));
            PANICS.fetch_add(usize::from(!is_in_test_file), Ordering::SeqCst);
            previous_hook(info);
        }));
    });
}

/// Returns random bytes, or a frame with a valid header and a random body. One byte of the frame
/// may be corrupted.
fn noise(rng: &mut StdRng, transaction: [u8; 2], unit: u8, function: u8) -> Vec<u8> {
    let mut body = vec![0; rng.random_range(0..260)];
    rng.fill(&mut body[..]);
    if rng.random_ratio(1, 4) {
        return body;
    }
    let mut pdu = vec![if rng.random_ratio(1, 4) {
        rng.random()
    } else {
        function
    }];
    pdu.extend(&body[..rng.random_range(0..=body.len().min(252))]);
    // Make the byte counts plausible for a response or a request, so that the input gets as deep
    // into the parser as possible.
    if rng.random_ratio(1, 3) && pdu.len() >= 2 {
        pdu[1] = u8::try_from(pdu.len() - 2).unwrap();
    } else if rng.random_ratio(1, 2) && pdu.len() >= 6 {
        pdu[3] = rng.random_range(0..8);
        pdu[5] = u8::try_from(pdu.len() - 6).unwrap();
    }
    let [l0, l1] = u16::try_from(pdu.len() + 1).unwrap().to_be_bytes();
    let mut frame = vec![transaction[0], transaction[1], 0, 0, l0, l1, unit];
    frame.extend(pdu);
    if rng.random_ratio(1, 8) {
        let at = rng.random_range(0..frame.len());
        frame[at] = rng.random();
    }
    frame
}

#[tokio::test]
async fn plant_survives_random_requests() {
    count_panics();
    let mut lab = bank(&[("a", tag("holding:0", ValueType::U16))]).await;
    let address = lab.plant.address("bank").unwrap();
    for seed in 0..400u64 {
        println!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let mut stream = TcpStream::connect(address).await.unwrap();
        for _ in 0..rng.random_range(1..5) {
            let function = [1, 2, 3, 4, 5, 6, 15, 16, 22, 23, 43][rng.random_range(0..11)];
            let bytes = noise(&mut rng, [0, 1], 1, function);
            // The plant closes the connection at the first invalid header.
            if stream.write_all(&bytes).await.is_err() {
                break;
            }
        }
        let _ = stream.shutdown().await;
        let mut responses = vec![];
        let ended =
            tokio::time::timeout(Duration::from_secs(20), stream.read_to_end(&mut responses)).await;
        assert!(ended.is_ok(), "seed {seed}: the connection hangs");
        assert_eq!(
            PANICS.load(Ordering::SeqCst),
            0,
            "seed {seed}: the plant panicked"
        );
    }
    lab.readings.clear();
    lab.readings.wait_good("a").await;
    assert_eq!(
        lab.bus.stats().errors().total(),
        0,
        "a well-behaved client is not affected"
    );
}

/// A device that responds to every request with random data and then closes the connection.
async fn noisy_device(listener: TcpListener) {
    for seed in 0.. {
        let Ok((mut stream, _)) = listener.accept().await else {
            return;
        };
        println!("seed {seed}");
        let mut rng = StdRng::seed_from_u64(seed);
        let mut request = [0; 260];
        let Ok(length @ 8..) = stream.read(&mut request).await else {
            continue;
        };
        assert!(length <= 260);
        let response = noise(&mut rng, [request[0], request[1]], request[6], request[7]);
        let _ = stream.write_all(&response).await;
    }
}

#[tokio::test]
async fn driver_survives_random_responses() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let device = tokio::spawn(noisy_device(listener));
    let link = Link {
        address: address.to_string(),
        source: None,
        write_timeout: Duration::from_secs(5),
        gate: None,
    };
    let tags = [
        ("a", tag("coil:0", ValueType::Bool)),
        ("b", tag("holding:0", ValueType::Bool)),
        ("c", bit_tag("holding:1", 3, false)),
    ];
    let spec = buses(
        [(
            name("d"),
            crate::support::device(&link.address, 1, "bank", &tags),
        )]
        .into_iter(),
    )
    .remove(0);
    let mut writer = ModbusDriver::new(&spec, link.clone());
    let mut client = ModbusClient::new(link, Framing::Tcp);
    let target = UnitTarget {
        unit_id: 1,
        timeout: Duration::from_secs(5),
    };
    let mut rng = StdRng::seed_from_u64(7);
    let mut responses = 0;
    let mut failures = 0;
    for _ in 0..2_000 {
        let table =
            [Table::Coil, Table::Discrete, Table::Input, Table::Holding][rng.random_range(0..4)];
        let first = Register {
            table,
            address: rng.random(),
        };
        let count = rng.random_range(1..=if table.is_bits() { 2_000 } else { 125 });
        if table.is_writable() && rng.random_ratio(1, 3) {
            let request = WriteRequest {
                device: 0,
                tag: rng.random_range(0..3),
                value: Value::Bool(true),
                id: String::new(),
                step: None,
                ramp_target: None,
            };
            writer.connect().await.unwrap();
            let permit = Arc::new(SendPermit::new(Box::new(|| Ok(())), Arc::new(SystemClock)));
            let _ = writer.write(&request, &permit).await;
            continue;
        }
        client.connect().await.unwrap();
        match client.read(target, Span { first, count }).await {
            Ok(data) => {
                assert_eq!(
                    data.len(),
                    usize::from(count),
                    "a response has as many values as were requested"
                );
                responses += 1;
            }
            Err(_) => failures += 1,
        }
    }
    device.abort();
    assert!(
        failures > 1_000,
        "{failures} failures, {responses} accidentally valid responses"
    );
    assert!(
        device.await.unwrap_err().is_cancelled(),
        "the device itself did not fail"
    );
}

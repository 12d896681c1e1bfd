"""Runs the examples for queues, Ray and Dash against a real node: `make python-queues`. Each server
runs only during its test.

The Kafka broker is Tansu, unless $LABKEEPER_TEST_KAFKA names a disposable broker.
"""

import contextlib
import csv
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import confluent_kafka
import confluent_kafka.admin
import pika
import pytest
import redis
from harness import ROOT, free_port, http, is_listening, until

LEVEL = "furnace/rack/level"
SETPOINTS = f"{LEVEL}@setpoint"
pytestmark = pytest.mark.timeout(600)


@contextlib.contextmanager
def running(*command, port=None, **more):
    """Runs a command, and then kills it with all its children."""
    with subprocess.Popen(
        list(map(str, command)), stdin=subprocess.DEVNULL, process_group=0, **more
    ) as process:
        try:
            until(
                lambda: not port or is_listening(port) or process.poll() is not None,
                f"{command[0]} listens",
                180,
            )
            assert process.poll() is None
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def example(name):
    return sys.executable, ROOT / "python/examples" / name


def send_across_a_restart(site, lab, directory, command, stored_position, take):
    """Sets 1 to 6, of which 3 and 4 while the example is dead. Returns the values that `take` has
    received, in order.
    """
    received = []

    def has_received(value):
        received.extend(
            sample["value"] for sample in map(json.loads, take()) if sample["tag"] == SETPOINTS
        )
        assert sender.poll() is None
        return value in received

    def set_levels(*values):
        for value in values:
            lab.set(LEVEL, value, wait="verified")

    set_levels(0)
    until(
        lambda: lab.history(SETPOINTS).to_pandas().value.tolist()[-1:] == [0],
        "the setpoints of earlier tests are recorded",
    )
    with running(*command, SETPOINTS, env=site.env, cwd=directory) as sender:
        until(stored_position, "it has stored its first position")
        set_levels(1, 2)
        until(lambda: has_received(2), "the queue has the first samples")
        # The position is stored after the samples. The next change of the position therefore
        # includes them.
        position = stored_position()
        until(lambda: stored_position() != position, "the position has advanced")
    set_levels(3, 4)
    until(
        lambda: lab.history(SETPOINTS).to_pandas().value.tolist()[-1] == 4,
        "they are recorded before the restart",
    )
    with running(*command, SETPOINTS, env=site.env, cwd=directory) as sender:
        set_levels(5, 6)
        until(lambda: has_received(6), "the queue has the last sample")
    return received


def reader_of(file):
    return lambda: file.exists() and file.read_text()


def test_redis_gets_every_sample_once(site, lab, tmp_path):
    port = free_port()
    with running(
        "redis-server", "--bind", "127.0.0.1", "--port", port, "--save", "", port=port, cwd=tmp_path
    ):
        server = redis.Redis("127.0.0.1", port)

        def take():
            entries = server.xrange("labkeeper:samples")
            return [
                fields[b"sample"]
                for entry, fields in entries
                if server.xdel("labkeeper:samples", entry)
            ]

        command = *example("to_redis.py"), f"redis://127.0.0.1:{port}"
        assert send_across_a_restart(
            site, lab, tmp_path, command, lambda: server.get("labkeeper:position"), take
        ) == [1, 2, 3, 4, 5, 6]


@contextlib.contextmanager
def rabbitmq(directory):
    """Runs RabbitMQ and its own port mapper on loopback, with all their files in a directory.
    Yields the URL.
    """
    port, mapper = free_port(), free_port()
    (directory / "plugins").write_text("[].")
    env = os.environ | {
        "HOME": str(directory),
        "ERL_EPMD_ADDRESS": "127.0.0.1",
        "ERL_EPMD_PORT": str(mapper),
    }
    settings = {
        "NODENAME": "test@localhost",
        "NODE_IP_ADDRESS": "127.0.0.1",
        "NODE_PORT": port,
        "DIST_PORT": free_port(),
        "SERVER_ADDITIONAL_ERL_ARGS": (
            "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"
        ),
        "MNESIA_BASE": directory / "data",
        "LOG_BASE": directory / "log",
        "ENABLED_PLUGINS_FILE": directory / "plugins",
        "CONFIG_FILE": directory / "rabbitmq",
        "CONF_ENV_FILE": directory / "rabbitmq-env.conf",
    }
    env |= {f"RABBITMQ_{name}": str(value) for name, value in settings.items()}
    # The command on the PATH is Debian's wrapper, which would switch to the system's user and
    # directories.
    with (
        running("epmd", port=mapper, env=env),
        running("/usr/lib/rabbitmq/bin/rabbitmq-server", port=port, env=env, cwd=directory),
    ):
        yield f"amqp://127.0.0.1:{port}"


def test_rabbitmq_gets_every_sample(site, lab, tmp_path):
    with rabbitmq(tmp_path) as url, pika.BlockingConnection(pika.URLParameters(url)) as connection:
        channel = connection.channel()

        def take():
            return list(
                iter(lambda: channel.basic_get("labkeeper.samples", auto_ack=True)[2], None)
            )

        command, position = (
            (*example("to_rabbitmq.py"), url),
            reader_of(tmp_path / "rabbitmq.position"),
        )
        assert send_across_a_restart(site, lab, tmp_path, command, position, take) == [
            1,
            2,
            3,
            4,
            5,
            6,
        ]
        channel.queue_declare("labkeeper.samples", passive=True)
        with running(
            *command, SETPOINTS, env=site.env, cwd=tmp_path, stderr=subprocess.PIPE, text=True
        ) as sender:
            stored = position()
            until(lambda: position() != stored, "it runs")
            channel.queue_delete("labkeeper.samples")
            lab.set(LEVEL, 7)
            assert "was deleted" in sender.communicate(timeout=60)[1]


@pytest.fixture
def servers():
    if address := os.environ.get("LABKEEPER_TEST_KAFKA"):
        yield address
        return
    url = f"tcp://127.0.0.1:{(port := free_port())}"
    with running(
        ROOT / "target/tansu/bin/tansu",
        "broker",
        "--silent",
        "--listener-url",
        url,
        "--advertised-listener-url",
        url,
        port=port,
    ):
        yield f"127.0.0.1:{port}"


def test_kafka_gets_every_sample(site, lab, tmp_path, servers):
    topic = "labkeeper.samples"
    client = confluent_kafka.admin.AdminClient({"bootstrap.servers": servers})
    client.create_topics([confluent_kafka.admin.NewTopic(topic, 1, 1)])[topic].result(60)
    partitions = until(
        lambda: client.list_topics(topic, timeout=60).topics[topic].partitions, "the topic exists"
    )
    with contextlib.closing(
        confluent_kafka.Consumer({"bootstrap.servers": servers, "group.id": "test"})
    ) as consumer:
        consumer.assign(
            [confluent_kafka.TopicPartition(topic, partition, 0) for partition in partitions]
        )

        def take():
            return [
                message.value()
                for message in consumer.consume(100, 0.1)
                if message.key() == SETPOINTS.encode()
            ]

        command, position = (
            (*example("to_kafka.py"), servers),
            reader_of(tmp_path / "kafka.position"),
        )
        assert send_across_a_restart(site, lab, tmp_path, command, position, take) == [
            1,
            2,
            3,
            4,
            5,
            6,
        ]


def test_ray_finds_the_extremes_in_the_files_of_several_segments(site, lab):
    for value in (-900, 900):
        lab.set(LEVEL, value, wait="verified")
    until(lambda: {-900, 900} <= set(lab.history(LEVEL).to_pandas().value), "they are recorded")
    # Ray's sockets need a short path.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        # Without this file, Ray queries the metadata addresses of cloud providers, even if its
        # usage statistics are disabled.
        Path(folder, "ray_bootstrap_config.yaml").write_text("{}")
        env = site.env | {
            "HOME": folder,
            "RAY_ADDRESS": "local",
            "RAY_TMPDIR": folder,
            "RAY_USAGE_STATS_ENABLED": "0",
        }
        env |= {"RAY_ENABLE_WINDOWS_OR_OSX_CLUSTER": "0"}  # Keeps Ray on loopback, on Linux too.
        with running(
            *example("ray_history.py"), LEVEL, "cryo/**", env=env, stdout=subprocess.PIPE, text=True
        ) as process:
            rows = {
                row["tag"]: row for row in csv.DictReader(process.communicate()[0].splitlines())
            }
    assert (float(rows[LEVEL]["min"]), float(rows[LEVEL]["max"])) == (-900, 900)
    assert int(rows["cryo/chiller-1/outlet_temperature"]["count"]) > 0


def test_dash_page_shows_new_values_and_reports_a_site_that_is_down(site, lab):
    port = free_port()

    def refresh():
        request = {
            "output": "..trend.figure...error.children..",
            "outputs": [
                {"id": "trend", "property": "figure"},
                {"id": "error", "property": "children"},
            ],
            "inputs": [{"id": "tick", "property": "n_intervals", "value": 1}],
        }
        return json.loads(http(port, "POST", "/_dash-update-component", json.dumps(request))[1])[
            "response"
        ]

    def newest():
        return [
            (curve["name"], curve["y"][-1])
            for curve in refresh().get("trend", {}).get("figure", {}).get("data", [])
        ]

    with running(
        *example("dash_page.py"),
        LEVEL,
        port=port,
        env=site.env | {"HOST": "127.0.0.1", "PORT": str(port)},
    ):
        assert b"Interval" in http(port, "GET", "/_dash-layout")[1]
        lab.set(LEVEL, 123, wait="verified")
        until(lambda: newest() == [(f"{LEVEL} (V)", 123)], "the plot shows the new value")
        site.nodes["lab-a"].kill()
        try:
            assert "not live" in refresh()["error"]["children"]
        finally:
            site.nodes["lab-a"].start()

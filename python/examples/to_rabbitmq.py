"""Sends every sample to a RabbitMQ queue, at least once:
`python to_rabbitmq.py amqp://localhost 'cryo/**'`.

The position is saved after the broker has committed a batch. A crash between the two repeats that
batch.
"""

import sys
from pathlib import Path

import pika

import labkeeper

QUEUE, POSITION = "labkeeper.samples", Path("rabbitmq.position")

url, *tags = sys.argv[1:]
channel = pika.BlockingConnection(pika.URLParameters(url)).channel()
channel.queue_declare(QUEUE, durable=True)
channel.tx_select()
properties = pika.BasicProperties(
    content_type="application/json", delivery_mode=pika.DeliveryMode.Persistent
)
lab = labkeeper.connect(timeout="10min")


def on_return(*_: object) -> None:
    sys.exit(f"the queue {QUEUE} was deleted")


channel.add_on_return_callback(on_return)

for batch in lab.follow(tags, POSITION.read_text() if POSITION.exists() else None):
    for sample in batch:
        channel.basic_publish("", QUEUE, sample.to_json(), properties, mandatory=True)
    channel.tx_commit()
    channel.connection.process_data_events(0)  # Delivers returned messages, and sends heartbeats.
    POSITION.with_suffix(".new").write_text(batch.position)
    POSITION.with_suffix(".new").replace(POSITION)
    for gap in batch.gaps:
        print(gap, file=sys.stderr)

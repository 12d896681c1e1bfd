"""Sends every sample to a Kafka topic, at least once:
`python to_kafka.py localhost:9092 'cryo/**'`.

The tag is the message's key, so each tag stays in order. The position is saved after the broker has
acknowledged a batch. A crash between the two repeats that batch.
"""

import sys
from pathlib import Path

from confluent_kafka import KafkaError, KafkaException, Message, Producer

import labkeeper

TOPIC, POSITION = "labkeeper.samples", Path("kafka.position")

servers, *tags = sys.argv[1:]
producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True})
lab = labkeeper.connect(timeout="10min")


def on_delivery(error: KafkaError | None, _: Message) -> None:
    if error:
        raise KafkaException(error)


for batch in lab.follow(tags, POSITION.read_text() if POSITION.exists() else None):
    for sample in batch:
        producer.produce(TOPIC, sample.to_json(), sample.tag, on_delivery=on_delivery)
        if len(producer) >= 50_000:  # Half of the producer's queue.
            producer.flush()
    producer.flush()
    POSITION.with_suffix(".new").write_text(batch.position)
    POSITION.with_suffix(".new").replace(POSITION)
    for gap in batch.gaps:
        print(gap, file=sys.stderr)

"""Sends every sample to a Redis stream, exactly once:
`python to_redis.py redis://localhost 'cryo/**'`.

The samples and their position are stored in one transaction. Run one copy for each stream.
"""

import sys

import redis

import labkeeper

STREAM, POSITION = "labkeeper:samples", "labkeeper:position"

url, *tags = sys.argv[1:]
server = redis.Redis.from_url(url, decode_responses=True)
lab = labkeeper.connect(timeout="10min")

for batch in lab.follow(tags, server.get(POSITION)):
    with server.pipeline(transaction=True) as transaction:
        for sample in batch:
            # The limit protects the server's memory. A consumer that falls further behind loses the
            # oldest entries.
            transaction.xadd(STREAM, {"sample": sample.to_json()}, maxlen=1_000_000)
        transaction.set(POSITION, batch.position)
        transaction.execute()
    for gap in batch.gaps:
        print(gap, file=sys.stderr)

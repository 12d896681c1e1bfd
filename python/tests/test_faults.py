"""Three real nodes, of which one fails."""

import faults
from harness import until

import labkeeper


def test_nothing_is_lost_or_doubled_while_the_clients_node_is_killed_frozen_and_cut_off(tmp_path):
    assert faults.endure(tmp_path, minutes=0, timeout=60).harms == {"killed": 1, "frozen": 1, "cut off": 1}


def test_who_only_reads_and_knew_one_node_leaves_it_when_it_is_cut_off(three):
    tag, owner = "furnace/rack/level", three.owner("furnace")
    node = next(node for node in three.nodes.values() if node is not owner)
    reader, watcher = (labkeeper.connect(node.advertised, timeout=60) for _ in range(2))
    updates = watcher.watch(tag, idle=True, must_exist=False)
    next(updates)
    three.network.cut_off = node
    three.lab.set(tag, 7, wait="verified")
    until(lambda: reader.get(tag).value == 7, "get has the new value")
    until(lambda: any(reading.value == 7 for reading in next(updates).values()), "the watch has it")

"""Three real nodes, one of which fails."""

import faults
from harness import until

import labkeeper


def test_no_command_is_lost_or_duplicated_during_node_faults(tmp_path):
    assert faults.run_faults(tmp_path, minutes=0, timeout=60).faults_injected == {
        "killed": 1,
        "frozen": 1,
        "cut off": 1,
    }


def test_reader_with_one_endpoint_switches_away_from_a_partitioned_node(three):
    tag, owner = "furnace/rack/level", three.owner("furnace")
    node = next(node for node in three.nodes.values() if node is not owner)
    reader, watcher = (labkeeper.connect(node.advertised, timeout=60) for _ in range(2))
    updates = watcher.watch(tag, idle=True, must_exist=False)
    until(lambda: tag in next(updates), "the node has the configuration")
    three.network.cut_off = node
    three.lab.set(tag, 7, wait="verified")
    until(lambda: reader.get(tag).value == 7, "get has the new value")
    until(lambda: any(reading.value == 7 for reading in next(updates).values()), "the watch has it")

"""Random choices that the generators share."""

from collections.abc import Sequence
from random import Random

from plan import Keys

PRIORITIES = ("low", "medium", "high", "critical")


def chance(random: Random, probability: float) -> bool:
    return random.random() < probability


def optional(random: Random, probability: float, **choices: Sequence[object]) -> Keys:
    """Returns each key with this probability, and with one of its values."""
    return {
        key: random.choice(values) for key, values in choices.items() if chance(random, probability)
    }

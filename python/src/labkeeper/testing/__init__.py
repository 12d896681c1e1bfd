"""A simulated lab for tests, with real nodes that a test can kill. In pytest, use the fixture
`site`.
"""

from ._cluster import Node
from ._site import NotSimulatedWarning, Site

__all__ = ["Node", "NotSimulatedWarning", "Site"]

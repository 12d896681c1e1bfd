"""Serves the models of equipment through each protocol, and plays their events."""

from .bench import Bench
from .profile_files import add_profiles

__all__ = ["Bench", "add_profiles"]

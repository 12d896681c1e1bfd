"""Performs a plan with real nodes and model devices, and records the evidence."""

"""Benchmarks of redrive. Run ``python -m benchmarks --help``."""

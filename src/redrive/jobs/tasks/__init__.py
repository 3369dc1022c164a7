"""Typed tasks: ordinary functions that run as jobs. Requires the ``redrive[tasks]`` extra."""

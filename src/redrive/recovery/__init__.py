"""Controlled replay of dead letters.

A replay has three stages: ``preview`` finds the eligible dead letters, ``plans`` saves and approves the selection, and
``releases`` sends it at a limited rate. ``dead_letters`` discards or corrects dead letters instead of replaying them.
``bulk`` retries waiting deliveries early, and ``recoveries`` combines that retry with a replay.
"""

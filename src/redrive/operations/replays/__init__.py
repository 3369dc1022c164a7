"""Controlled replay of dead letters, and resends of stored events.

A replay has three stages: ``preview`` finds the eligible dead letters, ``plans`` saves and approves the selection, and
``releases`` sends it at a limited rate.
"""

"""Cleanup sweeps: delete expired rows from an application's tables, except rows under a legal hold.

To see how a row is chosen, read `policy` (the options), `holds` and `rows` (the SQL), and `batch` (the transaction).
"""

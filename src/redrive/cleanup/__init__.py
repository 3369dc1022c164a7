"""Cleanup sweeps: delete expired rows from an application's tables, subject to legal holds.

`options` parses a `policy`. `schema` resolves it against the live database into a `graph` of tables. `conditions` turns
the graph into SQL predicates, `rows` builds statements from them, and `batch` runs those in one transaction.
"""

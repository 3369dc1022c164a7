"""Cleanup sweeps: delete expired rows from an application's tables, subject to legal holds.

`catalog` resolves one of the `policies` against the live database into a graph of tables. `legal_holds` turns the graph
into SQL conditions, `selection` builds statements from them, and `deletion` runs those in one transaction per batch.
`service` is the operator's interface. docs/architecture.md lists all layers.
"""

-- Record the features that an event shows. Older releases keep working. See ledger/features.py.

{record addressed_events}

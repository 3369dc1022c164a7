-- Record the features that a retry policy shows. Older releases keep working. See ledger/features.py.

{record count_throttled}

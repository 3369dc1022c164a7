-- Record the features that a batch shows. Older releases keep working. See ledger/features.py.

{record batches}

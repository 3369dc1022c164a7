-- Record the features that a row of order_member shows. Older releases keep working. See ledger/features.py.

{record ordering}

-- Record the features that a destination shows. Older releases keep working. See ledger/features.py.

{record endpoints}
{record signatures}

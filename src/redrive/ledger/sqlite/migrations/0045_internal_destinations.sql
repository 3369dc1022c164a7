-- Internal destinations, whose tenant is empty. Older releases keep working until one is added. See ledger/features.py.

{record internal_destinations}

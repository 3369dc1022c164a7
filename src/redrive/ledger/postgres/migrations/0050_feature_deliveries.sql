-- Record the features that a delivery shows. Older releases keep working. See ledger/features.py.

{record type_tags}
{record raw_bodies}
{record routed_messages}

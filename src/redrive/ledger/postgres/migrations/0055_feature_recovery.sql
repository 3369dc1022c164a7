-- Record the features that an import or a replay shows. Older releases keep working. See ledger/features.py.

{record imports}
{record resends}
{record message_copies}

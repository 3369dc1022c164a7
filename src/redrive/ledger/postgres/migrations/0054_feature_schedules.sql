-- Record the features that a tenant's schedule shows. Older releases keep working. See ledger/features.py.

{record tenant_schedules}

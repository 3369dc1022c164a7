-- Record the features that a row of job_options shows. Older releases keep working. See ledger/features.py.

{record pools}
{record job_options}

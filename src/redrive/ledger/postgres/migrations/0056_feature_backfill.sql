-- Record the features whose use began while the triggers were being created. Older releases keep working.

{backfill 0.5.0}
{backfill 0.6.0}

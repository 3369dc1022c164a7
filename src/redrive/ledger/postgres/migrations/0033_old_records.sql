-- Let ledger retention delete finished pauses and replays.

DROP TRIGGER pause_no_delete ON {schema}.pause;
CREATE TRIGGER pause_no_delete BEFORE DELETE ON {schema}.pause FOR EACH ROW
WHEN (OLD.swept_at IS NULL OR current_setting('redrive.purging', true) IS DISTINCT FROM 'on')
EXECUTE FUNCTION {schema}.refuse('pause is append-only');

DROP TRIGGER redrive_no_delete ON {schema}.redrive;
CREATE TRIGGER redrive_no_delete BEFORE DELETE ON {schema}.redrive FOR EACH ROW
WHEN (OLD.state IN ('freezing', 'releasing', 'halted') OR current_setting('redrive.purging', true) IS DISTINCT FROM 'on')
EXECUTE FUNCTION {schema}.refuse('a redrive is kept');

DROP TRIGGER redrive_item_no_delete ON {schema}.redrive_item;
CREATE TRIGGER redrive_item_no_delete BEFORE DELETE ON {schema}.redrive_item FOR EACH ROW
WHEN (OLD.state = 'under_way' OR current_setting('redrive.purging', true) IS DISTINCT FROM 'on')
EXECUTE FUNCTION {schema}.refuse('an item is kept');

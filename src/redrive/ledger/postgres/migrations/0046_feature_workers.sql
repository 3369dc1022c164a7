-- Refuse to register a worker of any release that is too old for the features in use. Running workers are unaffected.

CREATE TRIGGER worker_release_required AFTER INSERT ON {schema}.worker
FOR EACH ROW EXECUTE FUNCTION {schema}.require_release(120000000);

-- A dump that is restored into an existing ledger brings its environment along.

CREATE TRIGGER restore_sets_environment BEFORE INSERT ON {schema}.ledger
FOR EACH ROW EXECUTE FUNCTION {schema}.set_restored_environment();

"""Notes whose deletion a trigger rejects."""

from tests.support.swept_support import Swept


def add_notes(swept: Swept, count: int) -> None:
    swept.make()
    values = ", ".join(f"({number}, 'acme', '2020-01-01', 'secret')" for number in range(1, count + 1))
    swept.do("ALTER TABLE note ADD COLUMN body TEXT", f"INSERT INTO note VALUES {values}")


def reject(swept: Swept, condition: str, *, table: str = "note", action: str = "ABORT", using: str = "") -> None:
    """Create the trigger ``keep_signed``. On PostgreSQL, its message contains row data."""
    if swept.url.startswith("sqlite"):
        body = f"WHEN {condition} BEGIN SELECT RAISE({action}, 'it''s signed'); END"
    else:
        swept.do(
            "CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS "
            f"$$BEGIN RAISE EXCEPTION USING MESSAGE = OLD.body {using}; END$$"
        )
        body = f"FOR EACH ROW WHEN ({condition}) EXECUTE FUNCTION refuse()"
    swept.do(f"CREATE TRIGGER keep_signed BEFORE DELETE ON {table} {body}")

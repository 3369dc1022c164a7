"""The configuration file that ``redrive init`` writes for a new project."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from redrive.config.settings import FILE, Settings
from redrive.domain.units import SECOND
from redrive.ledger.tables.retention import RetentionRules

STARTER_RETENTION: Final = RetentionRules.parse("delivered=30d, no_op=30d, cancelled=30d, dead=90d")
"""The periods in :data:`STARTER`."""
STARTER: Final = """\
# How long the ledger keeps finished deliveries, unless the `retention` setting or your application says otherwise.
# Unfinished deliveries, open dead letters and the audit log are never deleted.
# `redrive init` also stores these periods in the ledger, so they still apply if you delete these lines.
# To keep everything, add: retention.delivered = "forever"
default_retention.delivered = "30d"
default_retention.no_op = "30d"
default_retention.cancelled = "30d"
default_retention.dead = "90d"
# Ledgers that existed before this time keep everything.
default_retention_since = "{since}"

# Store jobs' exception messages. Credentials, email addresses and long numbers are redacted, but names are not.
# Anyone with database access, or with a viewer token or higher for the job's tenant, can read these messages.
store_error_message = true
"""


def has_config_file(settings: Settings) -> bool:
    """Return whether any setting comes from a configuration file, in which case the project is not new."""
    return any(not origin.startswith(("flag ", "env ", "app ")) for origin in settings.origins.values())


def write_starter(directory: Path, ledger_created_at: int) -> bool:
    """Create the configuration file in ``directory``. Return False if it exists or cannot be written."""
    since = datetime.fromtimestamp(ledger_created_at // SECOND, UTC).isoformat()
    try:
        with (directory / FILE).open("x", encoding="utf-8") as file:
            file.write(STARTER.format(since=since))
    except OSError:
        return False
    return True

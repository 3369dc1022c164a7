"""The console's permissions."""

from django.db import models


class Console(models.Model):  # type: ignore[misc]
    """Holds one permission per role. Its table stays empty, but ``dumpdata`` would fail without one."""

    id = models.AutoField(primary_key=True)

    class Meta:
        default_permissions = ()
        permissions = (
            ("viewer", "Can view deliveries"),
            ("operator", "Can view payloads, and pause, cancel and replay deliveries"),
            ("approver", "Can operate and approve replays"),
            ("admin", "Can administer redrive"),
        )

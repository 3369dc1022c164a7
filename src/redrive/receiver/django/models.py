"""The table of :class:`redrive.receiver.Inbox`, so that Django migrates it, and empties it between tests."""

from django.db import models


class Received(models.Model):  # type: ignore[misc]
    """The ID of a webhook that has been processed."""

    id = models.CharField(max_length=356, primary_key=True)
    forget_at = models.BigIntegerField(null=True)

    class Meta:
        """Table and index names, matching those that ``Inbox`` uses."""

        db_table = "redrive_inbox"
        indexes = (models.Index(fields=["forget_at"], name="redrive_inbox_forget_at"),)

"""Creates the model that holds the console's permissions."""

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]
    """The initial migration."""

    initial = True
    operations = (
        migrations.CreateModel(
            name="Console",
            fields=[("id", models.AutoField(primary_key=True, serialize=False))],
            options={
                "default_permissions": (),
                "permissions": (
                    ("viewer", "Can view deliveries"),
                    ("operator", "Can view payloads, and pause, cancel and replay deliveries"),
                    ("approver", "Can operate and approve replays"),
                    ("admin", "Can administer redrive"),
                ),
            },
        ),
    )

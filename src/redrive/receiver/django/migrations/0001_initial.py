"""The inbox's table."""

from django.db import migrations, models


class Migration(migrations.Migration):  # type: ignore[misc]
    """The first step."""

    initial = True
    dependencies = ()
    operations = (
        migrations.CreateModel(
            name="Received",
            fields=[
                ("id", models.CharField(max_length=356, primary_key=True, serialize=False)),
                ("forget_at", models.BigIntegerField(null=True)),
            ],
            options={
                "db_table": "redrive_inbox",
                "indexes": [models.Index(fields=["forget_at"], name="redrive_inbox_forget_at")],
            },
        ),
    )

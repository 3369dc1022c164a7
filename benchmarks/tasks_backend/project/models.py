"""The table that the ORM task reads and updates."""

from django.db import models


class Order(models.Model):
    charges = models.IntegerField(default=0)

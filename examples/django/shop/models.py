"""The shop's own tables."""

from django.db import models


class Customer(models.Model):
    """A registered customer."""

    email = models.EmailField()
    welcomed = models.BooleanField(default=False)

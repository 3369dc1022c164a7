"""Worker entry point that sets up Django first: `redrive worker --app shop.worker:jobs`."""

from __future__ import annotations

import os

import django

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")
django.setup()

from shop.jobs import jobs  # noqa: E402

__all__ = ["jobs"]

"""Prints the OpenAPI description: ``python -m redrive.api > docs/openapi.json``."""

import sys

from redrive.api.openapi import format_document

sys.stdout.write(format_document())

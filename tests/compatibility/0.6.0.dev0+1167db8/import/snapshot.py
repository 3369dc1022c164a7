"""Save a description of the ledger, or compare the ledger with it."""

import sys

from shop import app
from tests.compatibility import evidence

with app:
    getattr(evidence, sys.argv[1])(app)

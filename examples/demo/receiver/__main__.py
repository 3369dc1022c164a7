"""The receiver's process."""

import sys

from . import main

sys.exit(main())

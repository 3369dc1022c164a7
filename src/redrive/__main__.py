"""Entry point of the ``redrive`` command and ``python -m redrive``."""

import sys


def main() -> None:
    """Run the CLI. Ctrl-C exits without a traceback, even during imports."""
    try:
        from redrive.cli.garbage import reduce_collections

        reduce_collections()
        from redrive.cli.main import main as run

        run()
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()

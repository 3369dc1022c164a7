"""Fail if the package has an import cycle, counting type-only imports and imports inside functions.

As in the import contracts, the lazy public exports of the top-level `__init__.py` are not counted.
"""

import sys
from graphlib import CycleError, TopologicalSorter

import grimp


def main(package: str = "redrive") -> int:
    """Return 1 and print a cycle if there is one."""
    graph = grimp.build_graph(package, exclude_type_checking_imports=False, cache_dir=None)
    importers = {name: graph.find_modules_that_directly_import(name) - {package} for name in sorted(graph.modules)}
    try:
        TopologicalSorter(importers).prepare()
    except CycleError as error:
        print(f"import cycle: {' -> '.join(error.args[1])}", file=sys.stderr)
        return 1
    print(f"cycles: none among {len(importers)} modules")
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))

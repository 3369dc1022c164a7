# The fast part of `make check`. The hooks use the locked tools in .venv, so they agree with CI.
# Enable them with `make setup && pre-commit install`.
repos:
  - repo: local
    hooks:
      - id: ruff-check
        name: ruff check
        entry: .venv/bin/ruff check --fix --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      - id: ruff-format
        name: ruff format
        entry: .venv/bin/ruff format --force-exclude
        language: system
        types_or: [python, pyi]
        require_serial: true
      - id: check-tree
        name: no machine paths, registry hosts or unfinished work
        entry: .venv/bin/python tools/check_tree.py
        language: system
        pass_filenames: false

# One word each; what they do is in tools/. `make` alone lists them.
.DEFAULT_GOAL := help
.PHONY: help setup demo sweep test test-full check lock bench bench-growth bench-recovery bench-api bench-console bench-sweep pictures clean
PY := .venv/bin/python

help: ## this list
	@grep -E '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | while IFS="$$(printf '\t')" read -r n w; do printf '  make %-10s %s\n' "$$n" "$$w"; done

setup: ## create .venv with everything (PYTHON=... chooses the interpreter)
	@tools/setup

demo: ## deliver, fail, crash and recover against a real receiver; under a minute
	@tools/setup --runtime
	@$(PY) examples/demo/run.py

sweep: ## sweep a small SaaS database by a retention policy with legal holds; its report is a page in build/
	@tools/setup
	@$(PY) examples/cleanup/run.py

test: ## every clause once, another Python and the wheel; at most 20 minutes on 2 cores
	@tools/test

test-full: ## the long runs too, every mutant and every Python present
	@tools/test --full

check: ## lint, format, types, import contracts, promise index
	@tools/check

lock: ## the newest versions of every tool and peer, into tools/constraints.txt
	@tools/setup --lock

bench: ## ratios against peers measured in the same run
	@tools/setup --bench
	@mkdir -p build
	@$(PY) benchmarks/run.py

bench-growth: ## the long ones: a million waiting, five million finished, a pinned snapshot
	@tools/setup --bench
	@mkdir -p build
	@$(PY) benchmarks/growth.py

bench-recovery: ## a plan of 100,000 dead letters, and its release at a rate
	@tools/setup --bench
	@$(PY) benchmarks/recovery.py

bench-api: ## events a second over the API, and 200 clients at once
	@tools/setup --bench
	@$(PY) benchmarks/api.py

bench-console: ## each page of the console on a million deliveries
	@tools/setup --bench
	@$(PY) benchmarks/console.py

bench-sweep: ## a cleanup sweep against a delete loop written by hand
	@tools/setup --bench
	@$(PY) benchmarks/sweep.py

pictures: ## the console's pages as docs/console.md shows them
	@tools/setup
	@$(PY) -m tests.acceptance.console_pictures

clean: ## remove what the above made
	rm -rf .venv .venv-* build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find src tests tools benchmarks examples -name __pycache__ -type d -prune -exec rm -rf {} +

# Run `make` to list the targets.
.DEFAULT_GOAL := help
.PHONY: help setup demo portal sweep test test-quick test-full coverage check docs lock bench bench-saas bench-fairness bench-report bench-growth bench-recovery bench-api bench-console bench-portal bench-sweep bench-mechanisms bench-tuning pictures clean
PY := .venv/bin/python
# Only the command line sets these, not the environment.
AREA :=
STAGE :=

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-17s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

setup: ## Install redrive and the development tools into .venv (PYTHON=... selects the interpreter)
	@tools/setup

demo: ## Demonstrate delivery, failure and crash recovery with a local receiver (under a minute)
	@tools/setup --runtime
	@$(PY) examples/demo/run.py

portal: ## Serve an example application's customer portal with sample data, and print a link to it
	@tools/setup
	@$(PY) examples/portal/run.py

sweep: ## Demonstrate a cleanup sweep with legal holds, and write its report to build/
	@tools/setup
	@$(PY) examples/cleanup/run.py

test: ## Run the tests that are neither slow nor full (AREA=recovery runs every test of one package)
	@tools/test $(if $(AREA),--area '$(AREA)')

test-quick: ## Run the core tests on SQLite, without services
	@tools/test quick

test-full: ## Run all tests, every mutant and every installed Python (STAGE=mutants runs one stage)
	@tools/test '$(or $(STAGE),--full)'

coverage: ## Measure the coverage of CI's tests, and write the report to build/coverage
	@tools/test coverage

check: ## Check lint, formatting, types, imports, promises and documentation
	@tools/check

docs: ## Regenerate the references and build the manual into build/docs/site
	@tools/setup
	@$(PY) tools/reference.py
	@$(PY) tools/build_docs.py

lock: ## Upgrade the pinned dependencies in tools/constraints.txt
	@tools/setup --lock

bench: ## Benchmark redrive against comparable libraries
	@tools/setup --bench
	@tools/setup --services
	@mkdir -p build
	@status=0; for script in failures fleet run; do $(PY) benchmarks/$$script.py || status=1; done; exit $$status

bench-saas: ## Benchmark production traffic: 10,000 tenants at default settings (ARGS="--runs 1" passes options)
	@tools/setup --bench
	@$(PY) benchmarks/saas.py $(ARGS)

bench-fairness: ## Benchmark fair scheduling against first in, first out
	@tools/setup --bench
	@$(PY) benchmarks/run.py --only 'fair_*' --output build/bench-fairness.json $(ARGS)

bench-report: ## Copy the results of bench-saas, bench-fairness and bench-growth into the manual
	@$(PY) benchmarks/report.py $(ARGS)

bench-growth: ## Benchmark a million waiting deliveries, five million finished ones and a long-lived snapshot
	@tools/setup --bench
	@mkdir -p build
	@$(PY) benchmarks/growth.py $(ARGS)

bench-recovery: ## Benchmark replaying and retrying 100,000 deliveries
	@tools/setup --bench
	@$(PY) benchmarks/recovery.py
	@$(PY) benchmarks/retry.py

bench-migration: ## Benchmark the stall that an upgrade causes in an application that shares the database
	@tools/setup --bench
	@$(PY) benchmarks/migration.py $(ARGS)

bench-api: ## Benchmark REST API throughput and 200 concurrent clients
	@tools/setup --bench
	@$(PY) benchmarks/api.py

bench-console: ## Benchmark each console page with a million deliveries
	@tools/setup --bench
	@$(PY) benchmarks/console.py $(ARGS)

bench-portal: ## Benchmark each portal page with 10,000 tenants
	@tools/setup --bench
	@$(PY) benchmarks/portal.py $(ARGS)

bench-sweep: ## Benchmark sweeps against a plain DELETE loop, and writers of a guarded hold table
	@tools/setup --bench
	@$(PY) benchmarks/sweep.py
	@$(PY) benchmarks/sweep.py --archive
	@$(PY) benchmarks/erasure.py
	@$(PY) benchmarks/hold_guard.py

bench-mechanisms: ## Compare the worker mechanisms, and benchmark sending to, consuming and importing from brokers
	@tools/setup --bench
	@tools/setup --services
	@set -e; for script in benchmarks/mechanisms.py benchmarks/bridge*.py benchmarks/celery_capture.py; do $(PY) $$script; done

bench-tuning: ## Benchmark the tools for tuning retry policies
	@tools/setup --bench
	@$(PY) benchmarks/tune.py
	@$(PY) benchmarks/simulation.py

pictures: ## Regenerate the console screenshots and charts in docs/pictures
	@tools/setup
	@$(PY) -m tests.docs.console_pictures
	@$(PY) tools/simulation_pictures.py

clean: ## Delete virtual environments, build output and caches
	rm -rf .venv .venv-* build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find src tests tools benchmarks examples -name __pycache__ -type d -prune -exec rm -rf {} +

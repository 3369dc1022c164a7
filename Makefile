# Run `make` to list the targets.
.DEFAULT_GOAL := help
.PHONY: help setup demo portal sweep test test-quick test-full coverage check docs schema lock bench bench-saas bench-report pictures clean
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

test: ## Run the tests that are neither slow nor full (AREA=operations runs every test of one package)
	@tools/test $(if $(AREA),--area '$(AREA)')

test-quick: ## Run the core tests on SQLite, without services
	@tools/test quick

test-full: ## Run all tests and every mutant (STAGE=mutants runs one stage)
	@tools/test '$(or $(STAGE),--full)'

coverage: ## Measure the coverage of CI's tests, and write the report to build/coverage
	@tools/test coverage

check: ## Check lint, formatting, types, imports, promises and documentation
	@tools/check

docs: ## Regenerate the references and openapi.json, and build the manual into build/docs/site
	@tools/setup
	@$(PY) tools/reference.py
	@$(PY) tools/build_docs.py

schema: ## Regenerate docs/schema from the migrations (needs PostgreSQL)
	@tools/setup
	@$(PY) -m tests.docs.ledger_schema

lock: ## Upgrade the pinned dependencies in tools/constraints.txt
	@tools/setup --lock

bench: ## Run the benchmarks (ARGS="peers --runs 1" selects scenarios and passes options)
	@tools/setup --bench
	@$(PY) -m benchmarks $(ARGS)

bench-saas: ## Benchmark production traffic: many tenants, HTTPS and a database 2 ms away
	@tools/setup --bench
	@$(PY) -m benchmarks saas $(ARGS)

bench-report: ## Write the saved benchmark results into the manual and the README
	@tools/setup
	@$(PY) -m benchmarks --report

pictures: ## Regenerate the screenshots and charts in docs/pictures
	@tools/setup
	@$(PY) -m tests.docs.console_pictures
	@PORTAL_SCREENSHOTS=build/portal $(PY) -m pytest -q tests/portal/test_browser.py -k blocking_event
	@cp build/portal/endpoint-blocked-1280.png docs/pictures/portal-endpoint.png
	@$(PY) tools/simulation_pictures.py

clean: ## Delete virtual environments, build output and caches
	rm -rf .venv build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	find src tests tools benchmarks examples -name __pycache__ -type d -prune -exec rm -rf {} +

##@ Lints

# The checked Python files outside the package, relative to python/.
OTHER_PYTHON := $(addprefix ../,scripts tests/deploy tests/interop tests/conformance tests/scenarios benches/measure benches/interop)

lint: lint-rust lint-ui lint-python lint-suites ## run all format checks, linters and type checkers; changes no files

lint-rust: ui
	@scripts/setup-rust.sh lints
	@$(STEP) "format" cargo fmt --all --check
	@$(STEP) "clippy" cargo clippy --workspace --all-targets --keep-going -- --deny warnings

lint-ui: ui
	@$(STEP) "UI: packages" scripts/setup-ui.sh
	@$(STEP) "UI: check" npm --prefix ui run check:built

lint-python: python-package docs-tools
	@$(STEP) "Python: format" $(IN_PYTHON) -m ruff format --check --config pyproject.toml . $(OTHER_PYTHON)
	@$(STEP) "Python: ruff" $(IN_PYTHON) -m ruff check --config pyproject.toml . $(OTHER_PYTHON)
	@$(STEP) "Python: mypy" $(IN_PYTHON) -m mypy
	@$(STEP) "Python: mypy on the scripts" $(IN_PYTHON) -m mypy ../scripts/package/sbom.py ../scripts/package/node_wheel.py ../scripts/suites
	@$(STEP) "Python: mypy on the manual's scripts" $(IN_PYTHON) -m mypy --python-executable ../target/manual-tools/bin/python --cache-dir ../target/manual-tools/mypy ../scripts/manual

lint-suites: build
	@$(STEP) "every test is in a suite" python3 scripts/suites/check.py $(ALL_STAGES:+%=%)

deny: ## check the licences and sources of crates, and banned crates
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "deny" cargo deny check bans licenses sources

advisories: ## check for known vulnerabilities (downloads the advisory database from the internet)
	@cargo deny --version >/dev/null 2>&1 || $(STEP) "install cargo-deny" cargo install cargo-deny --locked
	@$(STEP) "advisories" cargo deny check advisories

.PHONY: lint lint-rust lint-ui lint-python lint-suites deny advisories

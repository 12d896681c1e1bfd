# Runs a suite of .config/nextest.toml.
SUITE := $(IN_MEMORY) cargo nextest run --workspace $(ONLY) --profile
# Gives a test the node of the profile BUILD, unless the user has chosen another program.
WITH_NODE = env LABKEEPER_BIN="$(abspath $(or $(LABKEEPER_BIN),$(or $(CARGO_TARGET_DIR),target)/$(BUILD:dev=debug)/labkeeper))"
# pytest-timeout raises one exception, which cannot end a deadlock or a cleanup that waits. After
# the longest timeout, this prints all stacks and ends the process.
END_HANGS := -o faulthandler_timeout=930 -o faulthandler_exit_on_timeout=true
PYTEST := $(IN_MEMORY) QT_API=pyside6 $(IN_PYTHON) -m pytest --numprocesses 2 --dist loadfile $(END_HANGS)
INTEROP := $(IN_MEMORY) scripts/interop.sh -m pytest -c tests/interop/pytest.ini
CONFORMANCE := $(IN_MEMORY) scripts/interop.sh -m pytest -c tests/conformance/pytest.ini tests/conformance
# The scenarios use the peers' servers of EPICS and SECoP, and mosquitto.
SCENARIO_PYTHON := $(IN_MEMORY) PATH="$$PATH:/usr/sbin" PYTHONPATH=tests/scenarios:tests/conformance:python/src:python/tests target/interop/venv/bin/python
SCENARIOS := $(SCENARIO_PYTHON) tests/scenarios/run.py

##@ Stages of `make test` and of CI

crates: build doc-tests ## run the repository rules and the crates' tests, without the long simulations
	@$(STEP) "crates" $(SUITE) crates
	@$(STEP) "ownership simulation, 20 seeds" env LABKEEPER_SEEDS=0..20 $(SUITE) few-seeds

main-job: build python-package browser-setup ## test control, failover, alarms, history, login, Python and the web UI with real nodes
	@$(STEP) "main job" $(SUITE) main-job
	@$(STEP) "main job in Python" $(PYTEST) @../.config/pytest-main-job.txt

# A slice then takes about a quarter of CI's time.
SLICE_COUNT := 8
SLICE = $(shell scripts/suites/slice-number.sh $(SLICE_COUNT))
# These suites are too small to divide. Each is in one slice.
WHOLE_IN_SLICE_5 := scenario-checks
WHOLE_IN_SLICE_6 := python-pyqt
WHOLE_IN_SLICE_7 := python-qcodes
WHOLE_IN_SLICE_8 := look-alike
NEXTEST_SLICE = --partition count:$(SLICE)/$(SLICE_COUNT)
PYTEST_SLICE = -p slicing --slice $(SLICE)/$(SLICE_COUNT)

test-slice: ## run an eighth of the suites below with unoptimized nodes, as CI does: make test-slice SLICE=3
	$(if $(filter $(SLICE),$(shell seq $(SLICE_COUNT))),,$(error SLICE is "$(SLICE)"; choose a number from 1 to $(SLICE_COUNT)))
	@echo "Slice $(SLICE) of $(SLICE_COUNT). To repeat it: make test-slice SLICE=$(SLICE)"
	@$(MAKE) setup build
	@$(MAKE) --keep-going BUILD=dev slice-rust slice-conformance slice-interop slice-python slice-browser $(WHOLE_IN_SLICE_$(SLICE))

slice-rust:
	@$(STEP) "slice $(SLICE): consensus and system" $(SUITE) slice $(NEXTEST_SLICE)

slice-conformance:
	@$(STEP) "slice $(SLICE): conformance" $(CONFORMANCE) $(PYTEST_SLICE) --slice-cases $(END_HANGS)

slice-interop:
	@$(STEP) "slice $(SLICE): EPICS, OPC UA and SECoP" $(INTEROP) -m quick tests/interop $(PYTEST_SLICE) $(END_HANGS)

slice-python:
	@$(STEP) "slice $(SLICE): Python" $(PYTEST) $(PYTEST_SLICE)

slice-browser:
	@$(STEP) "slice $(SLICE): browser" $(SUITE) slice-browser $(NEXTEST_SLICE)

##@ Suites of `make test-all`; ONLY=NAME selects tests, and BUILD=dev or BUILD=optimized their nodes

rules: build ## check the repository rules: dependencies, text conventions, links, generated pages, stored texts
	@$(STEP) "rules" $(SUITE) rules

unit: build $(if $(ONLY),,doc-tests) ## run the tests of the individual crates
	@$(STEP) "unit tests" $(SUITE) unit

# nextest cannot run these.
doc-tests: build
	@$(STEP) "doc tests" $(TEST) --doc

raft: build ## test consensus: storage suite, kill -9, power cut, growth, simulation
	@$(STEP) "raft tests" $(SUITE) raft

# The simulation makes thousands of small, short-lived allocations. A larger cache than glibc's 7
# chunks per size saves a fifth of its time. At idle priority, it uses only the processor time that
# the other stages leave.
simulation: test-tools ## simulate ownership with a thousand seeds, and with each rule disabled in turn
	@$(STEP) "ownership simulation" env GLIBC_TUNABLES=glibc.malloc.tcache_count=2000 chrt --idle 0 \
		$(SUITE) simulation --cargo-profile optimized --test ownership

system: build-node ## run the system tests: real nodes, simulated devices, killed processes
	@$(STEP) "system tests" $(WITH_NODE) $(SUITE) system --cargo-profile $(BUILD) --test system

# The parts mostly wait for timeouts and alarm delays, so two run at a time, each in its own network
# namespace. A third would saturate two slow cores.
CONFORMANCE_PARTS := conformance-separate_owners conformance-one_node conformance-one_owner conformance-rest
conformance: build-node python-package interop-peers ## test the same rules for every driver at its instrument, and one chaos scenario
	@$(MAKE) --jobs 2 --keep-going --output-sync $(if $(ONLY),conformance-only,$(CONFORMANCE_PARTS))

conformance-rest: SELECTED = not test_rules
conformance-only: SELECTED = $(ONLY)
conformance-%:
	@$(STEP) "conformance: $*" $(WITH_NODE) $(CONFORMANCE) -k '$(or $(SELECTED),$*)' $(END_HANGS)

scenario-checks: build-node python-package interop-peers ## test the checks and the generator of `make scenarios`, and that it knows every key of site.toml
	@$(STEP) "scenario checks" $(WITH_NODE) $(SCENARIO_PYTHON) -m pytest -c tests/scenarios/pytest.ini tests/scenarios -k '$(ONLY)'

# The first seed kills the owner, and the second lets its lease end.
scenarios-quick: build-node python-package interop-peers ## run the generated scenarios of two fixed seeds, side by side
	@$(STEP) "scenarios, two seeds" $(WITH_NODE) $(SCENARIOS) --seeds 6..7 --sites 2 --devices 24 --equipment 8

quiet-day: build-node python-package interop-peers ## test that a day of ordinary work in the demo's lab, with noisy sensors, sends no notification
	@$(STEP) "quiet day" $(WITH_NODE) $(SCENARIO_PYTHON) -m quiet_day

python: build-node python-package browser-setup $(if $(ONLY),,lint-python) ## check the Python package: lints, tests with real nodes, the wheel, Qt, the manual's examples
	@$(STEP) "Python: tests, with PySide6" $(WITH_NODE) $(PYTEST) --durations 20 -k '$(ONLY)'
	@$(if $(ONLY),,$(MAKE) python-pyqt)

python-pyqt: build-node python-package
	@$(STEP) "Python: widgets with PyQt6" $(WITH_NODE) $(IN_MEMORY) QT_API=pyqt6 $(IN_PYTHON) -m pytest tests/test_qt.py $(END_HANGS)

python-qcodes: python-package ## compare each class of PyMeasure and QCoDeS with its wrapped form; QCoDeS has its own virtual environment
	@$(STEP) "QCoDeS" scripts/setup-python.sh target/qcodes python/tests/requirements-qcodes.txt
	@$(STEP) "driver wrap" env -C python PYTHONPATH="$(CURDIR)/python/src" ../target/qcodes/bin/python -m pytest tests/qcodes_example.py
	@$(STEP) "every class of QCoDeS" env -C python PYTHONPATH="$(CURDIR)/python/src" ../target/qcodes/bin/python -m pytest tests/wrap_differential.py -k qcodes
	@$(STEP) "every class of PyMeasure" $(IN_PYTHON) -m pytest tests/wrap_differential.py -k pymeasure

interop-quick: build-node python-package interop-peers ## test the main cases of EPICS, OPC UA and SECoP against third-party peers
	@$(STEP) "EPICS, OPC UA and SECoP" $(WITH_NODE) $(INTEROP) -m quick tests/interop -k '$(ONLY)' $(END_HANGS)

browser: build-node python-package browser-setup $(if $(ONLY),,look-alike) ## test every page and operator workflow in a browser, while nodes are killed and frozen
	@$(STEP) "browser tests" $(WITH_NODE) $(SUITE) browser --cargo-profile $(BUILD) --test browser

look-alike: ui browser-setup
	@if tests/browser/chromium.sh --version >/dev/null 2>&1; then \
		$(STEP) "screenshot comparison" npm --prefix tests/browser run look-alike; \
	else \
		echo "SKIPPED (missing) look-alike: it needs Chromium; install it, or set LABKEEPER_CHROMIUM to its path"; \
	fi

.PHONY: crates main-job test-slice slice-rust slice-conformance slice-interop slice-python
.PHONY: slice-browser rules unit doc-tests raft simulation system conformance python python-pyqt
.PHONY: scenario-checks scenarios-quick quiet-day python-qcodes interop-quick browser look-alike

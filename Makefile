# Everything runs in .venv, which is made on first use and brought up to date when the project's metadata changes.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
SOURCES := raft micro actors transport_zmq transport_sim quorate bench docs examples tests

.DEFAULT_GOAL := help
.PHONY: help demo boards test test-system test-long test-extended versions record nightly bench-memory lint types architecture docs clean build/installed

help: ## Show what can be made
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s%s\n", $$1, $$2 }' $(MAKEFILE_LIST)

demo: $(VENV)/.run ## Watch a local cluster lose its leader and carry on
	@$(BIN)/quorate demo

BOARDS := build/boards

# The range is in setup.cfg, for the tests too.
boards: | $(BIN)/python ## Compile what MicroPython boards need into build/boards
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check "$$(grep -o 'mpy-cross >=.*' setup.cfg)"
	@rm -rf '$(BOARDS)' && $(BIN)/python -m micro.build '$(BOARDS)'

# Some machines tell Python to keep no bytecode; then each of the many processes that tests start compiles all anew.
test test-system test-long test-extended record nightly: export PYTHONDONTWRITEBYTECODE =

# ARGS goes to pytest: make test ARGS=--random-order
test: $(VENV)/.test ## Run the fast tests; they need nothing but Python
	$(BIN)/python -m pytest --durations 20 --tier fast -n auto --dist worksteal $(ARGS)

test-system: $(VENV)/.test ## Test daemons, sockets, boards, docs and packaging
	$(BIN)/python -m pytest --durations 20 --tier system -n 4 --dist worksteal $(ARGS)

test-long: $(VENV)/.test ## Run a short form of each real thing: seeds, faults, the chart, Terraform, upgrades
	$(BIN)/python -m pytest --durations 20 --tier long -n 4 --dist loadgroup --no-loadscope-reorder $(ARGS)

test-extended: $(VENV)/.test ## Run the tests that CI leaves to the night (ARGS=tests/windows for a part)
	$(BIN)/python -m pytest --durations 20 --tier extended -n 4 --dist loadgroup --no-loadscope-reorder $(ARGS)

versions: $(VENV)/.test ## Try the oldest and the newest versions of all libraries
	tests/versions/run

record: $(VENV)/.test ## Bring up to date what tests remember, after a change of the core or the simulator
	$(BIN)/python -m tests.record

nightly: $(VENV)/.test ## Run or resume the extended tier, fresh seeds and benchmarks (ARGS=--help)
	$(BIN)/python -m tests.nightly $(if $(NIGHTLY_SEEDS),--seeds $(NIGHTLY_SEEDS)) $(ARGS)

bench-memory: $(VENV)/.test ## Feed a cluster a million commands; fail if its memory grows
	$(BIN)/python -m bench.memory

lint: $(VENV)/.dev ## Check style
	$(BIN)/ruff check
	$(BIN)/ruff format --check
	@find $(SOURCES) -name '*.py' -exec awk \
		'FNR == 801 { print "warning: " FILENAME " has more than 800 lines; does it still have one job?" }' {} +

# Tools that only read files cannot know that `quorate.raft` is in raft/, so they get the layout of an installation.
build/installed: $(VENV)/.docs
	@PYTHONDONTWRITEBYTECODE= $(BIN)/python setup.py --quiet build_py --build-lib $@
	@rm -rf $@/bench && cp -Rp bench $@
	@sed -i.orig 's/^\( *from \)raft/\1quorate.raft/' $@/quorate/micro/*.py # as quorate/layout.py does on import

MYPY := cd build/installed && ../../$(BIN)/mypy --config-file ../../pyproject.toml

types: $(VENV)/.dev build/installed ## Check types, as on Linux, macOS and Windows
	$(MYPY) --platform linux --cache-dir ../../.mypy_cache/linux
	$(MYPY) --platform darwin --cache-dir ../../.mypy_cache/darwin
	$(MYPY) --platform win32 --cache-dir ../../.mypy_cache/win32
	$(MYPY) --platform linux --cache-dir ../../.mypy_cache/linux ../../ops/terraform/modules/cluster/machine/files/*.py

architecture: $(VENV)/.dev build/installed ## Check which package imports which
	cd build/installed && ../../$(BIN)/lint-imports --no-logo --no-cache ../../pyproject.toml

docs: $(VENV)/.docs build/installed ## Build the manual and the API reference into build/site
	$(BIN)/mkdocs build --strict

clean: ## Remove everything that was built or downloaded
	rm -rf $(VENV) .micropython .prometheus .statsd .kubernetes .helm .containers .terraform-tests .machines build dist *.egg-info
	rm -rf .firmware .gateway .patroni .seaweedfs .upstream .wagtail .windows .pytest_cache .ruff_cache .mypy_cache .hypothesis
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

$(VENV)/.run: INSTALLED := .run
$(VENV)/.test: EXTRAS := [test]
$(VENV)/.test: INSTALLED := .run .test
$(VENV)/.docs: EXTRAS := [docs]
$(VENV)/.docs: INSTALLED := .run .docs
$(VENV)/.dev: EXTRAS := [dev]
$(VENV)/.dev: INSTALLED := .run .test .docs .dev

# An editable install knows the packages of the moment, so a new package asks for a new install too.
# Python compiles the modules that are used; pip would compile all of them.
$(VENV)/.run $(VENV)/.test $(VENV)/.docs $(VENV)/.dev: setup.cfg setup.py pyproject.toml $(wildcard */__init__.py) | $(BIN)/python
	@echo 'Installing quorate$(EXTRAS) into $(VENV)'
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile --editable '.$(EXTRAS)'
	@touch $(addprefix $(VENV)/,$(INSTALLED))

NAME_ONE := Name one: make PYTHON=python3.15

$(BIN)/python:
	@command -v '$(PYTHON)' >/dev/null || \
		{ echo 'Quorate needs Python 3.15 or newer, and there is no $(PYTHON). $(NAME_ONE)' >&2; exit 1; }
	@'$(PYTHON)' -c 'import sys; sys.exit(sys.version_info < (3, 15))' || \
		{ echo "Quorate needs Python 3.15 or newer; this is $$('$(PYTHON)' --version 2>&1). $(NAME_ONE)" >&2; exit 1; }
	@'$(PYTHON)' -c 'import venv, ensurepip' 2>/dev/null || \
		{ echo '$(PYTHON) comes without venv. On Debian and Ubuntu: apt install python3-venv' >&2; exit 1; }
	@'$(PYTHON)' -m venv --clear $(VENV)

# Thin names over CMake presets and scripts. On a fresh Debian 12 with GCC 16 and CMake 4.4, `make demo` and `make test` need nothing else.
.PHONY: deps deps-smoke deps-test deps-bench build build-all build-dev check demo test test-all test-system test-deep endurance soak soak-coverage test-mutations bench install uninstall package lint format clean help
JOBS ?= $(shell nproc)
HOURS ?= 1
PREFIX ?= /usr/local

help:
	@echo "make demo        install what is needed, build, run the tour, leave a shell (the first thing to try)"
	@echo "make test        install what is needed, build, run tests of every layer in a few minutes"
	@echo "make test-all    also sanitizers, linters, long simulations and test-system: what CI runs"
	@echo "make test-system the tests of real clusters and threads, whose timing varies"
	@echo "make build       the release build: build/release/bin/flotilla"
	@echo "make check       what every commit passes: the quick tests with ASan and UBSan, and the checks of the source"
	@echo "make check LAYER=storage   only the quick tests of one layer"
	@echo "make test-deep   MINUTES=60: kills, power cuts, seeds, fuzzing, for as long as told"
	@echo "make endurance   MINUTES=30: three real stores age by a year; no cost may keep rising"
	@echo "make endurance MODE=release   two hours of all features at once, from the packages, with an upgrade and faults"
	@echo "make soak        HOURS=1: fresh seeds of the simulators on all cores; keeps those that fail"
	@echo "make soak-coverage   ten CPU minutes of them: what never ran on the path of data"
	@echo "make test-mutations  known bugs, compiled in one by one: who notices"
	@echo "make bench       benchmarks beside their peers, interleaved (make deps-bench first)"
	@echo "make install     PREFIX=/usr/local: the program, the client library, the Lua scripts; make uninstall removes them"
	@echo "make package     Debian packages in build/release/packages"
	@echo "make lint        clang-tidy over the whole tree; make format: clang-format in place"

deps:
	@scripts/deps.sh build
deps-smoke:
	@scripts/deps.sh build smoke
deps-test:
	@scripts/deps.sh build test npm
deps-bench:
	@scripts/deps.sh build test bench npm

build: deps
	@cmake --preset release >/dev/null
	@cmake --build --preset release -j$(JOBS) --target product

build-all: deps-test
	@cmake --preset release >/dev/null
	@cmake --build --preset release -j$(JOBS)

build-dev: deps-test
	@cmake --preset dev >/dev/null
	@cmake --build --preset dev -j$(JOBS)

check: deps-test
	@JOBS=$(JOBS) LAYER=$(LAYER) scripts/test.sh check

demo: build
	@scripts/demo.sh

test: deps-smoke
	@JOBS=$(JOBS) scripts/test.sh smoke

test-all: deps-test
	@JOBS=$(JOBS) scripts/test.sh smoke rest

test-system: deps-test
	@JOBS=$(JOBS) scripts/test.sh system tsan

test-deep: deps-test
	@scripts/test-deep.sh $(or $(MINUTES),60)

ifeq ($(MODE),release)
endurance: deps-test build
	@tests/endurance/release/run.sh $(MINUTES)
else
endurance: deps-smoke build
	@tests/isolated.sh tests/endurance/run.sh $(MINUTES)
endif

soak: deps
	@JOBS=$(JOBS) scripts/soak.sh $(HOURS)

soak-coverage: deps
	@JOBS=$(JOBS) scripts/sim-coverage.sh

test-mutations: deps-test
	@JOBS=$(JOBS) scripts/test-mutations.sh

bench: build-all
	@bench/run.sh

install: build
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) scripts/install.sh install

uninstall:
	@PREFIX=$(PREFIX) DESTDIR=$(DESTDIR) scripts/install.sh uninstall

package: build
	@scripts/deps.sh package
	@cd build/release && cpack >packages.log || { tail -5 packages.log >&2; exit 1; }
	@ls build/release/packages/*.deb

lint: build-dev
	@scripts/lint.sh

format:
	@git ls-files '*.c' '*.h' | xargs clang-format -i

clean:
	rm -rf build

#!/usr/bin/env bash
# Ages three real stores by a year in half an hour, and checks their data and their costs: README.md.
#
#   tests/endurance/run.sh [MINUTES]
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
# shellcheck source=../../scripts/lib.sh
. scripts/lib.sh
need_program
# shellcheck source=../lib/python-lib.sh
. tests/lib/python-lib.sh
python3 tests/endurance/trend_test.py --quiet || exit
FLOTILLA=$flotilla exec python3 -u tests/endurance/endurance.py "$@"

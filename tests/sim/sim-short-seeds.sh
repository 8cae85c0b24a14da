#!/usr/bin/env bash
# Runs the first short seeds of the simulated cluster and of the storm.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2
failed=0

# Some short runs are void (exit code 3). sim_cluster.run_test and sim_storm.storm_test check that not all are.
simulate() { "${FLOTILLA:-build/release/bin/flotilla}" sim --short --jobs "${JOBS:-2}" "$@" || [ $? = 3 ] || failed=1; }

simulate --seeds 8
simulate --load tours --seeds 8
simulate --load greedy --seeds 6
simulate --load quotas --seeds 6
simulate --load switchover --seeds 4
simulate --load changes --seeds 4
simulate --load changes --nodes 4 --seeds 2
simulate --storm --seeds 30
exit $failed

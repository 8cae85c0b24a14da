#!/usr/bin/env bash
# Compares transactions and watches of Flotilla and etcd, with the clusters, keys and settings of bench/cluster.sh.
#
#   txn     checks that two random keys exist, and writes both. They are in one region
#   txn-2   the same, in two regions. etcd has no regions, and gets the load of txn
#   watch   puts, while 100 watchers get every change. Counts delivered events; the latencies are those of the puts
PEERS=etcd ROWS=applications SUSTAINED=0 VALUES=${VALUES:-128} LOADS=${LOADS:-txn:256 txn-2:256 watch:256} \
    exec "$(dirname "$0")/cluster.sh"

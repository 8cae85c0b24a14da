# How namespaces and users share a node: quotas, fair queues, pools, and counts of what each has used.
add_layer(sharing USES base
  LINKS m
  FACE contention.h fair.h forecast.h pool.h quota.h tally.h write_class.h
  SOURCES fair.c pool.c quota.c tally.c
  TESTS fair_test.c pool_test.c quota_test.c tally_test.c)

# The placement driver: timestamps, the tables of stores and regions, the checks and results of policies' proposals.
add_layer(pd USES base env fields proto decode raft mvcc catalog storage region
  FACE plan/align.h plan/machines.h plan/survival.h replay/capture.h replay/replay.h plan/damping.h records/flags.h response.h heartbeat.h plan/check_proposal.h records/ids.h plan/directives.h metadata.h records/operator_record.h pd.h plan/policy.h records/records.h regions.h plan/repair.h report.h records/rows.h plan/rules.h plan/operators.h records/store_record.h
       stores.h system.h records/tokens.h tso.h records/user_record.h records/users.h records/audit.h records/revoked.h records/last_backup.h records/redis_options.h records/paused.h records/revisions.h records/replica_counts.h records/version.h plan/why.h plan/dry_run.h plan/pause.h
  SOURCES plan/damping.c records/flags.c response.c heartbeat.c plan/check_proposal.c plan/decisions.c records/decision_record.c handle_heartbeat.c records/ids.c plan/directives.c metadata.c records/operator_record.c pd.c plan/plan.c plan/view.c regions.c plan/repair.c report.c records/rows.c plan/rules.c plan/enforce.c records/save.c
          plan/operators.c records/store_record.c stores.c system.c fill_response.c records/tokens.c tso.c records/user_record.c records/users.c records/audit.c records/revoked.c records/replica_counts.c records/version.c
          codec.c records/records.c records/namespace_record.c records/region_record.c plan/why.c plan/dry_run.c plan/pause.c
          plan/align.c plan/machines.c plan/survival.c replay/capture.c replay/replay.c replay/replay_load.c replay/replay_regions.c
          records/revisions.c records/revision_record.c records/last_backup.c records/redis_options.c records/paused.c
  TEST_USES sim_world
  TESTS plan/check_proposal_test.c plan/damping_test.c plan/decisions_test.c records/flags_test.c records/ids_test.c large_test.c metadata_test.c pd_test.c plan/plan_test.c records/records_test.c regions_test.c plan/repair_test.c plan/survival_test.c records/replica_counts_test.c records/revisions_test.c records/revoked_test.c plan/rules_test.c stores_test.c records/tokens_test.c tso_test.c records/user_record_test.c records/users_test.c records/version_test.c heartbeat_wire_test.c)
set_source_files_properties(heartbeat_wire_test.c PROPERTIES COMPILE_OPTIONS -Wno-missing-braces)

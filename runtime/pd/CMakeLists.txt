# The placement driver: timestamps, the tables of stores and regions, the checks and results of policies' proposals.
add_layer(pd USES base env fields proto decode raft mvcc catalog storage region
  FACE align.h capture.h replay.h damping.h flags.h response.h heartbeat.h check_proposal.h ids.h directives.h metadata.h operator_record.h pd.h policy.h records.h regions.h repair.h report.h rows.h rules.h operators.h store_record.h
       stores.h system.h tokens.h tso.h user_record.h users.h audit.h revoked.h revisions.h replica_counts.h version.h why.h dry_run.h pause.h
  SOURCES damping.c flags.c response.c heartbeat.c check_proposal.c decisions.c decision_record.c handle_heartbeat.c ids.c directives.c metadata.c operator_record.c pd.c plan.c regions.c repair.c report.c rows.c rules.c enforce.c save.c
          operators.c store_record.c stores.c system.c fill_response.c tokens.c tso.c user_record.c users.c audit.c revoked.c replica_counts.c version.c
          codec.c records.c namespace_record.c region_record.c why.c dry_run.c pause.c
          align.c capture.c replay.c replay_load.c replay_regions.c
          revisions.c revision_record.c
  TEST_USES sim_world
  TESTS check_proposal_test.c damping_test.c decisions_test.c flags_test.c ids_test.c metadata_test.c pd_test.c plan_test.c records_test.c regions_test.c repair_test.c replica_counts_test.c revisions_test.c revoked_test.c rules_test.c stores_test.c tokens_test.c tso_test.c user_record_test.c users_test.c version_test.c heartbeat_wire_test.c)
set_source_files_properties(heartbeat_wire_test.c PROPERTIES COMPILE_OPTIONS -Wno-missing-braces)

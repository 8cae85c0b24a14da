# Stores whose regions change while everything else happens too. Drives runtime/region directly, without whole nodes.
add_layer(sim_storm USES base model sharing env fields net raft mvcc txn storage region config node sim_world sim_check sim_invariants sim_txn sim_process
  FACE storm.h limits.h promise.h safe_times.h
  SOURCES limits.c draw.c machine.c restart.c clock.c wire.c hints.c client.c op.c exactly_once.c system.c node.c txn.c copies.c history.c promise.c safe_times.c sizes.c change.c scene_parts.c scene.c scene_confirm.c scene_election.c scene_idle.c scene_reads.c scene_member.c scene_snapshot.c fault.c aim.c damage.c bad_blocks.c service.c lose.c unfit.c check.c run.c seeds.c
  TESTS storm_test.c)
add_long_tests(sim_storm.storm_test)

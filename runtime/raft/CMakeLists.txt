# Consensus: pure and deterministic. It sees base and nothing else.
add_layer(raft USES base
  FACE quorum.h raft.h
  SOURCES raft.c open.c role.c tick.c vote.c leader.c follower.c change.c request.c read.c ready.c sleep.c status.c
    log.c peer.c quorum.c conf.c check.c
  TESTS raft_test.c leader_test.c read_test.c log_test.c conf_test.c quorum_test.c peer_test.c)

# raft_script: groups driven by text (script/script.h). A test tool: it may see the inside of the layer.
add_executable(raft_script script/main.c script/script.c script/wire.c script/nodes.c script/commands.c
  script/print.c script/table.c)
get_target_property(base_faces layer_base FACES)
get_target_property(raft_faces layer_raft FACES)
target_include_directories(raft_script PRIVATE ${base_faces} ${raft_faces} ${CMAKE_CURRENT_SOURCE_DIR})
target_link_libraries(raft_script PRIVATE layer_raft)

# etcd-io/raft's scripts and tables are data of another project: they stay beside the tree.
add_test(NAME raft.scripts
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/script/run.sh $<TARGET_FILE:raft_script> ${CMAKE_SOURCE_DIR})
# Our own: what etcd has no script for.
add_test(NAME raft.golden
  COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/script/run.sh $<TARGET_FILE:raft_script> ${CMAKE_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/golden)
set_tests_properties(raft.golden PROPERTIES LABELS unit TIMEOUT 60)
set_tests_properties(raft.scripts PROPERTIES LABELS unit TIMEOUT 120 SKIP_RETURN_CODE 77)

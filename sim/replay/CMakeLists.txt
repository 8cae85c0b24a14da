# A captured cluster that runs on in virtual time: for `flotilla policy preview`, and for specs.
add_layer(sim_replay USES base model sharing env raft mvcc catalog storage pd script node sim_world LINKS m FACE replay.h SOURCES replay.c)

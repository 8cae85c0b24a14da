/* A capture (pd/replay.h) is refused, or the placement driver can repair the cluster in it. */
#include "fuzz.h"

#include "base/duration.h"
#include "pd/replay.h"
#include "sim_world/world.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    const struct pd_config config = { .interval_ms = 1000, .repair = { .replicas = 3 } };
    struct sim_world *world = sim_world_new(/* seed */ 1, /* disk */ NULL);
    struct pd_replay *replay = pd_replay_new(sim_world_env(world), &config);
    struct value *head = NULL, *files = value_new(VALUE_LIST);
    struct pd_view view;
    struct err e = { 0 };
    if (pd_replay_read_head(bytes_from(data, len), &head, &e) == ERR_OK &&
        pd_replay_load(replay, bytes_from(data, len), files, &e) == ERR_OK) {
        pd_replay_set_rules(replay, /* digest */ 0);
        sim_world_run_for(world, 3 * SECOND);
        FUZZ_CHECK(pd_get_view(pd_replay_pd(replay), &view, &e) == ERR_OK);
        FUZZ_CHECK(view.regions[0].start_key.len == 0 &&
                   view.regions[view.region_count - 1].end_unbounded);
    }
    value_free(head);
    value_free(files);
    pd_replay_free(replay);
    sim_world_close(world);
    return 0;
}

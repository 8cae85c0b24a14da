/* The day of load on whole nodes: who has it, and what it outlasts. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "base/must.h"
#include "base/pb.h"
#include "base/test.h"
#include "command.h"
#include "decode/message.h"
#include "node/heat.h"
#include "proto/storepb.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/namespace_fixture.inc"

enum { COLUMN_BYTES = 20000 };

/* Each node is in the zone of its number. Joiners get no replicas. */
static struct sim_cluster *start(unsigned founders, unsigned joiners)
{
    struct sim_cluster *c = sim_cluster_new(&(struct sim_cluster_config){
        .seed = 1, .nodes = founders + joiners, .joiners = joiners, .clients = 1 });
    struct sim_net net = sim_world_net_default();
    net.segment_min = net.segment_max; /* fewer events */
    sim_world_set_net(sim_cluster_base_world(c), &net);
    for (unsigned i = 0; i < founders + joiners; i++) {
        sim_cluster_set_zone(c, i, i);
        sim_cluster_node_config(c, i)->policy.interval_ms = 0;
        sim_cluster_node_config(c, i)->memory_bytes = 256 << 20;
    }
    start_nodes(c, "strong");
    sim_cluster_run(c, 30 * SECOND);
    return c;
}

static struct day *day_of(struct sim_cluster *c, unsigned node)
{
    return node_heat_day(sim_cluster_node(c, node));
}

static void add_columns(struct day *day, unsigned count)
{
    static uint8_t lines[COLUMN_BYTES];
    PbHeatDetails *details = PB(HeatDetails, .lines = { sizeof lines, lines });
    for (struct buf message = { 0 }; count > 0; count--, buf_free(&message)) {
        PbHeatColumn *column = PB(HeatColumn, .at_ms = day_newest_ms(day) + 1);
        PB_ENCODE(&message, PB(Heat, .n_columns = 1, .columns = &column, .n_details = 1,
                               .details = &details));
        day_import(day, buf_bytes(&message));
    }
}

/* Returns the length of the result, if that is bytes. */
static size_t run_command(struct sim_cluster *c, const char *name, struct value *arguments)
{
    struct sim_command *command = sim_command_start(c, 0, name, arguments);
    while (!sim_command_has_ended(command))
        sim_cluster_run(c, 10 * MS);
    CHECK_EQ(command->rc, ERR_OK);
    size_t len = command->result->kind == VALUE_BYTES ? command->result->bytes.len : 0;
    sim_command_free(command);
    return len;
}

static void stop(struct sim_cluster *c)
{
    sim_cluster_keep_down(c, 0);
    sim_cluster_stop_gracefully(c, 0);
    sim_cluster_run(c, 20 * SECOND);
}

TEST(the_day_crosses_a_link_of_one_megabit)
{
    struct sim_cluster *c = start(3, 0);
    unsigned leader = wait_for_leader(c), far = (leader + 1) % 3;
    for (unsigned i = 1; i < 3; i++)
        sim_world_set_distance(sim_cluster_base_world(c), far, (far + i) % 3,
                               (struct sim_distance){ 100 * MS, 125000 });
    add_columns(day_of(c, leader), 100);
    sim_cluster_run(c, 90 * SECOND);
    CHECK(day_of(c, far)->count > 100);
    sim_cluster_free(c);
}

TEST(the_details_are_only_where_region_1_is)
{
    struct sim_cluster *c = start(1, 1);
    add_columns(day_of(c, 0), 100);
    sim_cluster_run(c, 40 * SECOND);
    CHECK_EQ(day_of(c, 1)->count, 0);
    CHECK(run_command(c, "cluster.heat", NULL) < COLUMN_BYTES); /* it needs fewer rights */

    struct pd_view view;
    CHECK_EQ(pd_get_view(node_pd(sim_cluster_node(c, 0)), &view, NULL), ERR_OK);
    struct value *move = value_new(VALUE_MAP);
    value_set_u64(move, "id", REGION_SYSTEM);
    value_set_u64(move, "from", 1);
    value_set_u64(move, "to", view.stores[1].id);
    run_command(c, "region.move", move);
    sim_cluster_run(c, 400 * SECOND);
    CHECK(day_of(c, 1)->bytes > 100 * COLUMN_BYTES);
    CHECK_EQ(day_of(c, 0)->count, 0);
    sim_cluster_free(c);
}

TEST(a_small_node_keeps_less_of_the_day)
{
    struct sim_cluster *c = start(1, 0);
    add_columns(day_of(c, 0), 1000);
    CHECK(day_of(c, 0)->bytes <= 16 << 20);
    sim_cluster_free(c);
}

TEST(the_day_outlasts_the_restart_of_a_single_node_unless_its_file_is_damaged)
{
    struct sim_cluster *c = start(1, 0);
    struct err e = { 0 };
    add_columns(day_of(c, 0), 10);
    stop(c);
    CHECK_OK(sim_cluster_start(c, 0, &e), e);
    sim_cluster_run(c, 40 * SECOND);
    CHECK(day_of(c, 0)->bytes > 10 * COLUMN_BYTES);

    char path[CONFIG_PATH_MAX + 8];
    struct buf file = { 0 };
    snprintf(path, sizeof path, "%s/LOAD", sim_cluster_node_config(c, 0)->data_dir);
    CHECK_EQ(sim_cluster_remove_file(c, 0, path, NULL), ERR_NOT_FOUND);
    must_append(&file, BYTES("crc?"));
    day_export(day_of(c, 0), 0, /* with_details */ true, SIZE_MAX, &file);
    stop(c);
    CHECK_OK(sim_cluster_write_file(c, 0, path, buf_bytes(&file), &e), e);
    CHECK_OK(sim_cluster_start(c, 0, &e), e);
    CHECK_EQ(day_of(c, 0)->count, 0);
    buf_free(&file);
    sim_cluster_free(c);
}

TEST(recording_goes_on_after_a_clock_was_a_year_ahead)
{
    for (unsigned i = 0; i < 3; i++) {
        struct sim_cluster *c = start(i == 0 ? 3 : 1, 0);
        unsigned node = wait_for_leader(c);
        sim_cluster_set_wall_offset(c, node, (int64_t)(SECOND * 3600 * 24 * 365));
        sim_cluster_run(c, 40 * SECOND);
        if (i == 2) /* after a write, the stamps stay ahead */
            create_namespace(c, NS + 1, "later", "strong");
        sim_cluster_set_wall_offset(c, node, 0);
        sim_cluster_run(c, 150 * SECOND);
        CHECK(day_of(c, wait_for_leader(c))->count >= (i == 0 ? 8 : 5));
        sim_cluster_free(c);
    }
}

TEST_MAIN()

#include "first_config.h"

#include <inttypes.h>
#include <string.h>

enum { DOWN_MS = 60000 }; /* a store that is down for longer loses its replicas to other stores */

void first_config(const struct sim_cluster_config *c, unsigned index, bool is_gateway,
                  struct config *config)
{
    config_defaults(config);
    strcpy(config->data_dir, "/store");
    if (is_gateway)
        strcpy(config->role, "gateway");
    config->allow_remote = true;
    config->http.address[0] = '\0';
    strcpy(config->console.address, "off");
    config->storage.segment_bytes = SEGMENT_BYTES;
    config->region.behind_max = LAG_MAX;
    config->storage.spare_segments = SPARE_SEGMENTS;
    config->storage.ballast_bytes = BALLAST_BYTES;
    config->init.store_id = index + 1;
    snprintf(config->init.cluster_id, sizeof config->init.cluster_id, "%032" PRIx64, c->seed);
    snprintf(config->address, sizeof config->address, "10.0.0.%u:7700", index + 1);
    if (c->redis)
        snprintf(config->redis.address, sizeof config->redis.address, "10.0.0.%u:6379", index + 1);
    unsigned initial_members = c->nodes - c->joiners;
    for (unsigned i = 0; i < initial_members; i++) {
        struct config_store *s = &config->cluster.stores[i];
        s->id = i + 1;
        snprintf(s->address, sizeof s->address, "10.0.0.%u:7700", i + 1);
        /* a joiner gets the addresses in `join`, separated by commas */
        if (index >= initial_members)
            snprintf(config->cluster.join + strlen(config->cluster.join),
                     sizeof config->cluster.join - strlen(config->cluster.join), "%s%s",
                     i > 0 ? "," : "", s->address);
    }
    /* neither a joiner nor a node that founds a cluster alone has a list of members */
    config->cluster.count = initial_members == 1 || index >= initial_members ? 0 : initial_members;
    config->policy.params.items[config->policy.params.count++] = (struct config_param){
        .script = "placement", .name = "max_down_ms", .kind = CONFIG_PARAM_NUMBER, .number = DOWN_MS
    };
}

#include "cores.h"

#include <stdio.h>

void cores_init(struct cores *c, struct env *env, unsigned want)
{
    *c = (struct cores){ .env = env, .want = want < 1 ? 1 : want > CORES_MAX ? CORES_MAX : want };
}

static void open_lanes(struct cores *c)
{
    char name[16];
    while (c->open < c->want) {
        snprintf(name, sizeof name, "check-%u", c->open);
        if (env_lane_open(c->env, ENV_LANE_READ, name, &c->lanes[c->open], NULL) != ERR_OK)
            return; /* the jobs share fewer threads, or run on the loop */
        c->open++;
    }
}

void cores_work(struct cores *c, struct env_job *job)
{
    if (c->open == 0)
        open_lanes(c);
    if (c->open == 0) { /* no thread could be started, or cores_close() was called */
        job->run(job);
        env_post(c->env, job);
        return;
    }
    unsigned least_busy = 0;
    for (unsigned i = 1; i < c->open; i++)
        if (env_lane_depth(c->lanes[i]) < env_lane_depth(c->lanes[least_busy]))
            least_busy = i;
    env_work(c->lanes[least_busy], job);
}

void cores_close(struct cores *c)
{
    unsigned open = c->open;
    c->open = c->want = 0; /* jobs that come now run on the loop thread */
    for (unsigned i = 0; i < open; i++)
        env_lane_close(c->lanes[i]);
}

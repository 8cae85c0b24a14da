/* The lease on the version of a database's libraries (lua/redis/functions.lua).
 *
 *   a call begins, and reads version 1   |-------- LEASE_NS: FCALLs of this node may use version 1 --------|
 *   FUNCTION LOAD commits version 2           |--------------------- its reply waits ------------------------|
 *
 * A lease counts from before the read, and the wait from after the commit. So when a change is answered, no node has an
 * earlier version. That needs no messages, and holds if the clocks' rates differ by less than a tenth. */
#include "redis_int.h"

#define LEASE_NS (500 * MS)

static struct redis_functions *functions_of(struct redis_conn *c)
{
    struct redis_functions *f = &c->owner->databases[c->session.database].functions;
    if (f->ns != c->call.ns)
        *f = (struct redis_functions){ .ns = c->call.ns };
    return f;
}

struct bytes redis_functions_version(struct redis_conn *c)
{
    struct redis_functions *f = functions_of(c);
    uint64_t now = env_now(c->owner->env);
    if (now < f->renew_at && now < f->until)
        return BYTES(f->version);
    f->renew_at = now + LEASE_NS / 4; /* this FCALL renews the lease, while the others go on */
    return BYTES("");
}

uint64_t redis_functions_note(struct redis_conn *c, struct bytes version)
{
    struct redis_functions *f = functions_of(c);
    uint64_t now = env_now(c->owner->env), until = c->call.began + LEASE_NS;
    if (!bytes_equal(version, BYTES(f->version))) {
        *f = (struct redis_functions){ .ns = f->ns, .settled_at = now + LEASE_NS + LEASE_NS / 8 };
        snprintf(f->version, sizeof f->version, "%.*s", RESP_QUOTE(version));
    }
    if (until > f->until) {
        f->until = until;
        f->renew_at = until - LEASE_NS / 2;
    }
    return f->settled_at > now ? f->settled_at - now : 0;
}

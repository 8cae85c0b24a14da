#include "join.h"

#include <stdio.h>
#include <string.h>

#include "base/container.h"
#include "base/duration.h"
#include "decode/message.h"
#include "pd/version.h"
#include "proto/pdpb.h"

#define SEARCH_NS  (30 * SECOND) /* for the whole search */
#define REQUEST_NS (3 * SECOND)  /* for one address */
#define RESOLVE_NS (10 * SECOND) /* in addition, to resolve a host name */
#define PAUSE_NS   (SECOND / 2)  /* before the next address */
enum { REDIRECTS_MAX = 5, ANSWER_MEMORY_MAX = 64 << 20 /* bytes of a decoded response */ };

static void free_answer(struct node_join *j)
{
    buf_free(&j->stores);
    buf_free(&j->certificate);
    tls_pair_free(&j->authority);
}

static void end_search(struct node_join *j, err_t rc)
{
    env_timer_stop(j->env, &j->timer);
    buf_free(&j->body);
    if (rc != ERR_OK)
        free_answer(j);
    j->done(j, rc);
}

/* Takes the next address of the list. After the last address the first one follows. */
static void next_address(struct node_join *j)
{
    const char *comma = strchr(j->next, ','), *begin = j->next + strspn(j->next, " ");
    size_t len = strcspn(begin, " ,");
    snprintf(j->address, sizeof j->address, "%.*s", (int)len, begin);
    j->next = comma != NULL ? comma + 1 : j->addresses;
}

static void send_request(struct node_join *j);

static void try_next_address(struct env_timer *timer)
{
    struct node_join *j = container_of(timer, struct node_join, timer);
    next_address(j);
    send_request(j);
}

static unsigned count_addresses(const struct node_join *j)
{
    unsigned n = 1;
    for (const char *at = j->addresses; *at != '\0'; at++)
        n += *at == ',';
    return n;
}

/* Tries the next address after a pause. Ends the search instead if its time is over, or if all addresses have refused
 * this node permanently. */
static void retry_or_fail(struct node_join *j, err_t rc, const char *why)
{
    bool is_permanent =
        rc == ERR_PERMISSION_DENIED || (j->token != NULL && rc == ERR_FAILED_PRECONDITION);
    j->refusals = is_permanent ? j->refusals + 1 : 0;
    if (env_now(j->env) + PAUSE_NS >= j->deadline || j->refusals >= count_addresses(j)) {
        err_set(&j->error, rc, "no cluster was found at \"%s\"; last error, from %s: %s",
                j->addresses, j->address, why);
        end_search(j, rc);
        return;
    }
    j->redirects = 0;
    env_timer_start(j->env, &j->timer, PAUSE_NS);
}

/* ---- Responses ---------------------------------------------------------------------------- */

/* Takes what a JoinResponse with the status OK has. ERR_FAILED_PRECONDITION: it is from another cluster than the
 * expected one; ERR_UPGRADE_REQUIRED: that is too old for a new store. */
static err_t take_answer(struct node_join *j, const PbJoinResponse *m)
{
    if (m->cluster_id.len != sizeof j->cluster_id || (j->store_id == 0 && m->store_id == 0))
        return ERR_CORRUPTION;
    if (j->expected_cluster != NULL &&
        memcmp(m->cluster_id.data, j->expected_cluster, sizeof j->cluster_id) != 0)
        return ERR_FAILED_PRECONDITION;
    if (j->store_id == 0 && !j->gateway && m->version < PD_VERSION_FLOOR)
        return ERR_UPGRADE_REQUIRED;
    memcpy(j->cluster_id, m->cluster_id.data, sizeof j->cluster_id);
    j->store_id = j->store_id != 0 ? j->store_id : m->store_id;
    j->version = m->version;
    PB_ENCODE(&j->stores, m); /* pd_metadata_read() skips the other fields */
    return ERR_OK;
}

/* Reads a JoinResponse, or a JoinByTokenResponse with one in it. Sets `status`, unless the response has none. Returns
 * its code, or, if that is OK, the result of take_answer(). */
static err_t read_answer(struct node_join *j, struct bytes in, struct arena *arena,
                         const PbStatus **status)
{
    const PbJoinResponse *m = NULL;
    free_answer(j); /* of an earlier attempt */
    if (j->token == NULL) {
        m = PB_DECODE(JoinResponse, in, arena, NULL);
    } else {
        const PbJoinByTokenResponse *t = PB_DECODE(JoinByTokenResponse, in, arena, NULL);
        if (t == NULL || t->status == NULL)
            return ERR_CORRUPTION;
        *status = t->status;
        if (t->status->code != ERR_OK)
            return pb_status(t->status, NULL);
        if (buf_append(&j->certificate, from_pb(t->certificate)) != ERR_OK ||
            buf_append(&j->authority.certificate, from_pb(t->authority)) != ERR_OK ||
            buf_append(&j->authority.key, from_pb(t->authority_key)) != ERR_OK)
            return ERR_NOMEM;
        m = t->join;
    }
    if (m == NULL || m->status == NULL)
        return ERR_CORRUPTION;
    *status = m->status;
    return m->status->code != ERR_OK ? pb_status(m->status, NULL) : take_answer(j, m);
}

/* Ends the search, asks the leader that the response names, or tries the next address after a pause. */
static void handle_answer(struct node_join *j, struct bytes body, struct arena *arena)
{
    const PbStatus *status = PB(Status);
    char text[300];
    err_t rc = read_answer(j, body, arena, &status);
    struct bytes message = from_pb(status->message);
    if (rc == ERR_OK) {
        end_search(j, rc);
        return;
    }
    /* the node has accepted the request, but take_answer() has found the wrong cluster id */
    if (rc == ERR_FAILED_PRECONDITION && status->code == ERR_OK) {
        retry_or_fail(j, rc, "this node belongs to another cluster");
        return;
    }
    if (rc == ERR_UPGRADE_REQUIRED && status->code == ERR_OK) {
        end_search(j, err_set(&j->error, rc,
                              "a store of this release needs cluster version %d: finish the "
                              "cluster's upgrade first, or join with the release that it runs",
                              PD_VERSION_FLOOR));
        return;
    }
    /* These errors end the search, because other addresses would give the same result. A token is refused by the PD
     * leader, and all other nodes would only redirect to it. */
    if (rc == ERR_UPGRADE_REQUIRED || (rc == ERR_PERMISSION_DENIED && j->token != NULL)) {
        end_search(j, err_set(&j->error, rc, "%.*s", (int)message.len, (const char *)message.data));
        return;
    }
    struct bytes leader = status->detail_case == FLOTILLA__KV__STATUS__DETAIL_NOT_LEADER
                              ? from_pb(status->not_leader->leader_address)
                              : BYTES("");
    if (rc == ERR_NOT_LEADER && leader.len > 0 && leader.len < sizeof j->address &&
        j->redirects++ < REDIRECTS_MAX) {
        memcpy(j->address, leader.data, leader.len);
        j->address[leader.len] = '\0';
        send_request(j);
        return;
    }
    snprintf(text, sizeof text, "%s: %.*s", err_name(rc), (int)message.len,
             (const char *)message.data);
    retry_or_fail(j, rc, text);
}

/* Called when an address has responded, or cannot be reached. */
static void request_done(struct net_ask *question, err_t rc, struct bytes body)
{
    struct node_join *j = container_of(question, struct node_join, ask);
    struct arena arena = { .cap = ANSWER_MEMORY_MAX };
    j->asking = false;
    if (rc != ERR_OK)
        retry_or_fail(j, rc, question->error.msg);
    else
        handle_answer(j, body, &arena);
    arena_wipe(&arena); /* it may have the authority's key */
}

static void put_request(const struct node_join *j, struct buf *out)
{
    buf_clear(out);
    if (j->token == NULL)
        PB_ENCODE(out, PB(JoinRequest, .store_id = j->store_id, .version = STORAGE_VERSION));
    else
        PB_ENCODE(out,
                  PB(JoinByTokenRequest,
                     .secret = to_pb(bytes_from(j->token->secret, sizeof j->token->secret)),
                     .certificate_request = to_pb(buf_bytes(&j->request.certificate)),
                     .version = STORAGE_VERSION, .name = PB_TEXT(j->name), .gateway = j->gateway));
}

static void send_request(struct node_join *j)
{
    put_request(j, &j->body);
    j->asking = true;
    j->ask = (struct net_ask){ .address = j->address,
                               .method = j->token != NULL ? NET_JOIN_BY_TOKEN : NET_JOIN,
                               .body = buf_bytes(&j->body),
                               .timeout_ns =
                                   REQUEST_NS + (env_address_has_name(j->address) ? RESOLVE_NS : 0),
                               .done = request_done };
    net_ask(j->env, &j->ask);
}

void node_join_start(struct env *env, struct node_join *j)
{
    j->env = env;
    if (j->next == NULL)
        j->next = j->addresses;
    j->deadline = env_now(env) + SEARCH_NS;
    j->timer.fire = try_next_address;
    env_timer_start(env, &j->timer, 0);
}

void node_join_stop(struct node_join *j)
{
    env_timer_stop(j->env, &j->timer);
    if (j->asking)
        net_ask_cancel(&j->ask);
    buf_free(&j->body);
    free_answer(j);
}

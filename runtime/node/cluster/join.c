#include "join.h"

#include <stdio.h>
#include <string.h>

#include "base/container.h"
#include "base/pb.h"
#include "net/status.h"

#define SECOND     UINT64_C(1000000000)
#define SEARCH_NS  (30 * SECOND) /* for the whole search */
#define REQUEST_NS (3 * SECOND)  /* for one address */
#define RESOLVE_NS (10 * SECOND) /* in addition, to resolve a host name */
#define PAUSE_NS   (SECOND / 2)  /* before the next address */
enum { REDIRECTS_MAX = 5 };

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

/* Reads a JoinResponse: status 1, store_id 2, cluster_id 3, version 4, stores 6. Returns the code of its status. If
 * that is OK, but the response is from another cluster than the expected one, returns ERR_FAILED_PRECONDITION. */
static err_t read_answer(struct node_join *j, struct bytes in, struct net_status *status)
{
    struct pb_field f;
    struct bytes response = in;
    bool has_cluster_id = false;
    err_t rc = ERR_CORRUPTION;
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES)
            rc = net_status_read(f.bytes, status);
        else if (f.number == 2 && f.type == PB_VARINT && j->store_id == 0)
            j->store_id = f.value;
        else if (f.number == 3 && f.bytes.len == sizeof j->cluster_id) {
            memcpy(j->cluster_id, f.bytes.data, f.bytes.len);
            has_cluster_id = true;
        } else if (f.number == 4 && f.type == PB_VARINT) {
            j->version = (uint32_t)f.value;
        }
    }
    if (rc != ERR_OK || in.len != 0)
        return ERR_CORRUPTION;
    if (status->code != ERR_OK)
        return status->code;
    if (!has_cluster_id || j->store_id == 0)
        return ERR_CORRUPTION;
    if (j->expected_cluster != NULL &&
        memcmp(j->cluster_id, j->expected_cluster, sizeof j->cluster_id) != 0)
        return ERR_FAILED_PRECONDITION;
    return buf_append(&j->stores, response); /* pd_metadata_read() skips the other fields */
}

/* Reads a JoinByTokenResponse: status 1, join 2 (a JoinResponse), certificate 3, authority 4, authority_key 5. */
static err_t read_token_answer(struct node_join *j, struct bytes in, struct net_status *status)
{
    struct buf *const fields[] = { &j->certificate, &j->authority.certificate, &j->authority.key };
    struct bytes join = { 0 };
    struct pb_field f;
    err_t rc = ERR_CORRUPTION;
    free_answer(j); /* of an earlier attempt */
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES)
            rc = net_status_read(f.bytes, status);
        else if (f.number == 2 && f.type == PB_BYTES)
            join = f.bytes;
        else if (f.number >= 3 && f.number <= 5 && f.type == PB_BYTES &&
                 buf_append(fields[f.number - 3], f.bytes) != ERR_OK)
            return ERR_NOMEM;
    }
    if (rc != ERR_OK || in.len != 0)
        return ERR_CORRUPTION;
    return status->code != ERR_OK ? status->code : read_answer(j, join, status);
}

/* Called when an address has responded, or cannot be reached. Ends the search, asks the leader that the response names,
 * or tries the next address after a pause. */
static void request_done(struct net_ask *question, err_t rc, struct bytes body)
{
    struct node_join *j = container_of(question, struct node_join, ask);
    struct net_status status = { 0 };
    char text[300];
    j->asking = false;
    if (rc != ERR_OK) {
        retry_or_fail(j, rc, question->error.msg);
        return;
    }
    rc = j->token != NULL ? read_token_answer(j, body, &status) : read_answer(j, body, &status);
    if (rc == ERR_OK) {
        end_search(j, rc);
        return;
    }
    /* the node has accepted the request, but read_answer() has found the wrong cluster id */
    if (rc == ERR_FAILED_PRECONDITION && status.code == ERR_OK) {
        retry_or_fail(j, rc, "this node belongs to another cluster");
        return;
    }
    /* These errors end the search, because other addresses would give the same result. A token is refused by the PD
     * leader, and all other nodes would only redirect to it. */
    if (rc == ERR_UPGRADE_REQUIRED || (rc == ERR_PERMISSION_DENIED && j->token != NULL)) {
        end_search(j, err_set(&j->error, rc, "%.*s", (int)status.message.len,
                              (const char *)status.message.data));
        return;
    }
    struct bytes leader = status.leader_address;
    if (rc == ERR_NOT_LEADER && leader.len > 0 && leader.len < sizeof j->address &&
        j->redirects++ < REDIRECTS_MAX) {
        memcpy(j->address, leader.data, leader.len);
        j->address[leader.len] = '\0';
        send_request(j);
        return;
    }
    snprintf(text, sizeof text, "%s: %.*s", err_name(rc), (int)status.message.len,
             (const char *)status.message.data);
    retry_or_fail(j, rc, text);
}

/* Encodes a JoinRequest: store id 1, version 2. If the node joins with a token, encodes a JoinByTokenRequest instead:
 * secret 1, certificate request 2, version 3, name 4, gateway 5. */
static void put_request(const struct node_join *j, struct buf *out)
{
    buf_clear(out);
    if (j->token == NULL) {
        pb_append_u64(out, 1, j->store_id);
        pb_append_u64(out, 2, STORAGE_VERSION);
        return;
    }
    pb_append_bytes(out, 1, bytes_from(j->token->secret, sizeof j->token->secret));
    pb_append_bytes(out, 2, buf_bytes(&j->request.certificate));
    pb_append_u64(out, 3, STORAGE_VERSION);
    pb_append_bytes(out, 4, BYTES(j->name));
    pb_append_u64(out, 5, j->gateway);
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

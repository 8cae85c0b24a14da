/* HTTP clients use the accounts of bank.h through any node (node/sim_http.h). Besides the rules of that file:
 *
 * 1. A transfer with an Idempotency-Key is repeated on other nodes, also while it runs. All results are equal.
 * 2. The reads of a transaction have the sum 0. The pages of a scan show each account once, in order.
 * 3. A request fails only with a status that faults explain. After the faults each kind succeeds.
 *
 * Some transfers are commands of the console instead. */
#include "bank.h"

#include <inttypes.h>

#include "base/must.h"
#include "command.h"
#include "node/sim_http.h"
#include "txn/step.h"

enum { CLIENTS = 4, COPIES = 2 /* at a time */ };
enum kind { TRANSFER, CALL, AUDIT, GET, SCAN, WATCH, KINDS };
#define UNFINISHED (UINT64_C(1) << 62) /* a flag in marks (runtime/node/watch/whole.c) */
#define FINISH_NS  (120 * SECOND)

static const char *const kind_names[] = { "transfer", "call", "audit", "get", "scan", "watch" };

struct client {
    struct side_load *load;
    struct copy {
        struct http_call *call; /* NULL: none runs */
        unsigned node;
    } copies[COPIES];
    struct sim_command *command; /* of the console; NULL: none runs */
    struct action {
        enum kind kind;
        bool is_running, has_key, has_reads, reverse;
        unsigned unsent; /* copies, or pages */
        enum sim_client_outcome outcome;
        struct bank_transfer transfer;
        struct bank_moment began;
        unsigned key; /* of a scan: how many accounts it has passed */
    } a;
    struct value *result; /* the first of a transfer; the last page of a scan */
    struct bank_watch watched;
    uint64_t mark;
};

struct clients {
    struct side_load load;
    struct client all[CLIENTS];
};

static unsigned draw(struct client *c, unsigned count)
{
    return (unsigned)prng_below(&c->load->prng, count);
}

/* ---- Requests ---- */

static void set_number(struct value *arguments, const char *name, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%" PRIu64, number);
    value_set_text(arguments, name, text);
}

/* Returns the path. */
static const char *make_request(struct client *c, struct value *arguments, struct buf *body)
{
    const struct bank_transfer *t = &c->a.transfer;
    switch (c->a.kind) {
    case TRANSFER:
        must_printf(body,
                    "{%s\"writes\": [{\"add\": \"%s\", \"by\": %d}, {\"add\": \"%s\", \"by\": %d}, "
                    "{\"put\": \"%s\", \"value\": \"%zu\"}]}",
                    c->a.has_reads ? "\"reads\": [{\"prefix\": \"a\"}], " : "", t->from, -t->amount,
                    t->to, t->amount, t->receipt, t->number);
        return "/v1/txn";
    case CALL:
        must_printf(body, "[\"%s\", \"%s\", %d, \"%s\", %zu]", t->from, t->to, t->amount,
                    t->receipt, t->number);
        return "/v1/call/transfer";
    case AUDIT:
        must_printf(body, "{\"reads\": [{\"prefix\": \"a\", \"reverse\": %s}]}",
                    c->a.reverse ? "true" : "false");
        return "/v1/txn";
    case GET:
        return "/v1/keys/a0";
    case SCAN:
        value_set_text(arguments, "prefix", "a");
        set_number(arguments, "limit", 1 + draw(c, BANK_ACCOUNTS));
        if (c->a.reverse)
            value_set_text(arguments, "reverse", "");
        if (c->result != NULL)
            value_put_copy(value_set(arguments, "cursor"), value_get(c->result, "cursor"));
        return "/v1/keys";
    default:
        value_set_text(arguments, "prefix", "a");
        value_set_text(arguments, "wait", "500ms");
        if (c->mark != 0)
            set_number(arguments, "mark", c->mark);
        return "/v1/watch";
    }
}

static bool is_running(struct sim_cluster *cluster, unsigned node)
{
    return sim_cluster_is_up(cluster, node) && !sim_world_frozen(sim_cluster_world(cluster, node));
}

static void send_copy(struct client *c, struct copy *copy)
{
    struct buf body = { 0 };
    char key[24];
    copy->node = side_random_server(c->load);
    if (!is_running(c->load->cluster, copy->node))
        return;
    struct node_sim_http_request r = { .arguments = value_new(VALUE_MAP),
                                       .idempotency_key = c->a.has_key ? key : NULL };
    snprintf(key, sizeof key, "%zu", c->a.transfer.number);
    value_set_text(r.arguments, "namespace", "bank");
    r.path = make_request(c, r.arguments, &body);
    r.method = body.len > 0 ? "POST" : "GET";
    r.body = buf_bytes(&body);
    copy->call = node_sim_http_send(sim_cluster_node(c->load->cluster, copy->node), &r);
    c->a.unsent--;
    buf_free(&body);
}

static struct value *add_map(struct value *list)
{
    struct value *map = value_add(list);
    value_put_map(map);
    return map;
}

static void add_write(struct value *writes, unsigned kind, const char *key, int64_t number)
{
    struct value *write = add_map(writes);
    char text[24];
    snprintf(text, sizeof text, "%" PRId64, number);
    value_set_number(write, "kind", kind);
    value_set_text(write, "key", key);
    value_set_text(write, kind == TXN_WRITE_ADD ? "delta" : "value", text);
}

static void send_command(struct client *c)
{
    const struct bank_transfer *t = &c->a.transfer;
    struct value *arguments = value_new(VALUE_MAP),
                 *list = value_set(arguments, c->a.kind == CALL ? "tokens" : "writes");
    value_put_list(list);
    if (c->a.kind == CALL) {
        value_set_number(add_map(list), "list", 5);
        value_set_text(add_map(list), "value", t->from);
        value_set_text(add_map(list), "value", t->to);
        value_set_number(add_map(list), "value", t->amount);
        value_set_text(add_map(list), "value", t->receipt);
        value_set_number(add_map(list), "value", (double)t->number);
        value_set_text(arguments, "procedure", "transfer");
    } else {
        add_write(list, TXN_WRITE_ADD, t->from, -t->amount);
        add_write(list, TXN_WRITE_ADD, t->to, t->amount);
        add_write(list, TXN_WRITE_PUT, t->receipt, (int64_t)t->number);
        value_put_list(value_set(arguments, "checks"));
    }
    value_set_text(arguments, "namespace", "bank");
    c->command = sim_command_start(c->load->cluster, side_random_server(c->load),
                                   c->a.kind == CALL ? "txn.call" : "txn.commit", arguments);
    c->a.unsent = 0;
}

static void start(struct client *c, enum kind kind, bool may_use_console)
{
    c->a = (struct action){ .kind = kind,
                            .is_running = true,
                            .unsent = 1,
                            .outcome = SIM_CLIENT_NOT_DONE,
                            .began = bank_now(c->load) };
    value_free(c->result);
    c->result = NULL;
    if (kind > CALL) {
        c->a.reverse = draw(c, 2);
        return;
    }
    c->a.transfer = bank_begin(c->load);
    if (may_use_console && draw(c, 4) == 0) {
        send_command(c);
        return;
    }
    c->a.has_reads = kind == TRANSFER && draw(c, 3) == 0;
    c->a.has_key = draw(c, 4) != 0;
    c->a.unsent += c->a.has_key ? draw(c, 4) : 0;
}

/* ---- Responses ---- */

static struct bytes text_of(const struct value *map, const char *name)
{
    return value_get_bytes(map, name, BYTES(""));
}

static uint64_t number_of(const struct value *map, const char *name)
{
    return (uint64_t)bank_number(text_of(map, name));
}

/* `row` NULL: the account is absent. Returns its balance. */
static int64_t check_row(struct client *c, unsigned key, const struct value *row)
{
    return bank_check_read(c->load, &c->a.began, key, number_of(row, "version"),
                           text_of(row, "value"));
}

/* Checks the rows that follow the first `*passed` accounts, and returns their sum. */
static int64_t check_page(struct client *c, const struct value *page, unsigned *passed)
{
    const struct value *rows = value_get(page, "rows");
    bool is_last = !value_get_bool(page, "more", false);
    int64_t sum = 0;
    size_t i = 0;
    for (; *passed < BANK_ACCOUNTS && (i < rows->count || is_last); ++*passed) {
        unsigned key = c->a.reverse ? BANK_ACCOUNTS - 1 - *passed : *passed;
        bool is_shown = i < rows->count && bank_key_of(text_of(&rows->items[i], "key")) == key;
        sum += check_row(c, key, is_shown ? &rows->items[i++] : NULL);
    }
    if (i < rows->count)
        side_fail(c->load, "a page shows a row twice, out of order or outside its range");
    return sum;
}

static void check_events(struct client *c, const struct value *json)
{
    const struct value *events = value_get(json, "events");
    if (c->mark == 0)
        c->watched.seen = bank_now(c->load);
    c->watched.shown = (struct bank_moment){ 0 };
    for (size_t i = 0; i < events->count; i++) {
        const struct value *e = &events->items[i];
        bank_check_event(c->load, &c->watched, text_of(e, "key"), number_of(e, "version"),
                         text_of(e, "value"), value_get_bool(json, "catch_up", false));
    }
    c->mark = number_of(json, "mark");
    (void)bank_check_mark(c->load, &c->watched, c->mark & ~UNFINISHED);
}

/* Takes `json`. */
static void check_result(struct client *c, struct value *json)
{
    struct action *a = &c->a;
    if ((a->kind == AUDIT || a->has_reads) &&
        check_page(c, value_get(json, "reads")->items, &(unsigned){ 0 }) != 0)
        side_fail(c->load, "a transaction has seen a wrong sum");
    if (a->kind <= CALL && c->result != NULL && !value_equal(json, c->result))
        side_fail(c->load, "a repeat of transfer %zu has another result", a->transfer.number);
    if (a->kind == GET)
        (void)check_row(c, /* key */ 0, json);
    if (a->kind == WATCH)
        check_events(c, json);
    if (a->kind == SCAN) {
        (void)check_page(c, json, &a->key);
        a->unsent = value_get_bool(json, "more", false);
    }
    value_free(c->result);
    c->result = json;
    a->outcome = SIM_CLIENT_DONE;
    c->load->checked++;
}

static void check_response(struct client *c, unsigned status, struct bytes body)
{
    struct action *a = &c->a;
    struct value *json = NULL;
    if (value_from_json(body, &json, &(struct err){ 0 }) != ERR_OK) {
        side_fail(c->load, "a response is no JSON");
    } else if (status == 200 || (status == 404 && a->kind == GET)) {
        check_result(c, json);
        return;
    } else if (status == 500 || status == 504) {
        a->outcome = a->outcome == SIM_CLIENT_DONE ? a->outcome : SIM_CLIENT_UNDETERMINED;
    } else if (status == 410 && a->kind == WATCH) {
        c->mark = 0;
    } else if (status != 503 && status != 507 &&
               !(a->kind == CALL && (status == 404 || status == 408 /* in line */ ||
                                     (status == 409 && a->transfer.amount == 0)))) {
        side_fail(c->load, "a %s gets %u: %.*s", kind_names[a->kind], status, (int)body.len,
                  body.data);
    }
    value_free(json);
}

static void poll_copy(struct client *c, struct copy *copy)
{
    struct buf body = { 0 };
    unsigned status = node_sim_http_poll(copy->call, &body);
    if (status == 0)
        return;
    node_sim_http_free(copy->call);
    copy->call = NULL;
    sim_cluster_trace(c->load->cluster, "side", "http %s %zu at n%u -> %u %.*s",
                      kind_names[c->a.kind], c->a.transfer.number, copy->node + 1, status,
                      (int)body.len - 1, body.data);
    check_response(c, status, buf_bytes(&body));
    buf_free(&body);
}

static void end_command(struct client *c)
{
    const struct sim_command *command = c->command;
    const struct value *values = value_get(command->result, "values");
    size_t number = c->a.transfer.number;
    err_t rc = command->rc;
    bool is_done = rc == ERR_OK && (c->a.kind == TRANSFER ||
                                    bytes_equal(text_of(command->result, "code"), BYTES("OK")));
    sim_cluster_trace(c->load->cluster, "side", "console %s %zu -> %s %s", kind_names[c->a.kind],
                      number, err_name(rc), command->error);
    if (rc == ERR_INVALID_ARGUMENT || rc == ERR_UNIMPLEMENTED)
        side_fail(c->load, "a %s of the console fails: %s", kind_names[c->a.kind], command->error);
    if (is_done && c->a.kind == CALL &&
        (values == NULL || (size_t)values->items[0].number != number))
        side_fail(c->load, "transfer %zu of the console has the result of another", number);
    c->a.outcome = is_done || rc == ERR_RESULT_LOST ? SIM_CLIENT_DONE
                   : rc == ERR_UNDETERMINED         ? SIM_CLIENT_UNDETERMINED
                                                    : SIM_CLIENT_NOT_DONE;
    c->load->checked += is_done;
    sim_command_free(c->command);
    c->command = NULL;
}

/* ---- The load ---- */

static void step(struct client *c)
{
    if (c->command != NULL && sim_command_has_ended(c->command))
        end_command(c);
    bool waits = c->command != NULL;
    for (struct copy *copy = c->copies; copy < c->copies + COPIES; copy++) {
        if (copy->call != NULL && is_running(c->load->cluster, copy->node))
            poll_copy(c, copy);
        if (copy->call == NULL && c->a.unsent > 0 && draw(c, 2) == 0)
            send_copy(c, copy);
        waits |= copy->call != NULL;
    }
    c->a.is_running = waits || c->a.unsent > 0;
    if (!c->a.is_running && c->a.kind <= CALL)
        bank_end(c->load, &c->a.transfer, c->a.outcome);
}

static void act(struct side_load *load)
{
    struct clients *s = container_of(load, struct clients, load);
    bool starts = load->all->is_short || prng_chance(&load->prng, 1, load->all->is_dense ? 16 : 64);
    bank_step(load);
    for (struct client *c = s->all; c < s->all + CLIENTS; c++) {
        c->load = load;
        if (!c->a.is_running && starts)
            start(c, draw(c, KINDS + 2) % KINDS, /* may_use_console */ true);
        if (c->a.is_running)
            step(c);
    }
}

/* Runs the cluster until the client's action has ended. False: the run has failed. */
static bool wait_for(struct side_load *load, struct client *c, uint64_t until)
{
    c->load = load;
    while (c->a.is_running && load->all->error[0] == '\0') {
        if (sim_cluster_now(load->cluster) > until)
            side_fail(load, "after all faults ended, no %s succeeds", kind_names[c->a.kind]);
        sim_cluster_run(load->cluster, 20 * MS);
        bank_step(load);
        step(c);
    }
    return load->all->error[0] == '\0';
}

static void finish(struct side_load *load)
{
    struct clients *s = container_of(load, struct clients, load);
    uint64_t until = sim_cluster_now(load->cluster) + FINISH_NS;
    sim_cluster_give_time(load->cluster);
    for (struct client *c = s->all; c < s->all + CLIENTS; c++)
        (void)wait_for(load, c, until);
    for (enum kind kind = 0; kind < KINDS && load->all->error[0] == '\0'; kind++)
        do
            start(s->all, kind, /* may_use_console */ false);
        while (wait_for(load, s->all, until) && s->all->a.outcome != SIM_CLIENT_DONE);
    bank_finish(load);
}

static void free_clients(struct side_load *load)
{
    struct clients *s = container_of(load, struct clients, load);
    for (struct client *c = s->all; c < s->all + CLIENTS; c++) {
        for (unsigned i = 0; i < COPIES; i++)
            node_sim_http_free(c->copies[i].call);
        sim_command_free(c->command);
        value_free(c->result);
    }
}

const struct side_ops side_http = { .size = sizeof(struct clients),
                                    .pause_ns = 20 * MS,
                                    .act = act,
                                    .finish = finish,
                                    .free = free_clients };

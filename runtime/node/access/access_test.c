/* Tests the access checks and the audit log on a whole node in a simulated world. */
#include "access.h"

#include <stdio.h>
#include <stdlib.h>

#include "audit.h"
#include "base/container.h"
#include "base/password.h"
#include "base/pb.h"
#include "base/test.h"
#include "env/env_ops.h"
#include "net/status.h"
#include "commands/table.h"
#include "node/command.h"
#include "node_int.h"
#include "pd/audit.h"
#include "pd/version.h"
#include "sim_world/disk.h"
#include "sim_world/world.h"
#include "storage/engine_mem.h"

struct fixture {
    struct sim_disk *disk;
    struct sim_world *world;
    struct config config;
    struct node_options options;
    struct node *node;
    struct node_cluster_request request;
    bool done;
};

static void command_done(struct node_cluster_request *request)
{
    container_of(request, struct fixture, request)->done = true;
    value_free(request->result);
}

/* Returns the arguments in `words`, such as "name=bob right=read". The caller frees them with value_put_nil(). */
static struct value arguments_of(const char *words)
{
    struct value arguments = { 0 };
    char text[200];
    snprintf(text, sizeof text, "%s", words);
    value_put_map(&arguments);
    for (char *save, *word = strtok_r(text, " ", &save); word != NULL;
         word = strtok_r(NULL, " ", &save)) {
        char *equals = strchr(word, '=');
        *equals = '\0';
        value_put_text(value_set(&arguments, word), equals + 1);
    }
    return arguments;
}

/* Runs a command as the console does. */
static err_t run_command(struct fixture *f, const char *command, const char *words)
{
    struct value arguments = arguments_of(words);
    f->done = false;
    f->request = (struct node_cluster_request){ .done = command_done };
    node_cluster_run(f->node, command, &arguments, &f->request);
    for (int i = 0; i < 100000 && !f->done; i++)
        CHECK(sim_world_turn(f->world));
    CHECK(f->done);
    /* the access checks know new users only after the next heartbeat */
    sim_world_run_for(f->world, UINT64_C(2000000000));
    value_put_nil(&arguments);
    return f->request.rc;
}

/* Opens a node, and waits until it is the PD leader and has the list of users, which is empty. */
static struct fixture *fixture_new(void)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    enum node_exit code;
    f->disk = sim_disk_new(1);
    f->world = sim_world_new(1, f->disk);
    config_defaults(&f->config);
    strcpy(f->config.data_dir, "/store");
    strcpy(f->config.address, "127.0.0.1:7700");
    f->config.http.address[0] = 0;
    f->config.storage.ballast_bytes = 8 << 10;
    f->options = (struct node_options){ .env = sim_world_env(f->world),
                                        .engine = &engine_mem,
                                        .config = &f->config,
                                        .version = "test",
                                        .without_scripts = true };
    CHECK_OK(node_init(&f->options, &e), e);
    CHECK_OK(node_open(&f->options, &f->node, &code, &e), e);
    for (int i = 0; i < 100 && !pd_is_leader(node_pd(f->node)); i++)
        sim_world_run_for(f->world, UINT64_C(100000000));
    CHECK(pd_is_leader(node_pd(f->node)));
    sim_world_run_for(f->world, UINT64_C(2000000000));
    return f;
}

static void fixture_free(struct fixture *f)
{
    node_close(f->node);
    sim_world_close(f->world);
    sim_disk_free(f->disk);
    free(f);
}

/* ---- Callers and requests ----------------------------------------------------------------- */

/* The table `methods` names these callers by their letters. */
static const struct {
    char letter;
    struct env_peer peer;
    uint64_t store;    /* its id, if it is a store or gateway; 0: a client */
    bool checks_users; /* it checks the rights of its own clients */
} callers[] = {
    /* a client on this machine */
    { 'L', { .address = "127.0.0.1:5" }, 0, false },
    /* a client with the certificate of a store */
    { 'N', { "10.0.0.9:5", .has_certificate = true, .is_node = true, .name = "n" }, 0, false },
    /* a store */
    { 'S', { "10.0.0.9:5", .has_certificate = true, .is_node = true, .name = "n" }, 7, true },
    /* the users of make_users() */
    { 'a', { "10.0.0.1:5", .has_certificate = true, .name = "admin" }, 0, false },
    { 'w', { "10.0.0.1:5", .has_certificate = true, .name = "writer" }, 0, false },
    { 'r', { "10.0.0.1:5", .has_certificate = true, .name = "reader" }, 0, false },
    /* may write the keys that begin with a/ */
    { 'p', { "10.0.0.1:5", .has_certificate = true, .name = "prefix" }, 0, false },
    { 'o', { "10.0.0.1:5", .has_certificate = true, .name = "operator" }, 0, false },
    { 'y', { "10.0.0.1:5", .has_certificate = true, .name = "policy" }, 0, false },
    { 'u', { "10.0.0.1:5", .has_certificate = true, .name = "auditor" }, 0, false },
    { 'b', { "10.0.0.1:5", .has_certificate = true, .name = "backup" }, 0, false },
    /* these callers have no rights */
    { '1', { "10.0.0.1:5", .has_certificate = true, .name = "stranger" }, 0, false },
    { '2', { "10.0.0.1:5", .has_certificate = true, .name = "" }, 0, false },
    { '3', { "10.0.0.1:5", .has_certificate = false }, 0, false },
    /* a store of an earlier version, which does not check users */
    { '4', { "10.0.0.9:5", .has_certificate = true, .is_node = true }, 7, false },
    /* a gateway */
    { 'G',
      { "10.0.0.9:5", .has_certificate = true, .is_node = true, .is_gateway = true, .name = "g" },
      8,
      true },
    /* a client with the certificate of a gateway */
    { '5',
      { "10.0.0.9:5", .has_certificate = true, .is_node = true, .is_gateway = true,
        .name = "admin" },
      0,
      false },
};

static const struct {
    uint16_t method;
    /* letters from the table `callers`: who may call the method when there are users */
    const char *allowed;
} methods[] = {
    { NET_JOIN, "LNSGawrpoyub12345" },          /* its handler requires a node's certificate */
    { NET_JOIN_BY_TOKEN, "LNSGawrpoyub12345" }, /* its handler checks the token */
    { NET_LOGIN, "LNSGawrpoyub12345" },         /* its handler checks the password */
    { NET_RAW_PUT, "LNSGawp" },
    { NET_RAW_GET, "LNSGawrp" },
    { NET_RAW_DELETE, "LNSGawp" },
    { NET_RAW_SCAN, "LNSGawrp" },
    { NET_CAS, "LNSGawp" },
    { NET_CAS_GET, "LNSGawrp" },
    { NET_CAS_DELETE, "LNSGawp" },
    { NET_CAS_SCAN, "LNSGawrp" },
    { NET_RAW_SCAN_REVERSE, "LNSGawrp" },
    { NET_CAS_SCAN_REVERSE, "LNSGawrp" },
    { NET_BATCH, "LNSGawp" },
    { NET_HASHED_WRITES, "LNSGa" }, /* runtime/net refuses it from clients */
    { NET_HASHED_SCAN, "LNSGa" },
    { NET_GET_TSO, "LNSGawrpoyub" },
    { NET_GET_NAMESPACE, "LNSGawrpoyub" },
    { NET_LIST_NAMESPACES, "LNSGawrpoyub" },
    { NET_CREATE_NAMESPACE, "LNSGao" },
    { NET_GET_REGION, "LNSGawrp" },
    { NET_STORE_HEARTBEAT, "LNSGa" },
    { NET_CREATE_TOKEN, "LNSa" },
    { NET_RENEW_CERTIFICATE, "LNSGa" },
    { NET_DRIVER_ASK, "LNSGa" },
    { NET_EVENTUAL_WRITES, "LNSa" },
    { NET_ADMIN, "LNSawrpoyub" }, /* the commands of a verb are checked one by one */
    { NET_CONSOLE_EVAL, "Nao" },
    { NET_CONSOLE_COMPLETE, "Nao" },
    { NET_APPEND_ASSERTION, "LNSGaw" }, /* needs the right to the whole namespace */
    { NET_QUERY_ASSERTIONS, "LNSGawr" },
    { NET_BACKUP_BEGIN, "LNSGab" },
    { NET_BACKUP_READ, "LNSGab" },
    { NET_BACKUP_END, "LNSGab" },
    { NET_BACKUP_STEP, "LNSGa" },
    { NET_RESTORE_ROWS, "LNSGa" },
    { NET_RESTORE_BEGIN, "LNSGa" },
    { NET_RESTORE_END, "LNSGa" },
    { NET_RAFT, "LNSa" },
    { NET_WAKE, "LNSa" },
};

/* Makes a request of `method` for the key "a/1" of namespace 1. A scan is for all keys that begin with "a/". */
static void make_request(uint16_t method, struct buf *out)
{
    struct buf request = { 0 };
    bool scans = method == NET_RAW_SCAN || method == NET_CAS_SCAN ||
                 method == NET_RAW_SCAN_REVERSE || method == NET_CAS_SCAN_REVERSE;
    buf_clear(out);
    if (method == NET_GET_REGION) {
        /* field 1: the namespace id as 4 big-endian bytes, then the key */
        pb_append_bytes(out, 1, bytes_from("\0\0\0\1a/1", 7));
        return;
    }
    pb_append_u64(&request, /* namespace */ 2, 1);
    pb_append_bytes(&request, /* key */ 3, BYTES(scans ? "a/" : "a/1"));
    if (scans)
        pb_append_bytes(&request, /* end */ 4, BYTES("a0")); /* '0' is the byte after '/' */
    if (method == NET_BATCH) {
        struct buf batch_item = { 0 };
        pb_append_item(&batch_item, /* raw_put */ 1, buf_bytes(&request));
        pb_append_item(out, /* commands */ 2, buf_bytes(&batch_item));
        buf_free(&batch_item);
    } else if (buf_append(out, buf_bytes(&request)) != ERR_OK) {
        abort();
    }
    buf_free(&request);
}

static struct net_caller caller_of(char letter)
{
    size_t i = 0;
    while (callers[i].letter != letter)
        i++;
    return (struct net_caller){ .peer = &callers[i].peer,
                                .store = callers[i].store,
                                .checks_users = callers[i].checks_users };
}

static char why[600]; /* error message of the last authorize() */

static err_t authorize(struct fixture *f, struct net_caller *caller, uint16_t method,
                       struct bytes body)
{
    why[0] = '\0';
    return node_access_authorize(f->node, caller, method, body, why, sizeof why);
}

static void make_users(struct fixture *f)
{
    CHECK_EQ(run_command(f, "user.create", "name=admin"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=writer"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=reader"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=prefix"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=operator"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=writer right=write namespace=default"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=reader right=read namespace=*"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=prefix right=write namespace=default prefix=a/"),
             ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=operator right=operate"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=policy"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=policy right=policy"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=auditor"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=auditor right=audit"), ERR_OK);
    CHECK_EQ(run_command(f, "user.create", "name=backup"), ERR_OK);
    CHECK_EQ(run_command(f, "user.grant", "name=backup right=backup"), ERR_OK);
}

/* ---- Tests -------------------------------------------------------------------------------- */

/* The rules of a cluster without users, for methods[m]. A gateway may call only the methods that are marked 'G'. A
 * console needs a certificate, and a caller that is not a store. Everything else is allowed. */
static bool is_allowed_without_users(size_t m, const struct net_caller *caller)
{
    if (caller->peer->is_gateway)
        return strchr(methods[m].allowed, 'G') != NULL;
    if (methods[m].method == NET_CONSOLE_EVAL || methods[m].method == NET_CONSOLE_COMPLETE)
        return caller->peer->has_certificate && caller->store == 0;
    return true;
}

TEST(access_of_every_method_for_every_caller)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 };
    for (int with_users = 0; with_users < 2; with_users++) {
        if (with_users)
            make_users(f);
        for (size_t m = 0; m < sizeof methods / sizeof *methods; m++)
            for (size_t i = 0; i < sizeof callers / sizeof *callers; i++) {
                struct net_caller caller = caller_of(callers[i].letter);
                bool want = with_users ? strchr(methods[m].allowed, callers[i].letter) != NULL
                                       : is_allowed_without_users(m, &caller);
                make_request(methods[m].method, &body);
                err_t rc = authorize(f, &caller, methods[m].method, buf_bytes(&body));
                if ((rc == ERR_OK) != want || (rc != ERR_OK && rc != ERR_PERMISSION_DENIED))
                    fail_msg("method 0x%04x of caller %c: %s %s", (unsigned)methods[m].method,
                             callers[i].letter, err_name(rc), why);
                CHECK((rc == ERR_OK) == (why[0] == '\0'));
            }
    }
    buf_free(&body);
    fixture_free(f);
}

TEST(callers_that_are_no_users_have_the_limits_of_strangers)
{
    struct fixture *f = fixture_new();
    struct net_caller unknown = caller_of('1');
    CHECK(!node_access_has_no_rights(f->node, &unknown));
    make_users(f);
    for (size_t i = 0; i < sizeof callers / sizeof *callers; i++) {
        struct net_caller caller = caller_of(callers[i].letter);
        CHECK_EQ(node_access_has_no_rights(f->node, &caller),
                 strchr("12345", callers[i].letter) != NULL);
    }
    CHECK(node_access_has_no_rights(f->node, &unknown));
    CHECK_EQ(run_command(f, "user.create", "name=stranger"), ERR_OK);
    CHECK(!node_access_has_no_rights(f->node, &unknown));
    fixture_free(f);
}

TEST(large_admin_requests_need_the_right_operate)
{
    static const uint8_t body[(32 << 10) + 1];
    struct fixture *f = fixture_new();
    make_users(f);
    for (const char *letter = "aowryu"; *letter != '\0'; letter++) {
        struct net_caller caller = caller_of(*letter);
        CHECK_EQ(authorize(f, &caller, NET_ADMIN, bytes_from(body, sizeof body - 1)), ERR_OK);
        CHECK_EQ(authorize(f, &caller, NET_ADMIN, bytes_from(body, sizeof body)),
                 strchr("ao", *letter) != NULL ? ERR_OK : ERR_PERMISSION_DENIED);
    }
    fixture_free(f);
}

static FILE *open_source(const char *path)
{
    char full[4096];
    const char *source = getenv("FLOTILLA_SOURCE");
    snprintf(full, sizeof full, "%s/%s", source != NULL ? source : ".", path);
    FILE *in = fopen(full, "r");
    if (in == NULL)
        fail_msg("cannot read %s (set FLOTILLA_SOURCE)", full);
    return in;
}

TEST(access_table_above_has_every_method)
{
    FILE *in = open_source("runtime/net/method.h");
    char line[400];
    unsigned number, count = 0;
    while (fgets(line, sizeof line, in) != NULL) {
        const char *at = strstr(line, "= 0x");
        if (at == NULL || sscanf(at, "= 0x%x", &number) != 1)
            continue;
        if (number == NET_HELLO) /* runtime/net answers it before any check of rights */
            continue;
        size_t m = 0;
        while (m < sizeof methods / sizeof *methods && methods[m].method != number)
            m++;
        if (m == sizeof methods / sizeof *methods)
            fail_msg("method 0x%04x is not in the table of this test", number);
        count++;
    }
    fclose(in);
    CHECK_EQ(count, sizeof methods / sizeof *methods);
}

/* Checks that commands/rows.inc has every command in the file `path`. A command is the text between `before` and
 * `quote`. Returns the number of commands. */
static unsigned check_commands(const char *path, const char *before, char quote)
{
    FILE *in = open_source(path);
    char line[4000];
    unsigned count = 0;
    while (fgets(line, sizeof line, in) != NULL)
        for (char *at = strstr(line, before); at != NULL; at = strstr(at, before)) {
            char *name = at + strlen(before), *end = strchr(name, quote);
            if (end == NULL)
                break;
            *end = '\0';
            if (node_command_find(node_commands, BYTES(name)) == NULL)
                fail_msg("%s: no right is declared for the command %s", path, name);
            count++;
            at = end + 1;
        }
    fclose(in);
    return count;
}

TEST(access_is_declared_for_every_command_of_the_console)
{
    CHECK(check_commands("lua/console.lua", "host.call('", '\'') > 5);
    CHECK(node_command_find(node_commands, BYTES("new.command")) == NULL);
}

TEST(access_changes_on_an_open_connection)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 };
    make_users(f);
    struct net_caller writer = caller_of('w');
    make_request(NET_RAW_PUT, &body);
    CHECK_EQ(authorize(f, &writer, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    CHECK_EQ(run_command(f, "user.revoke", "name=writer right=write namespace=default"), ERR_OK);
    CHECK_EQ(authorize(f, &writer, NET_RAW_PUT, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(why, "flotilla user grant writer write -n default");
    CHECK_EQ(authorize(f, &writer, NET_RAW_GET, buf_bytes(&body)), ERR_OK);
    CHECK_EQ(run_command(f, "user.remove", "name=writer"), ERR_OK);
    CHECK_EQ(authorize(f, &writer, NET_RAW_GET, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(why, "there is no user \"writer\"");
    buf_free(&body);
    fixture_free(f);
}

/* Sets `*user` to true if a record of the audit log has the hash of a password. */
static void find_password_hash(void *user, const struct pd_audit_record *r,
                               const struct digest *hash)
{
    (void)hash;
    *(bool *)user = *(bool *)user || memmem(r->what.data, r->what.len, "argon2", 6) != NULL;
}

/* When a password changes, those who have logged in with it lose their access. The certificate of the same user stays
 * valid. */
TEST(access_by_a_password_ends_when_it_changes)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 };
    struct err e = { 0 };
    char with_hash[200];
    bool has_hash = false;
    make_users(f);
    const struct pd_users *users = &node_pd_client_metadata(f->node->pd_client)->users;
    snprintf(with_hash, sizeof with_hash, "name=writer password_hash=%s", password_hash_of_nobody);
    CHECK_EQ(run_command(f, "user.password", "name=writer password_hash=secret"),
             ERR_INVALID_ARGUMENT);
    CHECK_EQ(run_command(f, "user.password", with_hash), ERR_OK);
    struct net_caller certificate = caller_of('w'), login = caller_of('w');
    login.login = pd_user_password_id(pd_users_find(users, BYTES("writer")));
    CHECK(login.login != 0);
    make_request(NET_RAW_PUT, &body);
    CHECK_EQ(authorize(f, &login, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    CHECK_EQ(authorize(f, &login, NET_CREATE_NAMESPACE, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    CHECK(!login.login_ended); /* the user only lacks a right */
    /* a grant does not change the password, so the login stays valid */
    CHECK_EQ(run_command(f, "user.grant", "name=writer right=audit"), ERR_OK);
    CHECK_EQ(authorize(f, &login, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    /* without a hash, the command removes the password */
    CHECK_EQ(run_command(f, "user.password", "name=writer"), ERR_OK);
    CHECK_EQ(authorize(f, &login, NET_RAW_PUT, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(why, "password of \"writer\" was changed");
    CHECK(login.login_ended);
    CHECK_EQ(authorize(f, &certificate, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    /* the hash has not got into the audit log */
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 100,
                           find_password_hash, &has_hash, &e),
             e);
    CHECK(!has_hash);
    buf_free(&body);
    fixture_free(f);
}

/* A client has logged in with a password, and then the last user was removed. That client may do nothing, although in a
 * cluster without users a client with a certificate may do everything. */
TEST(access_by_a_password_ends_with_the_last_user)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 };
    struct net_caller certificate = caller_of('w'), login = caller_of('w');
    login.login = 1; /* the id of some password */
    make_request(NET_RAW_PUT, &body);
    CHECK_EQ(authorize(f, &certificate, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    CHECK_EQ(authorize(f, &login, NET_RAW_PUT, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    buf_free(&body);
    fixture_free(f);
}

/* The check and the handler decode a request separately. If a field occurs twice, they could use different values, so
 * the check must refuse such a request. */
TEST(access_refuses_requests_with_a_field_twice_and_batches_with_a_forbidden_key)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 }, batch_item = { 0 }, command = { 0 };
    make_users(f);
    struct net_caller prefix = caller_of('p');
    /* a second namespace (field 2), or a second key (field 3) */
    for (uint32_t field = 2; field <= 3; field++) {
        make_request(NET_RAW_PUT, &body);
        if (field == 2)
            pb_append_u64(&body, 2, 5);
        else
            pb_append_bytes(&body, 3, BYTES("c"));
        CHECK_EQ(authorize(f, &prefix, NET_RAW_PUT, buf_bytes(&body)), ERR_INVALID_ARGUMENT);
    }
    make_request(NET_RAW_SCAN, &body);
    pb_append_u64(&body, 5, 1); /* "unbounded", although the scan has an end */
    CHECK_EQ(authorize(f, &prefix, NET_RAW_SCAN, buf_bytes(&body)), ERR_INVALID_ARGUMENT);
    make_request(NET_RAW_SCAN, &body);
    body.len -= 4; /* removes the end */
    CHECK_EQ(authorize(f, &prefix, NET_RAW_SCAN, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(why, "keys that begin with \"a/\"");
    /* a batch with an allowed put, and a delete of the key "c", which is outside the user's prefix */
    make_request(NET_BATCH, &body);
    pb_append_u64(&command, /* namespace */ 2, 1);
    pb_append_bytes(&command, /* key */ 3, BYTES("c"));
    pb_append_item(&batch_item, /* raw_delete */ 2, buf_bytes(&command));
    pb_append_item(&body, /* commands */ 2, buf_bytes(&batch_item));
    CHECK_EQ(authorize(f, &prefix, NET_BATCH, buf_bytes(&body)), ERR_PERMISSION_DENIED);
    /* a truncated batch must not crash the check */
    for (size_t len = 1; len < body.len; len++)
        (void)authorize(f, &prefix, NET_BATCH, bytes_from(body.data, len));
    buf_free(&body);
    buf_free(&batch_item);
    buf_free(&command);
    fixture_free(f);
}

TEST(access_waits_for_the_users_on_a_node_that_does_not_know_them_yet)
{
    struct fixture *f = fixture_new();
    struct buf body = { 0 };
    struct err e = { 0 };
    struct pd_metadata *m = NULL;
    const struct pd_metadata *known = node_pd_client_metadata(f->node->pd_client);
    memcpy(&m, &known, sizeof m); /* removes const: the test changes the metadata */
    struct net_caller writer = caller_of('w'), local = caller_of('L'), store = caller_of('S');
    make_request(NET_RAW_PUT, &body);
    m->users_known = false;
    strcpy(f->node->config.tls.cert_file, "node.crt"); /* without TLS there can be no users */
    CHECK_EQ(authorize(f, &writer, NET_RAW_PUT, buf_bytes(&body)), ERR_SERVER_IS_BUSY);
    CHECK_EQ(authorize(f, &local, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    CHECK_EQ(authorize(f, &store, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    f->node->config.allow_remote = true;
    CHECK_EQ(node_access_check_remote_http(f->node, &e), ERR_SERVER_IS_BUSY);
    f->node->config.allow_remote = false;
    m->users_known = true;
    CHECK_EQ(authorize(f, &writer, NET_RAW_PUT, buf_bytes(&body)), ERR_OK);
    buf_free(&body);
    fixture_free(f);
}

/* HTTP has no certificates. So other machines may use assertions over HTTP only with the option `allow_remote`, and
 * only while there are no users. */
TEST(access_over_http_from_other_machines_needs_allow_remote)
{
    struct fixture *f = fixture_new();
    struct err e = { 0 };
    strcpy(f->node->config.tls.cert_file, "node.crt");
    CHECK_EQ(node_access_check_remote_http(f->node, &e), ERR_PERMISSION_DENIED);
    CHECK_CONTAINS(e.msg, "allow_remote");
    f->node->config.allow_remote = true;
    CHECK_EQ(node_access_check_remote_http(f->node, &e), ERR_OK);
    make_users(f);
    CHECK_EQ(node_access_check_remote_http(f->node, &e), ERR_PERMISSION_DENIED);
    fixture_free(f);
}

/* Returns how many users a node knows right after its start, from its own files. -1: it must first get the list from
 * the PD leader. */
static int users_after_start(struct fixture *f)
{
    struct node_pd_client *client;
    struct err e = { 0 };
    CHECK_OK(node_pd_client_open(f->node, &client, &e), e);
    const struct pd_metadata *m = node_pd_client_metadata(client);
    int count = m->users_known ? (int)m->users.count : -1;
    node_pd_client_close(client);
    return count;
}

TEST(access_users_known_at_a_start_after_a_recovery_or_an_upgrade)
{
    struct fixture *f = fixture_new();
    struct storage_ident *ident = NULL;
    const struct storage_ident *own = storage_ident(f->node->store);
    struct err e = { 0 };
    memcpy(&ident, &own, sizeof ident); /* removes const: the test changes the version */
    make_users(f);
    CHECK_OK(node_pd_client_save_stores(f->node->pd_client, &e), e); /* as a recovery does */
    CHECK_EQ(users_after_start(f), 8);
    /* as after an upgrade: the file has no list of users */
    CHECK_OK(env_write_file(f->options.env, "/store/STORES", BYTES(""), &e), e);
    CHECK_EQ(users_after_start(f), -1);
    /* The first user is created only after all stores have raised `min_version` to PD_VERSION_USERS. This store has
     * not, so it knows that there are no users. */
    ident->min_version = PD_VERSION_USERS - 1;
    CHECK_EQ(users_after_start(f), 0);
    /* The first user can be created whatever a gateway's `min_version` is. So a gateway must wait for the list. */
    strcpy(f->node->config.role, "gateway");
    CHECK_EQ(users_after_start(f), -1);
    strcpy(f->node->config.role, "store");
    fixture_free(f);
}

static void count_refused_backups(void *user, const struct pd_audit_record *r,
                                  const struct digest *hash)
{
    (void)hash;
    *(int *)user += bytes_equal(r->what, BYTES("backup")) && bytes_equal(r->who, BYTES("writer")) &&
                    bytes_starts_with(r->result, BYTES("PERMISSION_DENIED"));
}

TEST(access_to_backups_is_recorded)
{
    struct fixture *f = fixture_new();
    struct net_caller writer = caller_of('w');
    struct err e = { 0 };
    int refused = 0, recorded = 0;
    make_users(f);
    CHECK_EQ(authorize(f, &writer, NET_BACKUP_BEGIN, BYTES("")), ERR_PERMISSION_DENIED);
    sim_world_run_for(f->world, UINT64_C(2000000000));
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 100,
                           count_refused_backups, &refused, &e),
             e);
    CHECK_EQ(refused, 1);
    /* the methods that begin a backup or restore are recorded when they are allowed, too */
    for (unsigned i = 0; i < f->node->calls.count; i++) {
        const struct node_method *m = f->node->calls.served[i].method;
        recorded += m->audit == AUDIT_ALWAYS &&
                    (strcmp(m->name, "BackupBegin") == 0 || strcmp(m->name, "RestoreBegin") == 0);
    }
    CHECK_EQ(recorded, 2);
    fixture_free(f);
}

static void record_creation(struct fixture *f, const struct env_peer *peer, err_t rc,
                            const char *error)
{
    const struct net_caller caller = { .peer = peer };
    node_audit_request(f->node->audit,
                       node_calls_find(&f->node->calls, NET_CREATE_NAMESPACE)->method,
                       &(struct net_request){ .caller = &caller }, rc, error);
}

static void count_creations(void *user, const struct pd_audit_record *r, const struct digest *hash)
{
    (void)hash;
    *(int *)user += bytes_starts_with(r->what, BYTES("namespace.create"));
}

TEST(audit_log_has_few_records_of_commands_that_fail)
{
    struct fixture *f = fixture_new();
    struct env_peer peer = { .name = "writer" };
    struct err e = { 0 };
    int records = 0;
    /* of a burst of failures, the first ten are recorded */
    for (int i = 0; i < 30; i++)
        record_creation(f, &peer, ERR_ALREADY_EXISTS, NULL);
    sim_world_run_for(f->world, UINT64_C(2000000000));
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 100,
                           count_creations, &records, &e),
             e);
    CHECK_EQ(records, 10);
    /* then one failure a minute, for an hour: one in five minutes is recorded */
    for (int minute = 0; minute < 60; minute++) {
        sim_world_run_for(f->world, UINT64_C(60000000000));
        record_creation(f, &peer, ERR_ALREADY_EXISTS, NULL);
    }
    records = 0;
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 100,
                           count_creations, &records, &e),
             e);
    /* The log has a fixed size, so it gets only some of the failed commands. Otherwise somebody without rights could
     * push all other records out of it. */
    CHECK(records >= 20 && records <= 22);
    fixture_free(f);
}

/* Copies the result of a record. Called only for the newest one. */
static void keep_result(void *user, const struct pd_audit_record *r, const struct digest *hash)
{
    (void)hash;
    snprintf(user, 300, "%.*s", (int)r->result.len, (const char *)r->result.data);
}

/* Commands end faster than the PD leader saves their records, and the queue overflows. The audit log must say how many
 * records were dropped. Otherwise a user with rights could hide a command by sending many others first. */
TEST(audit_log_says_how_many_commands_have_no_record)
{
    struct fixture *f = fixture_new();
    struct env_peer peer = { .name = "operator" };
    struct err e = { 0 };
    char result[300] = "";
    for (int i = 0; i < 1007; i++) /* the queue has room for 1000 */
        record_creation(f, &peer, ERR_OK, NULL);
    sim_world_run_for(f->world, UINT64_C(60000000000));
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 1,
                           keep_result, result, &e),
             e);
    CHECK_CONTAINS(result, "7 commands have no record");
    fixture_free(f);
}

/* A command whose result is not known may have been done, so its record is never left out. */
TEST(audit_log_has_every_command_whose_result_is_not_known)
{
    struct fixture *f = fixture_new();
    struct env_peer peer = { .name = "operator" };
    struct err e = { 0 };
    int records = 0;
    for (int i = 0; i < 40; i++)
        record_creation(f, &peer, i < 20 ? ERR_ALREADY_EXISTS : ERR_UNDETERMINED, NULL);
    sim_world_run_for(f->world, UINT64_C(2000000000));
    CHECK_OK(pd_audit_each(storage_system(f->node->store), /* before */ 0, /* limit */ 100,
                           count_creations, &records, &e),
             e);
    CHECK_EQ(records, 10 + 20); /* the first ten failures, and all undetermined commands */
    fixture_free(f);
}

/* Checks whether `who` may run a command. `who` names the sender as in the arguments of a command (access.h). */
static err_t check_command(struct fixture *f, const char *who, const char *name)
{
    struct value arguments = { 0 };
    struct err e = { 0 };
    value_put_map(&arguments);
    value_put_text(value_set(&arguments, "who"), who);
    err_t rc = node_access_check_command(f->node, name, &arguments, &e);
    value_put_nil(&arguments);
    return rc;
}

/* Without TLS no client on another machine can be a user, so creating the first user would lock out all of them. */
TEST(access_needs_tls_before_there_are_users)
{
    struct fixture *f = fixture_new();
    CHECK_EQ(check_command(f, "console:uid 0", "user.create"), ERR_FAILED_PRECONDITION);
    CHECK_EQ(check_command(f, "console:uid 0", "user.import"), ERR_FAILED_PRECONDITION);
    CHECK_EQ(check_command(f, "console:uid 0", "namespace.create"), ERR_OK);
    strcpy(f->node->config.tls.cert_file, "node.crt");
    CHECK_EQ(check_command(f, "console:uid 0", "user.create"), ERR_OK);
    CHECK_EQ(check_command(f, "console:uid 0", "user.import"), ERR_OK);
    fixture_free(f);
}

TEST(access_to_commands_depends_on_the_sender)
{
    struct fixture *f = fixture_new();
    make_users(f);
    CHECK_EQ(check_command(f, "console:uid 0", "user.remove"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:uid 0", "user.remove"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:127.0.0.1:5", "user.remove"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:node:store1 10.0.0.1:5", "user.remove"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:10.0.0.1:5", "status"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user: 127.0.0.1:5", "status"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user:nobody 127.0.0.1:5", "status"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user:writer 10.0.0.1:5", "status"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:user:writer 10.0.0.1:5", "region.list"),
             ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user:operator 10.0.0.1:5", "region.split"), ERR_OK);
    CHECK_EQ(check_command(f, "admin:user:operator 10.0.0.1:5", "user.grant"),
             ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user:operator 10.0.0.1:5", "new.command"),
             ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command(f, "admin:user:admin 10.0.0.1:5", "new.command"), ERR_OK);
    CHECK_EQ(check_command(f, "console:uid 0", "audit.add"), ERR_UNIMPLEMENTED);
    fixture_free(f);
}

/* The letters of the users in `callers` who may run each command. Commands that use keys are tested with keys that
 * begin with "a/" in the namespace "default". */
static const struct {
    const char *name, *allowed;
} commands[] = {
    { "status", "awrpoyub" },      { "metrics", "awrpoyub" },     { "namespace.list", "awrpoyub" },
    { "store.list", "awrpoyub" },  { "policy.list", "awrpoyub" }, { "tso", "awrpoyub" },
    { "region.here", "aoy" },      { "region.list", "aoy" },      { "region.show", "aoy" },
    { "region.at", "aoy" },        { "region.check", "aoy" },     { "catalog.show", "aoy" },
    { "policy.decisions", "aoy" }, { "plan.last", "aoy" },        { "cluster.overview", "aoy" },
    { "cluster.heat", "aoy" },     { "policy.export", "ayb" },    { "policy.reload", "ay" },
    { "config.show", "ao" },       { "config.set", "ao" },        { "log.level", "ao" },
    { "log.tail", "ao" },          { "net.cut", "ao" },           { "namespace.create", "ao" },
    { "namespace.alter", "ao" },   { "assertion.reindex", "ao" }, { "store.drain", "ao" },
    { "store.set", "ao" },         { "store.serve", "ao" },       { "store.remove", "ao" },
    { "region.split", "ao" },      { "region.merge", "ao" },      { "region.move", "ao" },
    { "region.release", "ao" },    { "policy.rules", "aoy" },     { "policy.adopt", "ay" },
    { "region.cancel", "ao" },     { "region.transfer", "ao" },   { "cluster.finalize", "ao" },
    { "recover.inspect", "ao" },   { "recover.plan", "ao" },      { "recover.commit", "ao" },
    { "recover.drop", "ao" },      { "recover.restart", "ao" },   { "audit.list", "au" },
    { "audit.verify", "au" },      { "store.compact", "ao" },     { "store.compaction", "ao" },
    { "store.confirm_drop", "a" }, { "namespace.drop", "a" },     { "user.list", "a" },
    { "user.export", "ab" },       { "token.list", "a" },         { "token.revoke", "a" },
    { "store.known", "awrpoyub" }, { "user.import", "a" },        { "user.create", "a" },
    { "user.remove", "a" },        { "user.grant", "a" },         { "user.revoke", "a" },
    { "user.password", "a" },      { "cert.revoke", "a" },        { "cert.unrevoke", "a" },
    { "cert.revoked", "a" },       { "kv.get", "awrp" },          { "kv.scan", "awrp" },
    { "cas.get", "awrp" },         { "cas.scan", "awrp" },        { "assertion.query", "awr" },
    { "assertion.show", "awr" },   { "assertion.append", "aw" },  { "rights", "awrpoyub" },
};

static uint64_t count_key_requests(struct fixture *f)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < f->node->calls.count; i++) {
        const struct node_served *s = &f->node->calls.served[i];
        count += s->method->need != NEEDS_NODE ? s->latency_us.count : 0;
    }
    return count;
}

static void key_command_done(void *user, err_t rc, const char *error, struct value *result)
{
    struct fixture *f = user;
    (void)error;
    value_free(result);
    f->request.rc = rc;
    f->done = true;
}

/* Runs a command that uses keys. Returns ERR_OK if its request reaches a handler, whatever that answers. */
static err_t run_key_command(struct fixture *f, const char *name, const struct value *given)
{
    struct value *arguments = value_new(VALUE_MAP);
    uint64_t before = count_key_requests(f);
    if (strncmp(name, "assertion.", 10) != 0) {
        value_put_copy(arguments, given);
    } else { /* these refuse the arguments of other commands */
        value_put_copy(value_set(arguments, "who"), value_get(given, "who"));
        if (value_get(given, "namespace") != NULL)
            value_put_copy(value_set(arguments, "namespace"), value_get(given, "namespace"));
    }
    if (strcmp(name, "assertion.show") == 0)
        value_set_text(arguments, "id",
                       "010000000000000000000000000000000000000000000000000000000000000000");
    if (strcmp(name, "assertion.append") == 0)
        value_set_text(arguments, "json", "[]");
    f->done = false;
    node_command_run(f->node, name, arguments, key_command_done, f);
    while (!f->done)
        CHECK(sim_world_turn(f->world));
    return count_key_requests(f) > before ? ERR_OK : f->request.rc;
}

/* Checks whether the caller with this letter may run a command with the arguments `words`. */
static err_t check_command_of(struct fixture *f, char letter, const char *name, const char *words)
{
    struct value arguments = arguments_of(words);
    struct err e = { 0 };
    char who[NODE_WHO_MAX], sent_by[NODE_WHO_MAX + 8];
    node_access_describe(caller_of(letter).peer, who);
    snprintf(sent_by, sizeof sent_by, "admin:%s", who);
    value_put_text(value_set(&arguments, "who"), sent_by);
    const struct node_command *row = node_command_find(node_commands, BYTES(name));
    err_t rc = row != NULL && row->grant != NULL
                   ? run_key_command(f, name, &arguments)
                   : node_access_check_command(f->node, name, &arguments, &e);
    value_put_nil(&arguments);
    return rc;
}

TEST(access_of_every_command_for_every_right)
{
    struct fixture *f = fixture_new();
    const size_t count = sizeof commands / sizeof *commands;
    const char *name;
    size_t declared = 0;
    make_users(f);
    for (; (name = node_commands[declared].name) != NULL; declared++) {
        size_t c = 0;
        if (node_commands[declared].is_for_nodes)
            continue;
        while (c < count && strcmp(commands[c].name, name) != 0)
            c++;
        if (c == count)
            fail_msg("the command %s is not in the table of this test", name);
        for (const char *letter = "awrpoyub123"; *letter != '\0'; letter++) {
            err_t rc =
                check_command_of(f, *letter, name, "namespace=default key=a/1 from=a/ to=a0");
            if (rc !=
                (strchr(commands[c].allowed, *letter) != NULL ? ERR_OK : ERR_PERMISSION_DENIED))
                fail_msg("%s of caller %c: %s", name, *letter, err_name(rc));
        }
    }
    CHECK_EQ(declared, count + 1); /* and audit.add, which no script may run */
    fixture_free(f);
}

TEST(access_to_keys_in_a_console_needs_their_grants)
{
    struct fixture *f = fixture_new();
    make_users(f);
    CHECK_EQ(run_command(f, "namespace.create", "name=other"), ERR_OK);
    CHECK_EQ(run_command(f, "namespace.create", "name=assertions mode=assertion"), ERR_OK);
    CHECK_EQ(check_command_of(f, 'p', "kv.get", "key=a/1"), ERR_OK);
    CHECK_EQ(check_command_of(f, 'p', "kv.get", "key=b from=a/1"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'p', "kv.get", "key=a/1 namespace=other"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'p', "kv.get", "key=a/1 namespace=none"), ERR_NOT_FOUND);
    /* scans that begin before the prefix, end after it, or have no end */
    CHECK_EQ(check_command_of(f, 'p', "kv.scan", "key=a/1 to=a0"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'p', "kv.scan", "from=a/ to=b"), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'p', "kv.scan", "from=a/ to="), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'w', "kv.scan", ""), ERR_OK);
    /* Without the argument `namespace`, these commands use the namespace "assertions". The user "writer" has rights
     * only in "default". */
    CHECK_EQ(check_command_of(f, 'w', "assertion.query", ""), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'w', "assertion.show", ""), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'w', "assertion.append", ""), ERR_PERMISSION_DENIED);
    CHECK_EQ(check_command_of(f, 'r', "assertion.query", ""), ERR_OK);
    fixture_free(f);
}

/* A console can add arguments that a command ignores. They must not push the real arguments out of the audit record,
 * whose size is limited. So a long argument is shortened, and a command with too many arguments is refused. */
TEST(audit_log_shows_every_argument_of_a_long_command)
{
    struct fixture *f = fixture_new();
    struct value arguments = { 0 };
    struct buf line = { 0 };
    char padding[1000];
    memset(padding, 'x', sizeof padding);
    value_put_map(&arguments);
    value_put_bytes(value_set(&arguments, "a"), bytes_from(padding, sizeof padding));
    value_put_text(value_set(&arguments, "id"), "3");
    node_audit_print(BYTES("store.remove"), &arguments, &line);
    CHECK(line.len <= 512 && memmem(line.data, line.len, " id=3", 5) != NULL);
    make_users(f);
    CHECK_EQ(check_command_of(f, 'o', "store.remove",
                              "a= b= c= d= e= f= g= h= i= j= k= l= m= n= o= id=3"),
             ERR_INVALID_ARGUMENT);
    buf_free(&line);
    value_put_nil(&arguments);
    fixture_free(f);
}

TEST(access_records_a_rebuild_of_indexes_once)
{
    struct value *arguments = value_new(VALUE_MAP);
    const struct node_command *reindex =
        node_command_find(node_commands, BYTES("assertion.reindex"));
    CHECK(node_command_is_audited(reindex, arguments));
    value_put_text(value_set(arguments, "from"), "a later page");
    CHECK(!node_command_is_audited(reindex, arguments));
    value_free(arguments);
}

TEST_MAIN()

#include "node/machine.h"

#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/must.h"
#include "cluster/stores_file.h"
#include "config/labels.h"
#include "config/machine.h"
#include "disk/init.h"
#include "pd/machines.h"
#include "process/service.h"
#include "storage/ident.h"
#include "process/supervisor.h"
#include "tls/own_certificate.h"
#include "uv/world.h"

#define ID(x) ((unsigned long long)(x))
enum { PATH_BYTES = CONFIG_PATH_MAX + 16 };

struct directory {
    char path[CONFIG_PATH_MAX];
    uint64_t machine;           /* from MACHINE; 0: there is none */
    struct storage_ident ident; /* store_id 0: there is no readable IDENT */
    dev_t disk;
};

struct machine {
    const struct config *config;
    const char *commit;
    FILE *out;                       /* of `init` */
    struct env *env;                 /* only during with_directories() */
    uint64_t id;                     /* 0: no directory has a store */
    const struct directory *example; /* the first one with a store; NULL: none */
    unsigned index;                  /* of the store for prepare_store(), which sets `store` */
    struct config store;
    struct directory directories[CONFIG_MACHINE_STORES_MAX];
};

static const char *path_in(const char *directory, const char *name, char ret[PATH_BYTES])
{
    snprintf(ret, PATH_BYTES, "%s/%s", directory, name);
    return ret;
}

/* ---- Reading the directories --------------------------------------------------------------- */

/* A directory that cannot be read counts as missing: its disk must not keep the other stores from starting. */
static void read_directory(struct machine *m, unsigned index)
{
    struct directory *d = &m->directories[index];
    char path[PATH_BYTES];
    struct buf text = { 0 };
    struct stat st = { 0 };
    struct err ignored = { 0 };
    config_machine_store(m->config, index, &m->store);
    *d = (struct directory){ .disk = stat(m->store.data_dir, &st) == 0 ? st.st_dev : 0 };
    memcpy(d->path, m->store.data_dir, sizeof d->path);
    if (env_read_file(m->env, path_in(d->path, "MACHINE", path), 24, &text, NULL) == ERR_OK) {
        must_append(&text, bytes_from("", 1));
        d->machine = strtoull((const char *)text.data, NULL, 10);
    }
    buf_free(&text);
    if (ident_read(m->env, path_in(d->path, "IDENT", path), &d->ident, &ignored) != ERR_OK)
        d->ident.store_id = 0;
    m->example = m->example == NULL && d->ident.store_id != 0 ? d : m->example;
}

/* The first store has no file MACHINE until `init` prepares further ones. 0: another store without that file. */
static uint64_t machine_of(const struct machine *m, const struct directory *d)
{
    return d->machine == 0 && d == m->directories ? d->ident.store_id : d->machine;
}

static err_t read_directories(struct machine *m, struct err *e)
{
    m->example = NULL;
    for (unsigned i = 0; i < m->config->machine.stores; i++)
        read_directory(m, i);
    m->id = m->example != NULL ? machine_of(m, m->example) : 0;
    for (struct directory *d = m->directories; d < m->directories + m->config->machine.stores; d++)
        if (d->ident.store_id == 0)
            d->machine =
                d->machine == m->id ? m->id : 0; /* else it was prepared for other stores */
        else if (m->id == 0 || machine_of(m, d) != m->id ||
                 memcmp(d->ident.cluster_id, m->example->ident.cluster_id, STORAGE_CLUSTER_ID) != 0)
            return err_set(e, ERR_FAILED_PRECONDITION,
                           "the store in \"%s\" was not made together with \"%s\", and may have "
                           "replicas of the same regions, or belong to another cluster: replace "
                           "the wrong one by an empty directory, and run flotilla init",
                           d->path, (d == m->example ? m->directories : m->example)->path);
    return ERR_OK;
}

/* Reads the directories, calls `step` unless it is NULL, and prints its error. No thread is left afterwards, so the
 * process may fork. Returns the exit code. */
static int with_directories(struct machine *m, err_t (*step)(struct machine *m, struct err *e))
{
    struct world *world = NULL;
    struct err e = { 0 };
    mode_t mask = umask(077);
    err_t rc = node_main_check_owner(m->config, &e);
    int code = rc != ERR_OK ? NODE_EXIT_USAGE : NODE_EXIT_STORE;
    if (rc == ERR_OK && (rc = world_open(&world, &e)) == ERR_OK) {
        m->env = world_env(world);
        rc = read_directories(m, &e);
        if (rc == ERR_OK && step != NULL)
            rc = step(m, &e);
        world_close(world);
    }
    umask(mask);
    if (rc == ERR_OK)
        return NODE_EXIT_CLEAN;
    node_service_print(stderr, "flotilla: %s\n", e.msg);
    return err_is_shortage(rc) ? NODE_EXIT_FAILED : code;
}

/* ---- flotilla init ------------------------------------------------------------------------- */

static err_t prepare_directories(struct machine *m, struct err *e)
{
    char path[PATH_BYTES], text[24];
    snprintf(text, sizeof text, "%llu\n", ID(m->id));
    for (unsigned i = 0; i < m->config->machine.stores; i++) {
        const struct directory *d = &m->directories[i];
        if (d->machine != 0)
            continue;
        err_t rc = node_init_make_directories(m->env, d->path, e);
        if (rc == ERR_OK)
            rc = env_write_file(m->env, path_in(d->path, "MACHINE", path), BYTES(text), e);
        if (rc != ERR_OK && !m->config->init.if_safe)
            return rc;
        if (rc != ERR_OK) /* at each start: one disk must not keep the other stores down */
            node_service_print(stderr, "flotilla: %s\n", e->msg);
        else if (d->ident.store_id == 0)
            fprintf(m->out, "prepared %s: its store joins the cluster at the next start\n",
                    d->path);
    }
    return ERR_OK;
}

int node_machine_init(const struct config *config, FILE *out)
{
    if (config->machine.stores == 1)
        return node_init_main(config, out);
    struct machine *m = must_calloc(1, sizeof *m);
    m->config = config;
    m->out = out;
    int code = with_directories(m, NULL);
    bool is_complete = true;
    for (unsigned i = 0; i < config->machine.stores; i++)
        is_complete = is_complete && m->directories[i].machine != 0;
    config_machine_store(config, 0, &m->store);
    if (code == NODE_EXIT_CLEAN &&
        (m->example == NULL || (is_complete && m->example == m->directories)))
        code = node_init_main(&m->store, out); /* it refuses a store that exists */
    if (code == NODE_EXIT_CLEAN)
        code = with_directories(m, prepare_directories);
    free(m);
    return code;
}

/* ---- flotilla start ------------------------------------------------------------------------ */

static bool is_member(const struct machine *m, const struct pd_store *s)
{
    struct bytes label = config_labels_find(s, PD_MACHINE_LABEL);
    return s->desired_state != PD_STORE_REMOVED && label.len > 0 &&
           strtoull((const char *)label.data, NULL, 10) == m->id;
}

/* The port tells the place of a store in its machine, also after the machine has got another IP address. */
static bool have_same_port(const struct pd_store *a, const struct pd_store *b)
{
    const char *of_a = strrchr(a->address, ':'), *of_b = strrchr(b->address, ':');
    return of_a != NULL && of_b != NULL && strcmp(of_a, of_b) == 0;
}

/* True for a store of this machine that no directory has, and that no other store has replaced at its port. */
static bool is_left_out(const struct machine *m, const struct pd_metadata *known,
                        const struct pd_store *s)
{
    if (!is_member(m, s))
        return false;
    for (const struct pd_store *o = known->stores; o < known->stores + known->store_count; o++)
        if (o->id > s->id && is_member(m, o) && have_same_port(o, s))
            return false;
    for (unsigned i = 0; i < m->config->machine.stores; i++) {
        const struct pd_store *runs =
            pd_metadata_find_store(known, m->directories[i].ident.store_id);
        if (runs != NULL && have_same_port(runs, s))
            return false;
    }
    return true;
}

/* Refuses a machine that was not prepared, or whose config has too few stores. */
static err_t check_complete(struct machine *m, struct err *e)
{
    struct stores_file file;
    struct pd_metadata known = { 0 };
    struct err ignored = { 0 }; /* the store reports a damaged file */
    unsigned empty = 0, left_out = 0;
    uint64_t last = 0;
    if (m->example == NULL || m->example->machine == 0)
        return err_set(e, ERR_NOT_FOUND,
                       "\"%s\" is not prepared for machine.stores = %u: mount its disk, or run "
                       "flotilla init, which keeps the stores that exist",
                       m->config->data_dir, m->config->machine.stores);
    stores_file_init(&file, m->env, /* log */ NULL, /* lane */ NULL, m->example->path);
    if (pd_metadata_open(&known, m->env, &ignored) == ERR_OK)
        (void)!stores_file_load(&file, &known, &ignored);
    for (size_t i = 0; i < known.store_count; i++)
        if (is_left_out(m, &known, &known.stores[i]))
            left_out++, last = known.stores[i].id;
    /* A directory may replace a store if it is empty, or its own store has not registered yet. */
    for (unsigned i = 0; i < m->config->machine.stores; i++)
        empty += pd_metadata_find_store(&known, m->directories[i].ident.store_id) == NULL;
    pd_metadata_close(&known);
    if (left_out <= empty)
        return ERR_OK;
    return err_set(e, ERR_FAILED_PRECONDITION,
                   "machine.stores is %u, which leaves out store %llu of this machine: start with "
                   "the earlier number, run flotilla store drain %llu --wait and flotilla store "
                   "remove %llu, and then lower it",
                   m->config->machine.stores, ID(last), ID(last), ID(last));
}

/* Gives a new store the cluster's authority, with which it makes its own certificate. */
static err_t copy_authority(const struct machine *m, struct err *e)
{
    struct tls_directory from, to;
    struct tls_pair authority = { 0 };
    bool has_one = false;
    tls_directory_paths(m->example->path, &from);
    /* a removed store has erased its key */
    for (const struct directory *d = m->example + 1;
         d < m->directories + m->config->machine.stores && !tls_directory_can_sign(m->env, &from);
         d++) {
        if (d->ident.store_id != 0)
            tls_directory_paths(d->path, &from);
    }
    tls_directory_paths(m->store.data_dir, &to);
    err_t rc = tls_directory_has_authority(m->env, &from, &has_one, e);
    if (rc != ERR_OK || !has_one || config_has_tls(&m->store))
        return rc;
    rc = tls_directory_authority(m->env, &from, &authority, e);
    if (rc == ERR_OK)
        rc = tls_directory_save(m->env, &to, buf_bytes(&authority.certificate),
                                buf_bytes(&authority.key), /* node */ BYTES(""), e);
    tls_pair_free(&authority);
    return rc;
}

/* While the first directory is empty, a new store asks another one of the machine for the cluster. */
static void join_through_example(struct machine *m)
{
    struct config other, *c = &m->store;
    config_machine_store(m->config, (unsigned)(m->example - m->directories), &other);
    snprintf(c->cluster.join, sizeof c->cluster.join, "%s",
             other.advertise_address[0] != '\0' ? other.advertise_address : other.address);
    c->cluster.count = 0;
    c->join_token[0] = '\0';
}

/* Sets m->store to the config with which the store m->index runs, or joins. */
static err_t prepare_store(struct machine *m, struct err *e)
{
    const struct directory *d = &m->directories[m->index];
    struct config *c = &m->store;
    if (d->machine == 0)
        return err_set(e, ERR_NOT_FOUND,
                       "\"%s\" has no store of this machine: mount its disk, or make a new store "
                       "with flotilla init; then send SIGHUP (systemctl reload)",
                       d->path);
    config_machine_store(m->config, m->index, c);
    size_t len = strlen(c->cluster.labels);
    snprintf(c->cluster.labels + len, sizeof c->cluster.labels - len, "%s" PD_MACHINE_LABEL "=%llu",
             len > 0 && c->cluster.labels[len - 1] != ',' ? "," : "", ID(m->id));
    for (unsigned i = 0; i < c->machine.stores; i++)
        c->member.disk_stores += m->directories[i].disk == d->disk;
    if (d->ident.store_id != 0)
        snprintf(c->member.name, sizeof c->member.name, "%llu", ID(d->ident.store_id));
    /* a store with a damaged IDENT starts, and reports that */
    c->member.joins = node_init_check(m->env, d->path, NULL) == ERR_OK;
    if (c->member.joins && m->example != m->directories)
        join_through_example(m);
    memcpy(c->member.cluster_id, m->example->ident.cluster_id, STORAGE_CLUSTER_ID);
    return c->member.joins ? copy_authority(m, e) : ERR_OK;
}

/* Runs one store, in its own process if there are several. */
static int run_store(void *user, const struct node_supervised *child)
{
    struct machine *m = user;
    m->index = child->index;
    int code = with_directories(m, prepare_store);
    if (code == NODE_EXIT_CLEAN && m->store.member.joins) {
        code = node_init_main(&m->store, stderr);
        if (code == NODE_EXIT_CLEAN)
            code = with_directories(m, prepare_store);
    }
    /* A write may fail again, and then somebody must look at the disk again. */
    m->store.accept_panic = m->config->accept_panic && !child->is_restart;
    m->store.accept_loss = m->config->accept_loss && !child->is_restart;
    m->store.member.turns = child->turns;
    return code == NODE_EXIT_CLEAN ? node_main(&m->store, m->commit, child->ready) : code;
}

int node_machine_main(const struct config *config, const char *commit, FILE *ready)
{
    char path[PATH_BYTES];
    if (config->machine.stores == 1 &&
        access(path_in(config->data_dir, "MACHINE", path), F_OK) != 0)
        return node_main(config, commit, ready);
    struct machine *m = must_calloc(1, sizeof *m);
    m->config = config;
    m->commit = commit;
    int code = with_directories(m, check_complete);
    if (code == NODE_EXIT_CLEAN)
        code = config->machine.stores == 1
                   ? run_store(m, &(struct node_supervised){ .ready = ready })
                   : node_supervisor_run(config, run_store, m, ready);
    free(m);
    return code;
}

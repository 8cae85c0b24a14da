/* The defaults, and the check of a config. */
#include "config/config.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/amount.h"
#include "base/quotes.h"
#include "config/labels.h"

#define KIB(n) ((uint64_t)(n) << 10)
#define MIB(n) ((uint64_t)(n) << 20)

void config_defaults(struct config *config)
{
    *config = (struct config){ CONFIG_DEFAULTS };
}

double config_param_number(const struct config *c, const char *script, const char *name,
                           double otherwise)
{
    for (uint32_t i = 0; i < c->policy.params.count; i++) {
        const struct config_param *p = &c->policy.params.items[i];
        double x = p->number;
        if (strcmp(p->script, script) == 0 && strcmp(p->name, name) == 0 &&
            (p->kind == CONFIG_PARAM_NUMBER || amount_parse(BYTES(name), BYTES(p->text), &x)))
            return x;
    }
    return otherwise;
}

unsigned config_replicas(const struct config *config)
{
    /* The default must be that of lua/repair.lua. */
    return (unsigned)config_param_number(config, "repair", "replicas", 3);
}

/* Returns true if the text begins with an IPv4 loopback address. "127.example.org" is a name, and may be remote. */
static bool is_loopback_ipv4(const char *text)
{
    /* the digits and dots must be followed by ":", "]" or the end of the text: strchr() also finds the NUL */
    return strncmp(text, "127.", 4) == 0 && strchr(":]", text[strspn(text, "0123456789.")]) != NULL;
}

bool config_is_local(const char *address)
{
    return is_loopback_ipv4(address) || strncmp(address, "[::1]:", 6) == 0 ||
           (strncmp(address, "[::ffff:", 8) == 0 && is_loopback_ipv4(address + 8)) ||
           strncmp(address, "localhost:", 10) == 0 || strncmp(address, "unix:", 5) == 0;
}

bool config_has_tls(const struct config *config)
{
    return config->tls.cert_file[0] != 0;
}

bool config_needs_certificates(const struct config *c)
{
    bool remote = !config_is_local(c->address) ||
                  (c->advertise_address[0] != 0 && !config_is_local(c->advertise_address));
    for (uint32_t i = 0; i < c->cluster.count; i++)
        remote = remote || !config_is_local(c->cluster.stores[i].address);
    return remote && !c->allow_remote && !config_has_tls(c);
}

bool config_requires_https(const struct config *c)
{
    return c->http.address[0] != 0 && !config_is_local(c->http.address) && !c->allow_remote &&
           !c->http.allow_remote;
}

const char *config_warning(const struct config *c)
{
    if (!c->allow_remote)
        return NULL;
    return config_has_tls(c)
               ? "allow_remote is set: other machines may still connect without encryption and "
                 "certificates. Remove it when all nodes and clients have certificates"
               : "allow_remote is set: other machines connect without encryption and certificates. "
                 "To enable TLS on a running cluster, see docs/reference/deploy.md";
}

bool config_is_any_address(const char *address)
{
    return strncmp(address, "0.0.0.0:", 8) == 0 || strncmp(address, "[::]:", 5) == 0;
}

static bool is_one_of(const char *word, const char *const *words)
{
    for (; *words != NULL; words++)
        if (strcmp(word, *words) == 0)
            return true;
    return false;
}

static err_t check_cluster_id(const char *text, struct err *e)
{
    size_t n = 0;
    while (isxdigit((unsigned char)text[n]))
        n++;
    if (text[0] == 0 || (n == 32 && text[n] == 0))
        return ERR_OK;
    return err_set(
        e, ERR_INVALID_ARGUMENT,
        "init.cluster_id is \"%s\": write 32 hex digits, or leave it out to get a random id", text);
}

/* ---- The cluster ---- */

bool config_is_gateway(const struct config *config)
{
    return strcmp(config->role, "gateway") == 0;
}

const struct config_store *config_own_store(const struct config *c)
{
    for (uint32_t i = 0; i < c->cluster.count; i++)
        if (c->cluster.stores[i].id == c->init.store_id)
            return &c->cluster.stores[i];
    return NULL;
}

const char *config_advertised_address(const struct config *c)
{
    const struct config_store *self = config_own_store(c);
    if (c->advertise_address[0] != 0)
        return c->advertise_address;
    return self != NULL ? self->address : NULL;
}

/* Checks one item of cluster.stores, and that no item before it has the same id or address. The other nodes connect to
 * the address, so it cannot be a unix socket or have port 0 (any free port). */
static err_t check_store(const struct config *c, const struct config_store *s, struct err *e)
{
    const char *colon = strrchr(s->address, ':');
    if (s->id == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "cluster.stores has id 0: store ids begin at 1");
    if (strncmp(s->address, "unix:", 5) == 0 || colon == NULL || strtol(colon + 1, NULL, 10) == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "cluster.stores has \"%s\" for store %llu: other stores connect to this "
                       "address, so write IP:PORT or HOST:PORT, for example \"127.0.0.1:7701\"",
                       s->address, (unsigned long long)s->id);
    for (const struct config_store *earlier = c->cluster.stores; earlier < s; earlier++) {
        if (earlier->id == s->id)
            return err_set(e, ERR_INVALID_ARGUMENT, "cluster.stores has store %llu twice",
                           (unsigned long long)s->id);
        if (strcmp(earlier->address, s->address) == 0)
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "cluster.stores has address \"%s\" twice, for stores %llu and %llu",
                           s->address, (unsigned long long)earlier->id, (unsigned long long)s->id);
    }
    return ERR_OK;
}

/* Checks the options of a node that joins a cluster. It must have an address at which the other nodes can connect. */
static err_t check_join(const struct config *c, struct err *e)
{
    if (config_is_gateway(c) && c->cluster.join[0] == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "role is \"gateway\", but cluster.join is not set: set it to addresses of "
                       "the cluster's stores, for example \"127.0.0.1:7701,127.0.0.1:7702\"");
    if (c->cluster.join[0] == 0)
        return ERR_OK;
    if (c->cluster.count > 0)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "cluster.join and cluster.stores are both set: a store is one of the first "
            "members, or joins a cluster that is there already. To join, also to replace "
            "a lost first member, remove cluster.stores from the config");
    if (c->advertise_address[0] == 0 &&
        (config_is_any_address(c->address) || strncmp(c->address, "unix:", 5) == 0))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "address is \"%s\", which other stores cannot connect to: write the IP address at "
            "which they reach this machine, or set advertise_address to it",
            c->address);
    return ERR_OK;
}

static err_t check_labels(const struct config *c, struct err *e)
{
    struct pd_store store = { 0 };
    if (quotes_are_typographic(c->cluster.labels) || strpbrk(c->cluster.labels, "\"'") != NULL)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "cluster.labels is \"%s\": a quote or a no-break space would be part of a label, and rules would not match it: remove it, as in zone=a,host=r7",
            c->cluster.labels);
    if (config_labels_read(c->cluster.labels, &store))
        return ERR_OK;
    return err_set(
        e, ERR_INVALID_ARGUMENT,
        "cluster.labels is \"%s\": write at most %d name=value pairs, separated by commas, with "
        "one value for each name, for example \"zone=a,host=r7\"",
        c->cluster.labels, PD_LABELS_MAX);
}

static err_t check_advertised(const struct config *c, struct err *e)
{
    const char *address = c->advertise_address, *colon = strrchr(address, ':');
    if (address[0] == 0)
        return ERR_OK;
    if (strncmp(address, "unix:", 5) == 0 || colon == NULL || strtol(colon + 1, NULL, 10) == 0 ||
        config_is_any_address(address))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "advertise_address is \"%s\", which other nodes cannot connect to: write "
                       "IP:PORT or HOST:PORT, for example \"10.0.0.1:7700\"",
                       address);
    return ERR_OK;
}

/* Checks advertise_address and the options cluster.*. If cluster.stores is set, it must list this node with the node's
 * own address. */
static err_t check_cluster(const struct config *c, struct err *e)
{
    const struct config_store *self = config_own_store(c);
    err_t rc = check_advertised(c, e);
    if (rc == ERR_OK)
        rc = check_join(c, e);
    if (rc == ERR_OK)
        rc = check_labels(c, e);
    if (rc != ERR_OK)
        return rc;
    if (c->cluster.count == 0)
        return ERR_OK;
    for (uint32_t i = 0; i < c->cluster.count; i++) {
        rc = check_store(c, &c->cluster.stores[i], e);
        if (rc != ERR_OK)
            return rc;
    }
    if (self == NULL)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "cluster.stores has no store %llu, which is this node's init.store_id: add "
                       "it with its address, or set init.store_id to this node's id in that list",
                       (unsigned long long)c->init.store_id);
    bool advertises = c->advertise_address[0] != 0;
    const char *own = advertises ? c->advertise_address : c->address;
    /* a node that listens on 0.0.0.0 or [::], without advertise_address, may have any address in cluster.stores */
    if (strcmp(self->address, own) != 0 && (advertises || !config_is_any_address(own)))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "cluster.stores has \"%s\" for this node, store %llu, but %saddress is "
                       "\"%s\": write the same in both",
                       self->address, (unsigned long long)self->id, advertises ? "advertise_" : "",
                       own);
    if (c->init.cluster_id[0] == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "init.cluster_id is not set: it is required with cluster.stores; write the "
                       "same 32 hex digits on every node");
    return ERR_OK;
}

/* Checks that all three files for TLS are set, or none of them. tls.crl_file and tls.node_names need them. */
static err_t check_tls(const struct config *c, struct err *e)
{
    const char *const names[] = { "cert_file", "key_file", "ca_file" };
    const char *const paths[] = { c->tls.cert_file, c->tls.key_file, c->tls.ca_file };
    bool any = paths[0][0] != 0 || paths[1][0] != 0 || paths[2][0] != 0;
    for (unsigned i = 0; any && i < 3; i++)
        if (paths[i][0] == 0)
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "tls.%s is not set: TLS needs cert_file, key_file and ca_file",
                           names[i]);
    if (!any && c->tls.node_names[0] != 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "tls.node_names needs certificates of your own (tls.ca_file): those that "
                       "the cluster issues say by themselves which are nodes'");
    return any || c->tls.crl_file[0] == 0
               ? ERR_OK
               : err_set(e, ERR_INVALID_ARGUMENT,
                         "tls.crl_file needs certificates of your own (tls.ca_file). If the "
                         "cluster issues its certificates, use flotilla cert revoke instead");
}

err_t config_check(const struct config *c, struct err *e)
{
    static const char *const roles[] = { "store", "gateway", NULL };
    static const char *const levels[] = { "debug", "info", "warn", "error", NULL };
    static const char *const formats[] = { "logfmt", "json", NULL };
    err_t rc = check_tls(c, e);
    if (rc != ERR_OK)
        return rc;
    if (c->data_dir[0] == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "data_dir is not set: set it to the directory for the data");
    if (c->address[0] == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "address is not set: write for example \"127.0.0.1:7700\"");
    if (config_requires_https(c) && !config_has_tls(c) && !config_needs_certificates(c))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "http.address \"%s\" can be reached from other machines, and this node has "
                       "no certificate for HTTPS: use 127.0.0.1, or set the tls options, or set "
                       "http.allow_remote = true if everybody there may read it",
                       c->http.address);
    if (c->redis.address[0] != 0 && !config_is_local(c->redis.address) && !c->allow_remote &&
        !config_has_tls(c) && !config_needs_certificates(c))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "redis.address \"%s\" can be reached from other machines, and this node has "
                       "no certificate for TLS: use 127.0.0.1, or set the tls options, or set "
                       "allow_remote = true if everybody there may use all data",
                       c->redis.address);
    if (c->redis.memory_bytes != 0 &&
        (c->redis.memory_bytes < 1 << 20 || c->redis.memory_bytes > c->memory_bytes / 2))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "redis.memory_bytes is a part of memory_bytes: choose from 1MiB to half of "
                       "it, or 0 for an eighth");
    if (c->console.address[0] != 0 && strcmp(c->console.address, "off") != 0 &&
        strncmp(c->console.address, "unix:", 5) != 0)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "console.address is \"%s\": the console listens only on a Unix socket; write "
            "\"unix:/path/console.sock\", \"off\", or leave it out",
            c->console.address);
    if (!is_one_of(c->role, roles))
        return err_set(e, ERR_INVALID_ARGUMENT, "role is \"%s\": write store or gateway", c->role);
    if (!is_one_of(c->log.level, levels))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "log.level is \"%s\": write debug, info, warn or error", c->log.level);
    if (!is_one_of(c->log.format, formats))
        return err_set(e, ERR_INVALID_ARGUMENT, "log.format is \"%s\": write logfmt or json",
                       c->log.format);
    if (c->init.store_id == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "init.store_id is 0: store ids begin at 1");
    if (c->limits.frame_max < KIB(64) || c->limits.frame_max > MIB(16))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "limits.frame_max is %u: write 65536 to 16777216 bytes",
                       c->limits.frame_max);
    if (c->storage.background_jobs < 3)
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "storage.background_jobs is %u: at least 3, or a flush can wait behind compactions",
            c->storage.background_jobs);
    if (c->storage.memtable_bytes != 0 &&
        (c->storage.memtable_bytes < 64 << 10 || c->storage.memtable_bytes > c->memory_bytes / 2))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "storage.memtable_bytes is %llu: write 0, or from 64KiB to half of memory_bytes",
            (unsigned long long)c->storage.memtable_bytes);
    if (c->storage.disk_reserve_percent > 50)
        return err_set(e, ERR_INVALID_ARGUMENT, "storage.disk_reserve_percent is %u: write 0 to 50",
                       c->storage.disk_reserve_percent);
    if (c->region.uncommitted_bytes_max < MIB(4))
        return err_set(
            e, ERR_INVALID_ARGUMENT,
            "region.uncommitted_bytes_max is %llu: at least 4194304, the size of one batch",
            (unsigned long long)c->region.uncommitted_bytes_max);
    if (c->hlc.window_ms == 0 || c->tso.window_ms == 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "%s.window_ms is 0: stamps are saved ahead of use by at least 1 ms",
                       c->hlc.window_ms == 0 ? "hlc" : "tso");
    if (c->tso.count_max == 0 || c->tso.count_max > 1 << 18)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "tso.count_max is %u: write 1 to 262144, the stamps of one millisecond",
                       c->tso.count_max);
    if (c->drain_ms >= 5000)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "drain_ms is %u: below 5000, so that a stop ends within 5 s", c->drain_ms);
    if (c->memory_bytes < MIB(64))
        return err_set(e, ERR_INVALID_ARGUMENT, "memory_bytes is %llu: at least 67108864",
                       (unsigned long long)c->memory_bytes);
    rc = check_cluster_id(c->init.cluster_id, e);
    return rc == ERR_OK ? check_cluster(c, e) : rc;
}

/* The subject alternative names of a node's certificate.
 *
 *   IP:10.0.0.1 or DNS:db1                by which clients come; Redis and HTTPS clients compare them with their URL
 *   URI:flotilla://CLUSTER/store/ID       which store of which cluster it is */
#include "tls_int.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "base/must.h"
#include "base/name_list.h"

enum { DNS_NAME_MAX = 253 };

bool tls_next_host(const char **list, char ret[TLS_HOST_MAX])
{
    const char *at = *list + strspn(*list, ", ");
    size_t len = strcspn(at, ",");
    struct in6_addr ip;
    *list = at + len;
    while (len > 0 && at[len - 1] == ' ')
        len--;
    snprintf(ret, TLS_HOST_MAX, "%.*s", (int)len, at);
    for (char *c = ret; *c != '\0'; c++)
        *c = (char)tolower((unsigned char)*c);
    if (inet_pton(AF_INET6, ret, &ip) == 1) {
        bool is_v4 = IN6_IS_ADDR_V4MAPPED(&ip);
        inet_ntop(is_v4 ? AF_INET : AF_INET6, ip.s6_addr + (is_v4 ? 12 : 0), ret, TLS_HOST_MAX);
    }
    return len > 0;
}

void tls_host_of(const char *address, char ret[TLS_HOST_MAX])
{
    struct env_address a;
    bool has_host = env_address_parse(address, &a, NULL) == ERR_OK && a.kind != ENV_ADDRESS_UNIX;
    (void)tls_next_host(&(const char *){ has_host ? a.host : "" }, ret);
}

bool tls_is_host(const char *text)
{
    struct in6_addr ip = { 0 };
    if (inet_pton(AF_INET, text, &ip) == 1 || inet_pton(AF_INET6, text, &ip) == 1)
        return !IN6_IS_ADDR_UNSPECIFIED(&ip);
    return strlen(text) <= DNS_NAME_MAX && env_address_is_name(text);
}

void tls_add_host(char list[TLS_HOSTS_MAX], const char *host)
{
    size_t len = strlen(list);
    if (tls_is_host(host) && !name_list_matches(list, host) &&
        len + 1 + strlen(host) < TLS_HOSTS_MAX)
        snprintf(list + len, TLS_HOSTS_MAX - len, "%s%s", len > 0 ? "," : "", host);
}

void tls_alt_names_hosts(const STACK_OF(X509_EXTENSION) * extensions, char ret[TLS_HOSTS_MAX])
{
    GENERAL_NAMES *names = X509V3_get_d2i(extensions, NID_subject_alt_name, NULL, NULL);
    ret[0] = '\0';
    for (int i = 0, type; i < sk_GENERAL_NAME_num(names); i++) {
        char host[TLS_HOST_MAX] = "";
        const ASN1_STRING *s = GENERAL_NAME_get0_value(sk_GENERAL_NAME_value(names, i), &type);
        if (type == GEN_DNS && s->length > 0)
            snprintf(host, sizeof host, "%.*s", s->length, (const char *)s->data);
        else if (type == GEN_IPADD && (s->length == 4 || s->length == 16))
            inet_ntop(s->length == 4 ? AF_INET : AF_INET6, s->data, host, sizeof host);
        tls_add_host(ret, host);
    }
    GENERAL_NAMES_free(names);
}

void tls_node_uri(const uint8_t cluster_id[16], uint64_t store, char ret[TLS_URI_MAX])
{
    char hex[2 * 16 + 1];
    size_t len = (size_t)snprintf(ret, TLS_URI_MAX, "flotilla://%s",
                                  hex_print(bytes_from(cluster_id, 16), hex));
    if (store != 0)
        snprintf(ret + len, TLS_URI_MAX - len, "/store/%llu", (unsigned long long)store);
}

/* `type`: GEN_IPADD, GEN_DNS or GEN_URI. */
static void add_name(GENERAL_NAMES *names, int type, struct bytes value)
{
    GENERAL_NAME *name = GENERAL_NAME_new();
    ASN1_STRING *string = type == GEN_IPADD ? ASN1_OCTET_STRING_new() : ASN1_IA5STRING_new();
    if (name == NULL || string == NULL ||
        ASN1_STRING_set(string, value.data, (int)value.len) != 1 ||
        sk_GENERAL_NAME_push(names, name) <= 0)
        abort(); /* no memory for a few bytes */
    GENERAL_NAME_set0_value(name, type, string);
}

/* Returns false if `text` is neither an IP address nor a host name. */
static bool add_host(GENERAL_NAMES *names, const char *text, size_t len)
{
    char host[TLS_HOST_MAX];
    struct in6_addr ip;
    if (len == 0 || len >= sizeof host)
        return false;
    snprintf(host, sizeof host, "%.*s", (int)len, text);
    if (inet_pton(AF_INET, host, ip.s6_addr) == 1) {
        add_name(names, GEN_IPADD, bytes_from(ip.s6_addr, 4));
    } else if (inet_pton(AF_INET6, host, &ip) == 1) {
        /* A listener on [::] sees an IPv4 peer as ::ffff:10.0.0.1. Such an address is stored as IPv4: its last 4
         * bytes. */
        size_t skip = IN6_IS_ADDR_V4MAPPED(&ip) ? 12 : 0;
        add_name(names, GEN_IPADD, bytes_from(ip.s6_addr + skip, sizeof ip.s6_addr - skip));
    } else if (env_address_is_name(host)) {
        add_name(names, GEN_DNS, bytes_from(host, len));
    } else {
        return false;
    }
    return true;
}

err_t tls_alt_names_make(const struct tls_subject *subject, GENERAL_NAMES **ret, struct err *e)
{
    GENERAL_NAMES *names = must_have(GENERAL_NAMES_new());
    for (const char *at = subject->hosts; at != NULL && *at != '\0';) {
        size_t len = strcspn(at, ",");
        if (!add_host(names, at, len)) {
            GENERAL_NAMES_free(names);
            return err_set(e, ERR_INVALID_ARGUMENT,
                           "\"%.*s\" is not an IP address or host name: write 10.0.0.1, ::1 or "
                           "db1.example.com, without a port",
                           (int)len, at);
        }
        at += len + (at[len] == ',');
    }
    if (subject->uri != NULL && subject->uri[0] != '\0')
        add_name(names, GEN_URI, BYTES(subject->uri));
    *ret = names;
    return ERR_OK;
}

static bool contains(const GENERAL_NAMES *names, GENERAL_NAME *one)
{
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++)
        if (GENERAL_NAME_cmp(sk_GENERAL_NAME_value(names, i), one) == 0)
            return true;
    return false;
}

bool tls_has_alt_names(const X509 *certificate, const struct tls_subject *subject, bool exactly)
{
    GENERAL_NAMES *wanted = NULL;
    GENERAL_NAMES *present = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool ret = tls_alt_names_make(subject, &wanted, NULL) == ERR_OK &&
               (!exactly || sk_GENERAL_NAME_num(present) == sk_GENERAL_NAME_num(wanted));
    for (int i = 0; ret && i < sk_GENERAL_NAME_num(wanted); i++)
        ret = contains(present, sk_GENERAL_NAME_value(wanted, i));
    GENERAL_NAMES_free(wanted);
    GENERAL_NAMES_free(present);
    return ret;
}

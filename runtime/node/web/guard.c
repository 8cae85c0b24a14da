#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/name_list.h"
#include "config/config.h"
#include "web.h"

enum { HOST_MAX = 256 }; /* a host name has at most 253 bytes */

/* Copies the host of "host:port" or "host" to `out`. Returns false if the host is too long. */
static bool copy_host(const char *address, char out[HOST_MAX])
{
    /* skips the colons of an IPv6 address: "[::1]:80" */
    const char *bracket = strchr(address, ']');
    const char *colon = strrchr(bracket != NULL ? bracket : address, ':');
    size_t len = colon != NULL ? (size_t)(colon - address) : strlen(address);
    if (len >= HOST_MAX)
        return false;
    memcpy(out, address, len);
    out[len] = '\0';
    return true;
}

/* Returns true if `host` is an IPv4 address, or an IPv6 address in brackets. Removes the closing bracket. */
static bool is_ip_address(char *host)
{
    struct in6_addr parsed;
    size_t len = strlen(host);
    if (inet_pton(AF_INET, host, &parsed) == 1)
        return true;
    if (len < 2 || host[0] != '[' || host[len - 1] != ']')
        return false;
    host[len - 1] = '\0';
    return inet_pton(AF_INET6, host + 1, &parsed) == 1;
}

static char *lower(char *text)
{
    for (char *at = text; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    return text;
}

bool web_is_own_host(const char *host, const char *const *own, const char *patterns)
{
    char name[HOST_MAX], own_name[HOST_MAX], list[CONFIG_PATH_MAX];
    if (host == NULL)
        return true; /* the client is not a browser: browsers always send a Host header */
    if (!copy_host(host, name) || name[0] == '\0')
        return false;
    for (; *own != NULL; own++)
        if (copy_host(*own, own_name) && strcasecmp(name, own_name) == 0)
            return true;
    snprintf(list, sizeof list, "%s", patterns);
    return name_list_matches(lower(list), lower(name)) || strcmp(name, "localhost") == 0 ||
           is_ip_address(name);
}

bool web_is_from_other_site(const struct web_origin *r)
{
    bool is_other_site =
        r->site != NULL && strcmp(r->site, "same-origin") != 0 && strcmp(r->site, "none") != 0;
    bool is_link = r->mode != NULL && strcmp(r->mode, "navigate") == 0;
    /* Old browsers send no Sec-Fetch-Site, but they send Origin with a POST. The node's own page never posts, so a POST
     * with any Origin comes from another site. */
    if (r->post)
        return is_other_site || r->origin != NULL;
    return is_other_site && !is_link;
}

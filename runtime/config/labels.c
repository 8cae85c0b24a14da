#include "config/labels.h"

#include <stdio.h>
#include <string.h>

#include "pd/machines.h"

/* Reads one "name=value" of `len` bytes. False: the name or the value is empty or too long, or there is a second "=",
 * or a space outside the name PD_MACHINE_LABEL. */
static bool read_label(const char *text, size_t len, struct pd_store_label *ret)
{
    const char *equals = memchr(text, '=', len);
    size_t key_len = equals != NULL ? (size_t)(equals - text) : 0;
    size_t value_len = key_len > 0 ? len - key_len - 1 : 0;
    size_t reserved =
        strncmp(text, PD_MACHINE_LABEL "=", sizeof PD_MACHINE_LABEL) == 0 ? key_len : 0;
    if (key_len == 0 || value_len == 0 || key_len >= sizeof ret->key ||
        value_len >= sizeof ret->value || memchr(text + reserved, ' ', len - reserved) != NULL ||
        memchr(equals + 1, '=', value_len) != NULL)
        return false;
    snprintf(ret->key, sizeof ret->key, "%.*s", (int)key_len, text);
    snprintf(ret->value, sizeof ret->value, "%.*s", (int)value_len, equals + 1);
    return true;
}

bool config_labels_read(const char *text, struct pd_store *ret)
{
    ret->label_count = 0;
    while (*text != '\0') {
        size_t len = strcspn(text, ",");
        /* "zone=" is left out: a template may have no value for it */
        bool is_unset = len > 1 && strcspn(text, "= ") == len - 1 && text[len - 1] == '=';
        if (!is_unset && (ret->label_count == PD_LABELS_MAX ||
                          !read_label(text, len, &ret->labels[ret->label_count++])))
            return false;
        text += len + (text[len] == ',');
    }
    for (unsigned i = 0; i < ret->label_count; i++) /* a rule would see only one of two values */
        if (!bytes_equal(config_labels_find(ret, ret->labels[i].key), BYTES(ret->labels[i].value)))
            return false;
    return true;
}

struct bytes config_labels_find(const struct pd_store *store, const char *key)
{
    for (unsigned i = 0; i < store->label_count; i++)
        if (strcmp(store->labels[i].key, key) == 0)
            return BYTES(store->labels[i].value);
    return (struct bytes){ 0 };
}

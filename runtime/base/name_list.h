/* Lists of names in options, such as "db1, *.db.example.com": commas separate them, and * stands for any characters. */
#pragma once

#include <string.h>

/* Returns true if all of `name` matches the pattern from `at` to `end`. */
static inline bool name_list_pattern_matches(const char *at, const char *end, const char *name)
{
    const char *after_star = NULL,
               *star_end = NULL; /* the last *, in the pattern and in the name */
    while (*name != '\0') {
        if (at < end && *at == '*') {
            after_star = ++at;
            star_end = name;
        } else if (at < end && *at == *name) {
            at++, name++;
        } else if (after_star != NULL) { /* the * takes one more character */
            at = after_star;
            name = ++star_end;
        } else {
            return false;
        }
    }
    while (at < end && *at == '*')
        at++;
    return at == end;
}

/* Returns true if `name` matches an item of `list`. Spaces around an item are ignored. An empty name matches none. */
static inline bool name_list_matches(const char *list, const char *name)
{
    for (const char *at = list; *at != '\0' && *name != '\0'; at += strcspn(at, ",")) {
        at += strspn(at, ", ");
        const char *end = at + strcspn(at, ",");
        while (end > at && end[-1] == ' ')
            end--;
        if (name_list_pattern_matches(at, end, name))
            return true;
    }
    return false;
}

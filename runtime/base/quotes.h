/* Quotes that have become part of a name or a value by mistake. */
#pragma once

#include <string.h>

/* Returns true if the text has a typographic quote or a no-break space, as text from a word processor does. */
static inline bool quotes_are_typographic(const char *text)
{
    static const char *const marks[] = { "\u2018", "\u2019", "\u201a", "\u201c", "\u201d", "\u201e",
                                         "\u00ab", "\u00bb", "\u2039", "\u203a", "\u00a0" };
    for (size_t i = 0; i < sizeof marks / sizeof *marks; i++)
        if (strstr(text, marks[i]) != NULL)
            return true;
    return false;
}

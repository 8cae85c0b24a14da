/* Finds the known word with the fewest typing errors. */
#include "base/nearest.h"

#include <ctype.h>
#include <stdint.h>
#include <string.h>
#include <strings.h>

enum { WORD_MAX = 63 };

static size_t min3(size_t a, size_t b, size_t c)
{
    size_t m = a < b ? a : b;
    return m < c ? m : c;
}

static bool same_letter(char a, char b)
{
    return tolower((unsigned char)a) == tolower((unsigned char)b);
}

size_t nearest_distance(const char *a, const char *b)
{
    size_t n = strlen(a), m = strlen(b);
    if (n > WORD_MAX || m > WORD_MAX)
        return SIZE_MAX / 2;
    /* Cell (i, j) of a matrix is the distance between the first i letters of `a` and the first j letters of `b`. Only
     * the current row and the two above it are kept. */
    size_t row[3][WORD_MAX + 1];
    for (size_t j = 0; j <= m; j++)
        row[0][j] = j;
    for (size_t i = 1; i <= n; i++) {
        size_t *current = row[i % 3], *above = row[(i + 2) % 3], *two_above = row[(i + 1) % 3];
        current[0] = i;
        for (size_t j = 1; j <= m; j++) {
            size_t replaced = above[j - 1] + (same_letter(a[i - 1], b[j - 1]) ? 0 : 1);
            current[j] = min3(above[j] + 1, current[j - 1] + 1, replaced);
            /* the last two letters are swapped */
            if (i > 1 && j > 1 && same_letter(a[i - 1], b[j - 2]) &&
                same_letter(a[i - 2], b[j - 1]) && two_above[j - 2] + 1 < current[j])
                current[j] = two_above[j - 2] + 1;
        }
    }
    return row[n % 3][m];
}

/* True if `word` has at least three letters, and `whole` begins with it. */
static bool is_prefix(const char *word, const char *whole)
{
    size_t len = strlen(word);
    return len >= 3 && strncasecmp(word, whole, len) == 0;
}

const char *nearest(const char *word, const char *const *words, size_t count)
{
    const char *best = NULL;
    size_t fewest_edits = SIZE_MAX;
    for (size_t i = 0; i < count; i++) {
        size_t longer_len = strlen(words[i]) > strlen(word) ? strlen(words[i]) : strlen(word);
        size_t edits = nearest_distance(word, words[i]);
        bool near = edits <= longer_len / 3 || (longer_len == 2 && edits == 1);
        if (near && edits < fewest_edits) {
            best = words[i];
            fewest_edits = edits;
        }
    }
    for (size_t i = 0; best == NULL && i < count; i++)
        if (is_prefix(word, words[i]) || is_prefix(words[i], word))
            best = words[i];
    return best;
}

/* Sizes and durations as text. */
#include "base/units.h"

#include <stdckdint.h>
#include <stdio.h>
#include <string.h>

struct unit {
    const char *name;
    uint64_t size;
};

/* From the largest unit to the smallest, whose size is 1. */
static const struct unit byte_units[] = {
    { "TiB", 1ull << 40 },
    { "GiB", 1ull << 30 },
    { "MiB", 1ull << 20 },
    { "KiB", 1ull << 10 },
    { "B", 1 },
};
static const struct unit time_units[] = {
    { "d", 86400000000000 }, { "h", 3600000000000 }, { "m", 60000000000 }, { "s", 1000000000 },
    { "ms", 1000000 },       { "us", 1000 },         { "ns", 1 },
};
enum {
    BYTE_UNITS = sizeof byte_units / sizeof *byte_units,
    TIME_UNITS = sizeof time_units / sizeof *time_units
};

bool units_decimal(struct bytes text, uint64_t *ret)
{
    uint64_t x = 0;
    if (text.len == 0)
        return false;
    for (size_t i = 0; i < text.len; i++) {
        unsigned digit = (unsigned)text.data[i] - '0';
        if (digit > 9 || ckd_mul(&x, x, 10) || ckd_add(&x, x, digit))
            return false;
    }
    *ret = x;
    return true;
}

/* Parses a whole number and its unit. `expected`: what the text should be, for the error message. */
static err_t parse(const char *text, const struct unit *units, size_t count, const char *expected,
                   uint64_t *ret, struct err *e)
{
    uint64_t number = 0;
    const char *at = text;
    for (; *at >= '0' && *at <= '9'; at++)
        if (ckd_mul(&number, number, 10) || ckd_add(&number, number, (uint64_t)(*at - '0')))
            return err_set(e, ERR_INVALID_ARGUMENT, "\"%.40s\" is too large", text);
    if (at != text && strcmp(text, "0") == 0) { /* needs no unit */
        *ret = 0;
        return ERR_OK;
    }
    for (size_t i = 0; at != text && i < count; i++) {
        if (strcmp(at, units[i].name) != 0)
            continue;
        if (ckd_mul(&number, number, units[i].size))
            return err_set(e, ERR_INVALID_ARGUMENT, "\"%.40s\" is too large", text);
        *ret = number;
        return ERR_OK;
    }
    return err_set(e, ERR_INVALID_ARGUMENT, "\"%.40s\" is not %s", text, expected);
}

err_t units_parse_bytes(const char *text, uint64_t *ret, struct err *e)
{
    return parse(text, byte_units, BYTE_UNITS,
                 "a size: write a whole number and B, KiB, MiB, GiB or TiB, as in \"64MiB\"", ret,
                 e);
}

err_t units_parse_ns(const char *text, uint64_t *ret, struct err *e)
{
    return parse(text, time_units, TIME_UNITS,
                 "a duration: write a whole number and ns, us, ms, s, m, h or d, as in \"500ms\"",
                 ret, e);
}

/* Returns the nanoseconds of a unit of time; 0: there is no such unit. */
static uint64_t time_unit(struct bytes name)
{
    for (size_t i = 0; i < TIME_UNITS; i++)
        if (bytes_equal(name, BYTES(time_units[i].name)))
            return time_units[i].size;
    return bytes_equal(name, BYTES("µs")) ? 1000 : 0;
}

bool units_compound_ns(const char *text, uint64_t *ret)
{
    static const char digits[] = "0123456789";
    uint64_t sum = 0;
    if (strcmp(text, "0") == 0)
        text = "0s";
    do {
        struct bytes whole = bytes_from(text, strspn(text, digits));
        const char *point = text + whole.len;
        size_t places = *point == '.' ? strspn(point + 1, digits) : 0;
        const char *name = places > 0 ? point + 1 + places : point;
        text = name + strcspn(name, digits);
        uint64_t ns, unit = time_unit(bytes_from(name, (size_t)(text - name)));
        if (unit == 0 || !units_decimal(whole, &ns) || ckd_mul(&ns, ns, unit) ||
            ckd_add(&sum, sum, ns))
            return false;
        uint64_t fraction = 0;
        for (; places > 0; places--)
            fraction = (fraction + (uint64_t)(point[places] - '0') * unit) / 10;
        if (ckd_add(&sum, sum, fraction))
            return false;
    } while (*text != '\0');
    *ret = sum;
    return true;
}

/* Prints the number without rounding it, in the largest unit of which it is a multiple. */
static void print_exactly(uint64_t number, const struct unit *units, char out[UNITS_TEXT_MAX])
{
    while (number % units->size != 0)
        units++;
    if (number == 0)
        snprintf(out, UNITS_TEXT_MAX, "0");
    else
        snprintf(out, UNITS_TEXT_MAX, "%llu%s", (unsigned long long)(number / units->size),
                 units->name);
}

/* Prints the number in the largest unit that is not greater than it, with one decimal place. The smallest
 * unit (B or ns) gets no decimal place. */
static void print_rounded(uint64_t number, const struct unit *units, char out[UNITS_TEXT_MAX])
{
    while (units->size > 1 && number < units->size)
        units++;
    if (units->size == 1)
        snprintf(out, UNITS_TEXT_MAX, "%llu %s", (unsigned long long)number, units->name);
    else
        snprintf(out, UNITS_TEXT_MAX, "%.1f %s", (double)number / (double)units->size, units->name);
}

void units_print_bytes(uint64_t bytes, char out[UNITS_TEXT_MAX])
{
    print_exactly(bytes, byte_units, out);
}

void units_print_ns(uint64_t ns, char out[UNITS_TEXT_MAX])
{
    print_exactly(ns, time_units, out);
}

void units_about_bytes(uint64_t bytes, char out[UNITS_TEXT_MAX])
{
    print_rounded(bytes, byte_units, out);
}

void units_about_ns(uint64_t ns, char out[UNITS_TEXT_MAX])
{
    print_rounded(ns, time_units, out);
}

/* Does not use gmtime(), because that reads time zones and may take a lock. */
void units_print_time(int64_t ms, char out[UNITS_TEXT_MAX])
{
    /* both divisions round down, also before 1970 */
    int64_t s = ms / 1000 - (ms % 1000 < 0), day = s / 86400 - (s % 86400 < 0);
    int64_t of_day = s - day * 86400;
    /* Howard Hinnant's civil_from_days(). Years begin on 1 March here, so that a leap day is the last day of a year.
     * z: days since 0000-03-01; era: period of 400 years; doe, yoe: day and year in the era;
     * doy: day in the year; mp: month, 0 for March */
    int64_t z = day + 719468, era = (z >= 0 ? z : z - 146096) / 146097, doe = z - era * 146097;
    int64_t yoe = (doe - doe / 1460 + doe / 36524 - doe / 146096) / 365;
    int64_t doy = doe - (365 * yoe + yoe / 4 - yoe / 100), mp = (5 * doy + 2) / 153;
    int month = (int)(mp < 10 ? mp + 3 : mp - 9), mday = (int)(doy - (153 * mp + 2) / 5 + 1);
    long long year = era * 400 + yoe + (month <= 2);
    snprintf(out, UNITS_TEXT_MAX, "%04lld-%02d-%02dT%02d:%02d:%02dZ", year, month, mday,
             (int)(of_day / 3600), (int)(of_day / 60 % 60), (int)(of_day % 60));
}

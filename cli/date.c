#include "date.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { MINUTE_S = 60, DAY_S = 86400, NO_YEAR = -9999 };
enum { UNIX_DIGITS = 10 }; /* of the seconds in `date +%s.%N` and `journalctl -o short-unix` */

struct date {
    struct tm tm; /* as written */
    unsigned ms;
    char zone[8]; /* "": none */
};

static const char *skip_spaces(const char *at)
{
    return at + strspn(at, " ");
}

/* Reads a format of strptime() and advances, or changes nothing. */
static bool take(const char **at, const char *format, struct tm *tm)
{
    struct tm read = *tm;
    const char *end = strptime(*at, format, &read);
    if (end == NULL)
        return false;
    *at = end;
    *tm = read;
    return true;
}

/* Reads a fraction of a second, if one follows, and returns its milliseconds. */
static unsigned take_fraction(const char **at)
{
    unsigned ms = 0;
    if ((**at == '.' || **at == ',') && isdigit((unsigned char)(*at)[1]))
        for (unsigned unit = 100; isdigit((unsigned char)*++*at); unit /= 10)
            ms += unit * (unsigned)(**at - '0');
    return ms;
}

/* [WEEKDAY] DAY TIME [ZONE] [YEAR] */
static bool read_date(const char *at, time_t now, struct date *d)
{
    struct tm *tm = &d->tm, today;
    *d = (struct date){ .tm.tm_year = NO_YEAR };
    (void)(take(&at, "%a, ", tm) || take(&at, "%a ", tm));
    if (!take(&at, "%Y-%m-%dT", tm) && !take(&at, "%Y-%m-%d", tm) && !take(&at, "%b %d", tm) &&
        !take(&at, "%d %b", tm))
        return false;
    if (tm->tm_year == NO_YEAR && strspn(skip_spaces(at), "0123456789") == 4)
        (void)take(&at, " %Y", tm);
    if (take(&at, " %I:%M:%S %p", tm) || take(&at, " %H:%M:%S", tm))
        d->ms = take_fraction(&at);
    else if (!take(&at, " %H:%M", tm))
        return false;
    at = skip_spaces(at);
    size_t zone_len = isdigit((unsigned char)*at) ? 0 : strcspn(at, " ");
    if (zone_len >= sizeof d->zone)
        return false;
    memcpy(d->zone, at, zone_len);
    at += zone_len;
    if (tm->tm_year == NO_YEAR && !take(&at, " %Y", tm)) {
        time_t limit = now + DAY_S;
        tm->tm_year = gmtime_r(&limit, &today)->tm_year;
        struct tm copy = *tm;
        tm->tm_year -= timegm(&copy) > limit;
    }
    /* timegm() would take 30 February for 2 March. */
    struct tm day = { .tm_year = tm->tm_year, .tm_mon = tm->tm_mon, .tm_mday = tm->tm_mday };
    return *at == '\0' && timegm(&day) != -1 && day.tm_mday == tm->tm_mday;
}

/* Returns seconds since 1970; negative: it is earlier, or the zone is unknown. */
static time_t seconds_of(const struct date *d)
{
    struct tm tm = d->tm, offset = { 0 };
    const char *at = d->zone;
    if (*at == '\0' || strcmp(at, "UTC") == 0 || strcmp(at, "GMT") == 0 ||
        (take(&at, "%z", &offset) && *at == '\0'))
        return timegm(&tm) - offset.tm_gmtoff;
    for (int is_summer = 0; is_summer <= 1; is_summer++) {
        tm = d->tm;
        tm.tm_isdst = is_summer;
        time_t seconds = mktime(&tm);
        if (seconds != -1 && tm.tm_isdst == is_summer && strcmp(tm.tm_zone, d->zone) == 0)
            return seconds;
    }
    return -1;
}

bool date_parse(const char *text, uint64_t now_ms, uint64_t *ret)
{
    struct date d;
    time_t seconds = read_date(text, (time_t)(now_ms / 1000), &d) ? seconds_of(&d) : -1;
    const char *at = text + strspn(text, "0123456789");
    if (at - text == UNIX_DIGITS && *at == '.') {
        d.ms = take_fraction(&at);
        seconds = *at == '\0' ? strtoll(text, NULL, 10) : -1;
    }
    if (seconds >= 0)
        *ret = (uint64_t)seconds * 1000 + d.ms;
    return seconds >= 0;
}

/* In London the offset is 0 only in winter. */
static bool is_on_utc(time_t at)
{
    struct tm local, other_season;
    time_t before = at - 182 * DAY_S;
    tzset();
    return localtime_r(&at, &local) != NULL && local.tm_gmtoff == 0 &&
           localtime_r(&before, &other_season) != NULL && other_season.tm_gmtoff == 0;
}

err_t date_check_zone(const char *text, uint64_t now_ms, struct err *e)
{
    struct date d;
    time_t now = (time_t)(now_ms / 1000);
    if (!read_date(text, now, &d))
        return ERR_OK;
    if (isalpha((unsigned char)d.zone[0]) && timegm(&d.tm) >= 0 && seconds_of(&d) < 0)
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "\"%s\" is not the local time zone on that day, and other names are "
                       "ambiguous. Write an offset such as -05:00 in its place",
                       d.zone);
    if (d.zone[0] != '\0' || is_on_utc(seconds_of(&d)))
        return ERR_OK;
    struct tm local = d.tm;
    local.tm_isdst = -1;
    (void)mktime(&local);
    char written[40];
    size_t len = strftime(written, sizeof written, "%FT%T", &d.tm);
    if (d.ms != 0)
        snprintf(written + len, sizeof written - len, ".%03u", d.ms);
    long minutes = labs(local.tm_gmtoff) / MINUTE_S;
    return err_set(e, ERR_INVALID_ARGUMENT,
                   "a time without a zone is ambiguous, because this machine is not on UTC. For "
                   "local time write %s%c%02ld:%02ld, and for UTC %sZ",
                   written, local.tm_gmtoff < 0 ? '-' : '+', minutes / 60, minutes % 60, written);
}

// What C++ programs may write: see cplusplus_test.sh.
#include <flotilla/client.h>
#include <flotilla/txn.h>

// Types by their names alone, also those that share a name with a function.
static bool has_rows(flotilla *db, const char *prefix)
{
    flotilla_error error;
    flotilla_scan *scan;
    flotilla_row row;
    flotilla_range range = flotilla_range();
    range.start = FLOTILLA_TEXT(prefix);
    if (flotilla_scan(db, FLOTILLA_NAMESPACE, &range, &scan, &error) != FLOTILLA_OK)
        return false;
    bool found = flotilla_scan_next(scan, &row, &error);
    flotilla_scan_close(scan);
    return found;
}

// With "struct", as in C.
static bool has_rows_as_in_c(struct flotilla *db, struct flotilla_bytes start)
{
    struct flotilla_error error;
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_range range = { start, FLOTILLA_NONE, 1, 0, true };
    if (flotilla_scan(db, FLOTILLA_NAMESPACE, &range, &scan, &error) != FLOTILLA_OK)
        return false;
    bool found = flotilla_scan_next(scan, &row, &error);
    flotilla_scan_close(scan);
    return found;
}

int main()
{
    flotilla *db;
    flotilla_error error;
    flotilla_server server;
    struct flotilla_server same;
    flotilla_bytes start = { "k", 1 };
    if (flotilla_open(NULL, &db, &error) != FLOTILLA_OK)
        return 1;
    bool known = flotilla_server(db, &server) == FLOTILLA_OK && flotilla_server(db, &same) == FLOTILLA_OK;
    bool found = has_rows(db, "k") && has_rows_as_in_c(db, start);
    flotilla_close(db);
    return known && found ? 0 : 1;
}

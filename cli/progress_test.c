#include "progress.h"

#include "base/test.h"

TEST(progress_line_shows_rows_rate_and_time_left)
{
    char line[200];
    progress_line(/* bytes */ 512 << 10, /* total */ 1 << 20, /* rows */ 1000,
                  /* elapsed_ms */ 2000, /* width */ 120, line, sizeof line);
    CHECK_CONTAINS(line, "[###############               ]");
    CHECK_CONTAINS(line, "1000 rows");
    CHECK_CONTAINS(line, "500 rows/s");
    CHECK_CONTAINS(line, "0:02 left");
    progress_line(/* bytes */ 1 << 20, /* total */ 1 << 20, /* rows */ 1000, /* elapsed_ms */ 2000,
                  /* width */ 120, line, sizeof line);
    CHECK_CONTAINS(line, "[##############################]");
    /* more bytes than `total`, as when the file grows during the load: the bar stays full */
    progress_line(/* bytes */ 2 << 20, /* total */ 1 << 20, /* rows */ 1000, /* elapsed_ms */ 2000,
                  /* width */ 120, line, sizeof line);
    CHECK_CONTAINS(line, "[##############################]");
    /* hours are left */
    progress_line(/* bytes */ 1 << 20, /* total */ 1ull << 40, /* rows */ 1, /* elapsed_ms */ 1000,
                  /* width */ 120, line, sizeof line);
    CHECK_CONTAINS(line, " h ");
}

TEST(progress_line_without_a_total_has_no_bar)
{
    char line[200];
    progress_line(/* bytes */ 1 << 20, /* total */ 0, /* rows */ 10, /* elapsed_ms */ 1000,
                  /* width */ 120, line, sizeof line);
    CHECK(strchr(line, '[') == NULL);
    CHECK(strstr(line, "left") == NULL);
    CHECK_CONTAINS(line, "10 rows");
    /* nothing has been done yet */
    progress_line(/* bytes */ 0, /* total */ 0, /* rows */ 0, /* elapsed_ms */ 0, /* width */ 120,
                  line, sizeof line);
    CHECK_CONTAINS(line, "0 rows/s");
}

TEST(progress_line_fits_the_terminal)
{
    char line[200];
    progress_line(/* bytes */ 512 << 10, /* total */ 1 << 20, /* rows */ 1000,
                  /* elapsed_ms */ 2000, /* width */ 20, line, sizeof line);
    CHECK_EQ(strlen(line), 20);
}

TEST_MAIN()

/* day_bench REGIONS: the CPU time and the memory that a day of load takes on the PD leader. All regions are busy, and
 * have random keys of the greatest length that is recorded. */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/must.h"
#include "base/prng.h"
#include "day.h"

enum { COLUMNS = DAY_HOURS * 3600000 / DAY_STEP_MS, MEASURED = 120, SAMPLES = 8 };

struct keys {
    uint8_t room[SAMPLES][DAY_KEY_MAX];
    struct bytes samples[SAMPLES];
};

static struct pd_region_view make_region(struct prng *prng, uint32_t id, struct keys *keys)
{
    static const struct pd_peer_view peers[] = { { .store = 1 }, { .store = 2 }, { .store = 3 } };
    static const struct pd_zone_share zone = { { (const uint8_t *)"fra", 3 }, 1 };
    for (int s = 0; s < SAMPLES; s++) {
        for (int i = 0; i < DAY_KEY_MAX; i++)
            keys->room[s][i] = (uint8_t)prng_range(prng, 'a', 'p');
        keys->samples[s] = bytes_from(keys->room[s], DAY_KEY_MAX);
    }
    double rate = (double)prng_range(prng, 1, 1000000) / 1000;
    return (struct pd_region_view){ .id = id,
                                    .start_key = keys->samples[0],
                                    .middle_key = keys->samples[SAMPLES / 2],
                                    .approx_bytes = prng_range(prng, 1, 64 << 20),
                                    .reads_per_s = rate,
                                    .writes_per_s = rate / 7,
                                    .read_bytes_per_s = rate * 93,
                                    .write_bytes_per_s = rate * 17,
                                    .cpu_ms_per_s = rate / 30,
                                    .samples = keys->samples,
                                    .sample_count = SAMPLES,
                                    .zones = &zone,
                                    .zone_count = 1,
                                    .peers = peers,
                                    .peer_count = 3 };
}

int main(int argc, char **argv)
{
    size_t count = argc == 2 ? strtoul(argv[1], NULL, 10) : 0;
    if (count == 0) {
        fputs("usage: day_bench REGIONS\n", stderr);
        return 2;
    }
    struct pd_region_view *regions = must_calloc(count, sizeof *regions);
    struct keys *keys = must_calloc(count, sizeof *keys);
    struct prng prng;
    prng_seed(&prng, 1);
    for (uint32_t i = 0; i < count; i++)
        regions[i] = make_region(&prng, i + 1, &keys[i]);
    struct pd_view view = { .regions = regions, .region_count = count };
    struct day day = { .limits = DAY_LIMITS };
    double all_ms = 0, longest_ms = 0;
    for (int i = 1; i <= COLUMNS; i++) {
        bool is_last_hour = i > COLUMNS - MEASURED;
        view.now_ms += DAY_STEP_MS;
        if (!is_last_hour && view.now_ms % DAY_OLD_STEP_MS != 0)
            continue; /* it would be dropped */
        clock_t began = clock();
        day_record(&day, &view, &(struct pd_stats){ 0 });
        double ms = is_last_hour ? (double)(clock() - began) * 1000 / CLOCKS_PER_SEC : 0;
        all_ms += ms;
        longest_ms = ms > longest_ms ? ms : longest_ms;
    }
    printf("%zu regions: %zu columns, %.1f MiB; %.1f ms each, at most %.1f; %.3f %% of a core\n",
           count, day.count, (double)day.bytes / (1 << 20), all_ms / MEASURED, longest_ms,
           all_ms / MEASURED / DAY_STEP_MS * 100);
    day_free(&day);
    free(regions);
    free(keys);
    return 0;
}

/* What a command gets from its host if `flotilla sim` runs it, and else from the operating system. */
#include <poll.h>
#include <time.h>

#include "cli.h"
#include "primitives.h"
#include "progress.h"
#include "sim_cluster/program_host.h"

uint64_t cli_now_ms(const struct cli *cli)
{
    return cli->host != NULL ? cli->host->now_ms(cli->host) : progress_now();
}

uint64_t cli_wall_ms(const struct cli *cli)
{
    struct timespec now;
    if (cli->host != NULL)
        return cli->host->wall_ms(cli->host);
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

void cli_sleep(const struct cli *cli, int ms)
{
    if (cli->host != NULL)
        cli->host->sleep(cli->host, (uint64_t)ms);
    else
        (void)poll(NULL, 0, ms);
}

volatile sig_atomic_t *cli_catch_interrupts(const struct cli *cli, bool and_sigterm)
{
    if (cli->host == NULL)
        return cli->catch_interrupts != NULL ? cli->catch_interrupts(and_sigterm) : NULL;
    cli->host->catches_sigterm |= and_sigterm;
    return &cli->host->interrupted;
}

int cli_main_on(struct program_host *host, int argc, char **argv)
{
    struct cli cli = { .host = host, .in = host->output, .out = host->output, .err = host->output };
    struct value request = { .kind = VALUE_MAP };
    if (host->module == NULL)
        return cli_main(&cli, argc, argv);
    value_set_text(&request, "thread", host->module);
    struct value *words = value_set_list(&request, "words");
    for (int i = 0; i < argc; i++)
        value_put_text(value_add(words), argv[i]);
    int code = cli_ask_lua(&cli, &request, /* ret */ NULL);
    value_put_nil(&request);
    return code;
}

/* Tests of the command line that need no server: usage, help, completion, suggestions, exit codes. */
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/must.h"
#include "base/test.h"
#include "cli.h"
#include "script/program.h"

extern const struct embedded_file cli_scripts[];
extern const size_t cli_scripts_count;

enum { TEXT_MAX = 256 << 10 };
static char out_text[TEXT_MAX], err_text[TEXT_MAX];

static void read_and_close(FILE *f, char *to)
{
    rewind(f);
    size_t n = fread(to, 1, TEXT_MAX - 1, f);
    to[n] = '\0';
    fclose(f);
}

/* Runs "flotilla LINE", where LINE is split at spaces. Returns the exit code; the output is in
 * out_text and err_text. */
static int cli_run(const char *line)
{
    char copy[500], *argv[40] = { (char[]){ "flotilla" } };
    int argc = 1;
    snprintf(copy, sizeof copy, "%s", line);
    for (char *save, *w = strtok_r(copy, " ", &save); w != NULL; w = strtok_r(NULL, " ", &save))
        argv[argc++] = w;
    /* help and unknown commands ask the node for its verbs: no node of this machine must get that */
    setenv("FLOTILLA_ENDPOINT", "unix:/nonexistent/socket", /* overwrite */ 1);
    struct cli cli = { .in = stdin, .out = tmpfile(), .err = tmpfile() };
    FILE *out = cli.out, *err = cli.err;
    int code = cli_main(&cli, argc, argv);
    read_and_close(out, out_text);
    read_and_close(err, err_text);
    return code;
}

TEST(cli_errors_name_the_mistake_in_a_command_line)
{
    static const struct {
        const char *line, *want;
    } rows[] = {
        { "", "usage: flotilla [OPTION]... COMMAND" },
        { "frobnicate", "flotilla: there is no command \"frobnicate\"" },
        { "stauts", "there is no command \"stauts\"; did you mean \"status\"?" },
        { "dmeo", "there is no command \"dmeo\"; did you mean \"demo\"?" },
        { "get k1", "there is no command \"get\"; did you mean \"kv get\"?" },
        { "kv", "flotilla kv: the command is incomplete" },
        { "kv gte k1", "there is no command \"kv gte\"; did you mean \"kv get\"?" },
        { "kv set k v", "did you mean \"kv put\"?" },
        { "backup restore x", "no command \"backup restore\"; did you mean \"restore\"?" },
        { "kv frobnicate", "there is no command \"kv frobnicate\"" },
        { "kv get", "flotilla kv get: an argument is missing\n"
                    "usage: flotilla kv get [OPTION]... KEY\nsee: flotilla kv get --help" },
        { "kv put k", "flotilla kv put: an argument is missing" },
        { "kv put k v w", "\"w\" is one argument too many" },
        { "kv get k --cass", "there is no option --cass; did you mean --cas?" },
        { "kv get k --frob", "there is no option --frob\n" },
        { "kv get k -x", "there is no option -x" },
        { "kv put k -5", "no option -5; put -- before an argument that begins with -" },
        { "kv get k -o", "the option -o needs an argument" },
        { "kv get k --cas=1", "the option --cas takes no argument" },
        { "start --accept",
          "--accept is ambiguous: write the whole name, such as --accept-panic or --accept-loss" },
        { "kv get k --timeo soon", "--timeout must be a whole number" },
        { "kv get k -o xml", "there is no output format \"xml\"; use table, json, lua or raw" },
        { "kv get k --timeout soon", "--timeout must be a whole number, not \"soon\"" },
        { "kv get k --timeout 99999999999", "the maximum is 3600000" },
        { "kv put k v -o json", "--output does not apply to this command" },
        { "tso -n x", "--namespace does not apply to this command" },
        { "config check x -e y", "--endpoint does not apply to this command" },
        { "kv cas k v", "--expect N is missing" },
        { "kv cas k v --expect x", "--expect must be a whole number" },
        { "kv cas k v --expect 99999999999999999999",
          "--expect is 99999999999999999999: the maximum is" },
        { "kv delete k --expect 3", "--expect needs --cas" },
        { "kv scan --limit x", "--limit must be a whole number" },
        { "kv scan --hex --base64", "--hex and --base64 cannot be used together" },
        { "kv scan --hex --from zz", "--from \"zz\" is not an even number of hexadecimal digits" },
        { "tso --count 0", "--count must be at least 1" },
        { "start --confg x", "did you mean --config?" },
        { "start --log-levle warn", "did you mean --log-level?" },
        { "start --allow-remote --drain-ms=1 --memory-bytes 1MiB",
          "--memory-bytes: memory_bytes: 1MiB" },
        { "start", "flotilla start: --config FILE is missing, such as /etc/flotilla/node.lua" },
        { "region at-key", "flotilla region find: an argument is missing" },
        { "region at", "flotilla region find: an argument is missing" },
        { "store serve", "flotilla store undrain: an argument is missing" },
        { "init --config /nowhere/n.lua",
          "could not read the config /nowhere/n.lua: No such file or directory; "
          "flotilla config options lists" },
        { "console -o raw", "the console has no raw output" },
        { "help frob", "there is no command \"frob\"" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        int code = cli_run(rows[i].line);
        if (code != CLI_USAGE || strstr(err_text, rows[i].want) == NULL)
            fail_msg("flotilla %s: exit %d, says \"%s\", without \"%s\"", rows[i].line, code,
                     err_text, rows[i].want);
        CHECK_STR(out_text, "");
    }
}

TEST(cli_help_exists_for_every_command)
{
    const struct cli_command *c;
    size_t n = 0;
    for (; (c = cli_command_at(n)) != NULL; n++) {
        char line[100];
        snprintf(line, sizeof line, "%s --help", c->name);
        CHECK_EQ(cli_run(line), CLI_OK);
        CHECK_STR(err_text, "");
        CHECK_CONTAINS(out_text, "usage: flotilla ");
        CHECK_CONTAINS(out_text, "examples:\n  ");
        CHECK_CONTAINS(out_text, c->summary);
        CHECK_EQ(c->examples[strlen(c->examples) - 1], '\n');
        int options = 0;
        while (c->options != NULL && c->options[options].name != NULL)
            options++;
        CHECK(options <= CLI_OPTIONS_MAX);
        snprintf(line, sizeof line, "help %s", c->name);
        CHECK_EQ(cli_run(line), CLI_OK);
        CHECK_CONTAINS(out_text, c->summary);
    }
    CHECK(n >= 20);
    /* the help for the whole program, and for a group of commands */
    CHECK_EQ(cli_run("--help"), CLI_OK);
    CHECK_CONTAINS(out_text, "kv put KEY VALUE|-");
    CHECK_CONTAINS(out_text, "exit codes");
    CHECK_EQ(cli_run("kv --help"), CLI_OK);
    CHECK_CONTAINS(out_text, "kv scan");
    CHECK_EQ(cli_run("help kv"), CLI_OK);
    CHECK_CONTAINS(out_text, "kv scan");
}

/* The manual names all commands, also those that are made from verbs. */
TEST(cli_help_exists_for_every_command_of_the_manual)
{
    static char manual[sizeof out_text];
    size_t n = 0;
    CHECK_EQ(cli_run("help --markdown"), CLI_OK);
    strcpy(manual, out_text);
    for (const char *at = manual; (at = strstr(at, "\n### ")) != NULL; n++) {
        char line[100];
        at += strlen("\n### ");
        snprintf(line, sizeof line, "%.*s --help", (int)strcspn(at, "\n"), at);
        CHECK_EQ(cli_run(line), CLI_OK);
        CHECK_STR(err_text, "");
        CHECK_CONTAINS(out_text, "examples:\n  ");
    }
    CHECK(n >= 70);
}

/* An address that refuses connections, and that no other program can use while `fd` is open. */
struct closed_address {
    int fd; /* bound, and does not listen */
    char text[40];
};

static void open_closed_address(struct closed_address *a)
{
    struct sockaddr_in at = { .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    socklen_t len = sizeof at;
    a->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(a->fd >= 0);
    CHECK_EQ(bind(a->fd, (struct sockaddr *)&at, sizeof at), 0);
    CHECK_EQ(getsockname(a->fd, (struct sockaddr *)&at, &len), 0);
    snprintf(a->text, sizeof a->text, "127.0.0.1:%u", ntohs(at.sin_port));
}

TEST(cli_option_of_a_command_hides_the_global_one)
{
    struct closed_address a;
    char line[100];
    open_closed_address(&a);
    /* the global --version would print the version and exit; this command tries to connect */
    snprintf(line, sizeof line, "-e %s catalog show --version 12", a.text);
    CHECK_EQ(cli_run(line), CLI_UNREACHABLE);
    close(a.fd);
    CHECK_STR(out_text, "");
    CHECK_EQ(cli_run("catalog show --version"), CLI_USAGE);
    CHECK_CONTAINS(err_text, "--version needs an argument");
    CHECK_EQ(cli_run("catalog show --help"), CLI_OK);
    CHECK(strstr(out_text, "-V, --version") == NULL);
}

TEST(cli_join_token_needs_the_console_of_the_node)
{
    char path[] = "/tmp/flotilla-run-XXXXXX", line[100];
    static const char config[] = "return { console = { address = 'off' } }\n";
    int fd = mkstemp(path);
    CHECK(fd >= 0 && write(fd, config, sizeof config - 1) == sizeof config - 1);
    close(fd);
    snprintf(line, sizeof line, "cluster token --config %s", path);
    CHECK_EQ(cli_run(line), CLI_USAGE);
    CHECK_CONTAINS(err_text, "the node has no console: console.address is 'off'");
    unlink(path);
}

TEST(cli_messages_do_not_control_the_terminal)
{
    CHECK_EQ(cli_run("kv \x1b[31mred\a"), CLI_USAGE);
    CHECK_CONTAINS(err_text, "there is no command \"kv \\x1b[31mred\\x07\"");
    /* U+202E makes a terminal show the rest of the line from right to left */
    CHECK_EQ(cli_run("kv get a --\xe2\x80\xae=x"), CLI_USAGE);
    CHECK(strstr(err_text, "\xe2\x80\xae") == NULL);
}

TEST(cli_messages_escape_the_line_ends_of_arguments)
{
    const char *const lines[] = { "kv a\nb",         "txn a\nb",        "kv load a\nb",
                                  "kv get k --a\nb", "kv get k -oa\nb", "config check a\nb",
                                  "tso --count=a\nb" };
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        CHECK(cli_run(lines[i]) != CLI_OK);
        CHECK_CONTAINS(err_text, "a\\nb");
        CHECK(strstr(err_text, "a\nb") == NULL);
    }
}

/* Also shows that the LuaJIT client finds its functions in the program. */
TEST(cli_program_in_lua_reports_output_that_is_lost)
{
    char dir[] = "/tmp/flotilla-run-XXXXXX", key[100];
    CHECK(mkdtemp(dir) != NULL);
    snprintf(key, sizeof key, "%s/key", dir);
    char *argv[] = { (char[]){ "flotilla" }, (char[]){ "assert" }, (char[]){ "keygen" }, key };
    struct cli cli = { .in = stdin, .out = fopen("/dev/full", "w"), .err = tmpfile() };
    CHECK_EQ(cli_main(&cli, 4, argv), CLI_FAILED);
    fclose(cli.out);
    read_and_close(cli.err, err_text);
    CHECK_CONTAINS(err_text, "flotilla assert keygen: could not write the output: No space");
    CHECK(unlink(key) == 0 && rmdir(dir) == 0);
}

static void succeed(void *user, const char *name, const struct value *in, struct value *ret)
{
    (void)user, (void)name, (void)in;
    value_put_map(ret);
    value_set_number(ret, "code", CLI_OK);
    value_set_bool(ret, "value", false);
}

/* Runs `body` in place of main.lua, with primitives that do nothing. Returns its number. */
static int run_as_main(const char *body)
{
    char *text = must_format("return { run = function() %s end }", body);
    struct embedded_file *files = must_calloc(cli_scripts_count, sizeof *files);
    const struct embedded_file own = { "main.lua", text, text + strlen(text) };
    for (size_t i = 0; i < cli_scripts_count; i++)
        files[i] = strcmp(cli_scripts[i].name, own.name) == 0 ? own : cli_scripts[i];
    const struct script_program program = { files, cli_scripts_count, succeed, NULL };
    struct value *result = NULL;
    struct err e = { 0 };
    CHECK_EQ(script_program_run(&program, NULL, &result, &e), ERR_OK);
    int number = (int)result->number;
    value_free(result);
    free(files);
    free(text);
    return number;
}

/* These are the polls of `flotilla lock` in an hour. */
TEST(cli_garbage_of_a_long_command_does_not_pile_up)
{
    int longest_life = run_as_main(
        "local cli, ffi, now, longest = require 'cli', require 'ffi', 0, 0\n"
        "local function drop(born)\n"
        "  ffi.gc(ffi.new 'int[1]', function() longest = math.max(longest, now - born) end)\n"
        "end\n"
        "for i = 1, 180000 do\n"
        "  now = i\n"
        "  if i % 1000 == 0 then drop(i) end\n"
        "  cli.is_interrupted()\n"
        "end\n"
        "return longest");
    CHECK(longest_life > 0 && longest_life < 10000);
}

TEST(cli_wipes_an_authors_key_once_it_has_signed)
{
    int secret =
        run_as_main("local author = require 'assertions.author'\n"
                    "local key = require('ffi').new('flotilla_key_t', { secret = { 7 } })\n"
                    "require('flotilla_assertion').key = function()\n"
                    "  return { key = key, sign = function() return 'record' end }\n"
                    "end\n"
                    "author.sign({ key = 'file' }, { 'a', 'b', 'c' })\n"
                    "return key.secret[0]");
    CHECK_EQ(secret, 0);
}

TEST(cli_prints_its_version)
{
    char want[50];
    snprintf(want, sizeof want, "flotilla %s\n", flotilla_version());
    CHECK_EQ(cli_run("--version"), CLI_OK);
    CHECK_STR(out_text, want);
}

TEST(cli_man_page_has_every_command_and_option)
{
    CHECK_EQ(cli_run("help --man"), CLI_OK);
    const struct cli_command *c;
    for (size_t i = 0; (c = cli_command_at(i)) != NULL; i++) {
        char head[100];
        snprintf(head, sizeof head, "\n.SS %s ", c->name);
        CHECK_CONTAINS(out_text, head);
    }
    CHECK_CONTAINS(out_text, "\\-\\-keys\\-only");
    CHECK_CONTAINS(out_text, ".SH EXIT STATUS");
}

TEST(cli_completes_commands_options_and_formats)
{
    static const struct {
        const char *line, *want;
    } rows[] = {
        { "help --complete -- kv g", "get\n" },
        { "help --complete -- st", "start\nstatus\nstore\n" },
        { "help --complete -- k", "kv\n" },
        { "help --complete -- kv scan --ke", "--keys-only\n" },
        { "help --complete -- kv scan -o j", "json\n" },
        { "help --complete -- -n x kv ge", "get\n" },
        { "help --complete -- --endpoint=unix:/nonexistent/socket kv ge", "get\n" },
        { "help --complete -- kv get x", "" },
        { "help --complete -- --vers", "--version\n" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        CHECK_EQ(cli_run(rows[i].line), CLI_OK);
        CHECK_STR(out_text, rows[i].want);
    }
}

TEST(cli_error_names_the_endpoint_without_a_server)
{
    struct closed_address a;
    char line[100];
    open_closed_address(&a);
    snprintf(line, sizeof line, "-e %s --timeout 2000 kv get k", a.text);
    CHECK_EQ(cli_run(line), CLI_UNREACHABLE);
    close(a.fd);
    CHECK_CONTAINS(err_text, "flotilla kv get: ");
    CHECK_CONTAINS(err_text, a.text);
    CHECK_CONTAINS(err_text, "the endpoint comes from --endpoint; -e names another one");
    /* without -e, the error names the environment variable */
    CHECK_EQ(cli_run("kv get k"), CLI_UNREACHABLE);
    CHECK_CONTAINS(err_text, "$FLOTILLA_ENDPOINT");
}

TEST_MAIN()

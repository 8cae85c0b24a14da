/* Records which lines of the built-in Lua have run. Only scripts/sim-coverage.sh links it, with --wrap=lua_sethook.
 *
 * Each source has a file in $REACH_DIR with a byte for each line, which all processes share. */
#include <fcntl.h>
#include <lua.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { SOURCES_MAX = 256, LINES_MAX = 4096 };
enum { LINE_HAS_RUN = 1, FUNCTION_HAS_RUN = 2 }; /* the function that begins in the line */

static struct source {
    char name[LUA_IDSIZE];
    unsigned char *lines;
} sources[SOURCES_MAX], *last = sources;
static lua_Hook count_hook;

static unsigned char *lines_of(const char *name)
{
    if (strcmp(last->name, name) == 0)
        return last->lines;
    for (last = sources; last->lines != NULL; last++)
        if (strcmp(last->name, name) == 0)
            return last->lines;
    char path[4096];
    int len = snprintf(path, sizeof path, "%s/%s", getenv("REACH_DIR"), name);
    for (char *c = path + len - strlen(name); (c = strchr(c, '/')) != NULL;)
        *c = '-';
    int file = open(path, O_RDWR | O_CREAT, 0644);
    if (file < 0 || ftruncate(file, LINES_MAX) != 0 || last == &sources[SOURCES_MAX - 1])
        abort();
    strcpy(last->name, name);
    last->lines = mmap(NULL, LINES_MAX, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    return last->lines;
}

static void hook(lua_State *L, lua_Debug *at)
{
    if (at->event != LUA_HOOKLINE) {
        count_hook(L, at);
    } else if (lua_getinfo(L, "S", at) && at->source[0] == '=' && strchr(at->source, '/') != NULL) {
        unsigned char *lines = lines_of(at->short_src);
        lines[at->currentline % LINES_MAX] |= LINE_HAS_RUN;
        lines[at->linedefined % LINES_MAX] |= FUNCTION_HAS_RUN;
    }
}

int __real_lua_sethook(lua_State *L, lua_Hook f, int mask, int count);
int __wrap_lua_sethook(lua_State *L, lua_Hook f, int mask, int count);
int __wrap_lua_sethook(lua_State *L, lua_Hook f, int mask, int count)
{
    if (f == NULL)
        return __real_lua_sethook(L, f, mask, count);
    count_hook = f;
    return __real_lua_sethook(L, hook, mask | LUA_MASKLINE, count);
}

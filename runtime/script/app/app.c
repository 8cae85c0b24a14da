#include "script/app.h"

#include <stdatomic.h>

#include "base/must.h"

struct script_app_files {
    atomic_uint references;
};

struct script_app_files *script_app_files_retain(struct script_app_files *files)
{
    files->references++;
    return files;
}

void script_app_files_release(struct script_app_files *files)
{
    if (files != NULL && --files->references == 0)
        free(files);
}

err_t script_app_open(struct script_app_files *files, const struct script_app_limits *limits,
                      struct script_app **ret, struct err *e)
{
    (void)files;
    (void)limits;
    (void)ret;
    return err_set(e, ERR_UNIMPLEMENTED, "this program cannot load apps");
}

void script_app_close(struct script_app *app)
{
    (void)app;
}

err_t script_app_call(struct script_app *app, struct script_app_call *call)
{
    (void)app;
    (void)call;
    return ERR_UNIMPLEMENTED;
}

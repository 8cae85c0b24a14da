/* The configs of the stores of a machine, which all follow from one config file.
 *
 *   machine.stores = 3     first             second            third
 *   data_dir               data              data/store-2      data/store-3      or from machine.data_dirs
 *   each address           port              port + 1          port + 2          unix:PATH-2; port 0 stays
 *   memory_bytes           a third           a third           a third           likewise storage.ballast_bytes
 *   cluster                as in the file    joins the first   joins the first */
#pragma once

#include "config/config.h"

/* Sets `ret` to the config of the store with this index, from 0. `config` has passed config_machine_check(). */
void config_machine_store(const struct config *config, unsigned index, struct config *ret);
/* Checks the options `machine`, and those that several stores cannot use. The message begins with an option's name. */
MUST_USE err_t config_machine_check(const struct config *config, struct err *e);

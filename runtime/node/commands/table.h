/* The table of all commands (rows.inc). */
#pragma once

#include "dispatcher/row.h"

extern const struct node_command node_commands[];

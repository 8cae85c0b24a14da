/* The data files that a salvage leaves out may have the only copy of a row. Only an operator deletes them. */
#pragma once

#define ABANDONED_PREFIX "abandoned-" /* of their directories in db/ */
/* A file in a clone, with a line "/NAME" for each data file that it or an earlier clone has left out. An engine
 * without this file has left out all. */
#define ABANDONED_LIST "ABANDONED"

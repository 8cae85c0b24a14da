/* What a verb or a console statement has done before it ends. */
#pragma once

struct script_call;

/* Notes that a request may change something. If its script then runs out of time, it ends with ERR_UNDETERMINED,
 * because ERR_DEADLINE_EXCEEDED promises that nothing was done. Call it before script_api.call returns or replies. */
void script_call_note_change(struct script_call *call);

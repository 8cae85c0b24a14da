/* Chooses the regions that a heartbeat reports. A region with a new epoch or leader is reported at once. Regions with
 * only new sizes or rates are spread over several heartbeats if there are many. Each heartbeat also reports a few
 * unchanged regions, round-robin, because the PD leader may have forgotten them. */
#pragma once

#include "base/map.h"
#include "pd/heartbeat.h"
#include "quotas.h"
#include "region/region.h"

struct node_reports {
    struct map reported; /* by region id: what was last reported (struct reported) */
    size_t next;         /* the next unchanged region to report: its index in the order of ranges */
    bool report_all;     /* the next heartbeat reports all regions, not only changed ones */
    bool more;           /* the last heartbeat had no room for all changes */
    struct node_delays delays;
};

void node_reports_init(struct node_reports *r, uint64_t seed);
void node_reports_free(struct node_reports *r);
/* Called when the PD leader has changed, or a heartbeat was perhaps lost: the next heartbeat reports all regions. */
void node_reports_reset(struct node_reports *r);
/* Appends the reports of the node's regions to a heartbeat. */
void node_reports_put(struct node_reports *r, const struct node *n, struct buf *out);
/* Returns true while a joint change is taking away the vote of a peer. */
bool node_reports_is_in_joint_change(const struct region_info *info);
/* Fills the report of one region, without sampled keys. The report borrows the other keys from `info`. */
void node_reports_fill(const struct region_info *info, struct pd_report *ret);

/* Appends a region to the field `regions` of cluster.overview, in the format of heartbeats: a pd_report as field
 * PD_HEARTBEAT_REPORT. */
void node_reports_put_view(struct buf *out, const struct pd_region_view *region);

struct node;
/* Returns what a heartbeat says about the store itself, except `min_version` and `cursor`. */
struct pd_heartbeat node_reports_store(const struct node *n);
/* On the PD leader, tells the placement driver which scripts run, so that it notices a reload. */
void node_reports_scripts(struct node *n);
/* Appends the serial number of the node's certificate to a heartbeat: behind a broken link the PD leader sees none. */
void node_reports_put_certificate(const struct node *n, struct buf *out);

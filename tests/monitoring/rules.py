"""Tests config/monitoring with promtool: the alerts, and the syntax of the dashboard's queries.

Each case is a cluster of two nodes that differs from a healthy one in a few series. All of these
clusters share one Prometheus. An alert must fire for its cases, and never for another cluster.
"""
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Callable, Dict, List, NamedTuple

import yaml

CONFIG = Path(__file__).resolve().parents[2] / 'config/monitoring'
RULES = str(CONFIG / 'alerts.yml')
SAMPLES = 25
DAY = 86400

# Series by name, without `flotilla_`. A value is a constant, or in promtool's notation; '': absent.
Series = Dict[str, object]
Labels = Dict[str, str]


def rising(step: int) -> str:
    return f'0+{step}x{SAMPLES}'


def jump(by: int) -> str:
    return f'0x4 {by}x{SAMPLES}'


def requests(code: str, method: str = 'RawPut') -> str:
    return f'requests_total{{method="{method}",code="{code}"}}'


def calls(code: str, procedure: str = 'pay') -> str:
    return f'procedure_calls_total{{namespace="shop",procedure="{procedure}",code="{code}"}}'


def errors(code: str) -> str:
    return f'redis_errors_total{{code="{code}"}}'


def disconnects(reason: str) -> str:
    return f'redis_disconnects_total{{reason="{reason}"}}'


def quota(name: str) -> str:
    return f'quota_{name}{{namespace="shop"}}'


def timers(procedure: str) -> str:
    return f'procedure_failing_timers{{namespace="shop",procedure="{procedure}"}}'


LEADER_ID = 'raft_leader_id{region="1"}'
FAST_SYNCS = 'log_sync_seconds_bucket{le="0.001"}'
CONNECTIONS = 'user_connections{user="anna"}'
GAP = 'pd_repository_gap{repository="s3"}'
UNPROTECTED = 'pd_repository_unprotected{repository="s3"}'

HEALTHY: Series = {
    **dict.fromkeys("""
        pd_is_leader pd_regions_without_leader pd_regions_degraded
        disk_unreadable
        pd_regions_in_maintenance disk_full disk_recent_damages replicas_damaged engine_stalled
        clock_suspect clock_jumps_total replicas_differing_total policy_plans_failed_total
        hints_wrong_total
        script_budget_breaches_total pd_policy_rolled_back pd_policy_harms pd_rules_cannot_hold
        pd_rules_await_consent pd_policy_flawed
        quota_failing writes_stopped pd_pause_seconds pd_repairs_paused pd_regions_paused
        script_refused user_has_node_certificate called_by_other_cluster
        eventual_pending_age_seconds pd_backup_age_seconds pd_backup_alert_after_seconds
        pd_changes_delay_seconds pd_changes_alert_after_seconds pd_standby_not_promotable
        changes_waiting_bytes eventual_lost_total""".split(), 0),
    'up': 1, 'ready': 1, LEADER_ID: 1,
    'disk_available_bytes': 50, 'disk_total_bytes': 100, 'changes_limit_bytes': 100,
    FAST_SYNCS: rising(100), 'log_sync_seconds_bucket{le="1"}': rising(100),
    'log_sync_seconds_bucket{le="+Inf"}': rising(100),
    CONNECTIONS: 1, 'user_connections_limit{user="anna"}': 10,
    'certificate_expiry_timestamp_seconds': 90 * DAY, 'certificate_warning_timestamp_seconds': DAY,
    'authority_expiry_timestamp_seconds': 900 * DAY, 'authority_warning_timestamp_seconds': DAY,
    requests('OK'): rising(1000), calls('OK'): rising(1000), 'redis_commands_total': rising(1000),
    'redis_connections_accepted_total': rising(100), errors('ERR'): 0, timers('pay'): 0,
}
PD_LEADER: Series = {
    'pd_is_leader': 1, GAP: 0, UNPROTECTED: 0,
    quota('full'): 0, quota('throttled'): 0,
    **{quota('used_' + unit): 1 for unit in ('bytes', 'ops_per_second', 'cores')},
    **{quota('limit_' + unit): 10 for unit in ('bytes', 'ops_per_second', 'cores')},
}
IDLE: Series = {requests('OK'): 0, calls('OK'): 0, 'redis_commands_total': 0,
                'redis_connections_accepted_total': 0}
NO_PD_LEADER: Series = {'pd_is_leader': 0}
ERRORS = [requests('UNAVAILABLE'), requests('SERVER_IS_BUSY'), calls('CALL_FAILED'),
          errors('TRYAGAIN'), errors('ERR'), disconnects('undetermined')]


class Case(NamedTuple):
    node_alert: str  # fires for the first node; '': none
    cluster_alerts: List[str]  # fire once, without the label `instance`
    first: Series  # how the first node, the PD leader, differs
    second: Series = {}


def of_node(alert: str, first: Series) -> Case:
    return Case(alert, [], first)


def of_cluster(alert: str, first: Series) -> Case:
    return Case('', [alert], first)


def silent(first: Series, second: Series = {}) -> Case:
    return Case('', [], first, second)


CASES = [
    of_node('NodeUnreachable', {'up': '1x1 0x25'}),
    of_node('NotReady', {'ready': 0}),
    of_cluster('NoPdLeader', NO_PD_LEADER),
    of_cluster('RegionsWithoutLeader', {'pd_regions_without_leader': 2}),
    Case('', ['NoPdLeader', 'RegionsWithoutLeader'], {**NO_PD_LEADER, LEADER_ID: 0},
         {LEADER_ID: 0}),
    of_cluster('RegionsDegraded', {'pd_regions_degraded': 2, 'pd_regions_in_maintenance': 1}),
    # The leader changes before the alert has been pending for long enough.
    Case('', ['RegionsDegraded'], {'pd_regions_degraded': '1x12 0x12'},
         {'pd_regions_degraded': '0x12 1x12'}),
    of_node('RequestsFail', {requests('UNAVAILABLE'): rising(20)}),
    of_node('RequestsRefused', {requests('SERVER_IS_BUSY'): rising(200)}),
    of_node('ProcedureFails', {calls('CALL_FAILED'): rising(60), calls('CALL_WAITS'): rising(900)}),
    of_node('RedisUnavailable', {errors('TRYAGAIN'): rising(20)}),
    of_node('RedisErrors', {errors('ERR'): rising(30), errors('WRONGTYPE'): rising(30)}),
    of_node('RedisErrors', {**IDLE, errors('DENIED'): rising(6)}),
    of_node('RedisDisconnects', {disconnects('undetermined'): rising(6)}),
    of_node('DiskFull', {'disk_full': 1}),
    of_node('DiskFills', {'disk_available_bytes': 9}),
    of_node('DiskSlow', {FAST_SYNCS: rising(90)}),
    of_node('FileUnreadable', {'disk_unreadable': 1}),
    of_node('FileDamaged', {'disk_recent_damages': 1}),
    of_node('ReplicasDamaged', {'replicas_damaged': 1}),
    of_node('EngineStalled', {'engine_stalled': 1}),
    of_node('ClockWrong', {'clock_suspect': 1}),
    of_node('ClockWrong', {'clock_jumps_total': jump(1)}),
    of_node('ReplicasDiffer', {'replicas_differing_total': jump(1)}),
    of_node('ReplicasDiffer', {'hints_wrong_total': jump(1)}),
    of_node('PolicyFails', {'policy_plans_failed_total': rising(1)}),
    of_node('PolicyFails', {'script_budget_breaches_total': rising(1)}),
    of_cluster('PolicyRolledBack', {'pd_policy_rolled_back': 1}),
    of_cluster('PolicyDoesHarm', {'pd_policy_harms': 1}),
    of_cluster('RuleCannotHold', {'pd_rules_cannot_hold': 1}),
    of_cluster('RulesAwaitConsent', {'pd_rules_await_consent': 1}),
    of_cluster('PolicyFlawed', {'pd_policy_flawed': 1}),
    of_cluster('NamespaceFull', {quota('full'): 1, quota('used_bytes'): 10}),
    of_node('NamespaceFills', {quota('used_bytes'): 9}),
    of_node('NamespaceTombstones', {quota('tombstone_bytes'): 10}),
    of_node('NamespaceNearRate', {quota('used_ops_per_second'): 9}),
    of_node('NamespaceNearRate', {quota('used_cores'): 9}),
    of_node('UserNearConnections', {CONNECTIONS: 9}),
    of_cluster('QuotaFails', {'quota_failing': 1}),
    of_cluster('WritesStopped', {'writes_stopped': 1}),
    of_cluster('RepairsPaused', {'pd_repairs_paused': 1}),
    of_node('RegionsGoBackAndForth', {'pd_regions_paused': 1}),
    of_node('ScriptsRefused', {'script_refused': 1}),
    of_node('CertificateExpires', {'certificate_expiry_timestamp_seconds': 6 * DAY,
                                   'certificate_warning_timestamp_seconds': 0}),
    of_node('AuthorityExpires', {'authority_expiry_timestamp_seconds': 59 * DAY,
                                 'authority_warning_timestamp_seconds': 0}),
    of_node('ClientCertificateExpires', {'client_certificate_expiry_timestamp_seconds': 29 * DAY}),
    of_node('UserHasNodeCertificate', {'user_has_node_certificate': 1}),
    of_node('CalledByOtherCluster', {'called_by_other_cluster': 1}),
    of_node('PendingWritesWait', {'eventual_pending_age_seconds': 301}),
    of_node('BackupTooOld', {'pd_backup_age_seconds': 11, 'pd_backup_alert_after_seconds': 10}),
    of_node('ChangesBehind', {'pd_changes_delay_seconds': 2, 'pd_changes_alert_after_seconds': 1}),
    of_node('BackupGap', {GAP: 1}),
    of_node('NamespaceUnprotected', {UNPROTECTED: 1}),
    of_node('StandbyNotPromotable', {'pd_standby_not_promotable': 1}),
    of_node('ChangesNearLimit', {'changes_waiting_bytes': 51}),
    of_node('TimerFails', {timers('pay'): 1}),
    of_node('IndexStopped', {timers('.index_stopped'): 1}),
    of_node('MergeFunctionFails', {'eventual_lost_total': jump(1)}),

    silent({}),
    silent({LEADER_ID: 0}),  # a replica that is cut off
    silent({'pd_regions_degraded': 2, 'pd_regions_in_maintenance': 2, 'pd_pause_seconds': 60}),
    silent({quota('used_cores'): 10, quota('throttled'): 1}),
    silent({'pd_backup_age_seconds': 11, 'pd_changes_delay_seconds': 11}),  # without a limit
    silent({'certificate_expiry_timestamp_seconds': 2 * DAY,  # they were made for a short life
            'authority_expiry_timestamp_seconds': 2 * DAY}),
    # Idle workers, and other normal traffic.
    silent({**IDLE, **{requests(code, 'Call'): rising(100) for code in (
        'CALL_WAITS', 'CANCELLED', 'CALL_REFUSED', 'NOT_FOUND', 'CONFLICT', 'NOT_LEADER')},
        calls('CALL_WAITS'): rising(100), calls('CALL_REFUSED'): rising(100),
        calls('CALL_OVER_BUDGET', '.redis'): rising(100)}),
    silent({**IDLE, disconnects('protocol'): rising(100), **{errors(code): rising(100) for code in (
        'NOSCRIPT', 'BUSYGROUP', 'BUSYKEY', 'UNBLOCKED', 'NOAUTH', 'NOPROTO', 'unknown_subcommand',
        'other')}}),
    silent({**IDLE, **dict.fromkeys(ERRORS, rising(1))}),  # single errors on an idle node
    silent({**dict.fromkeys(ERRORS, rising(5)), 'redis_connections_accepted_total': rising(1000)}),
    silent(dict.fromkeys(ERRORS, jump(5000))),  # a failover
]
HOURLY_CASES = [of_cluster('PoliciesPaused', {'pd_pause_seconds': 60}), silent({})]


class Setup(NamedTuple):
    """A scrape config. `target` returns the labels for a cluster's name and a node's number."""
    name: str
    target: Callable[[str, int], Labels]
    is_ambiguous: bool = False


SETUPS = [
    Setup('one job, and no labels', lambda name, node: {
        'job': 'flotilla', 'instance': f'{name}-{node}'}),
    Setup('the label cluster, and equal names of nodes', lambda name, node: {
        'job': 'flotilla', 'cluster': name, 'instance': f'db{node}', 'zone': f'z{node}'}),
    Setup('a job for each cluster', lambda name, node: {
        'job': name, 'instance': f'db{node}'}),
]
ZONES = Setup('a job for each zone', lambda name, node: {
    'job': f'zone{node}', 'instance': f'{name}-{node}'})
TWINS = Setup('equal names of nodes, and only a label that the rules do not know',
              lambda name, node: {'job': 'flotilla', 'zone': name, 'instance': f'db{node}'},
              is_ambiguous=True)


def selector(labels: Labels) -> str:
    return ','.join(f'{name}="{value}"' for name, value in labels.items())


def inputs(setup: Setup, name: str, case: Case) -> List[Dict[str, str]]:
    found = []
    for node, changes in (1, {**PD_LEADER, **case.first}), (2, case.second):
        info = {f'cluster_info{{cluster_id="{name}"}}': 1}
        for series, value in {**HEALTHY, **info, **changes}.items():
            metric, _, rest = series.rstrip('}').partition('{')
            prefix = '' if metric in ('up', 'raft_leader_id') else 'flotilla_'
            if value != '':
                found.append({
                    'series': f'{prefix}{metric}{{{selector(setup.target(name, node))},{rest}}}',
                    'values': value if isinstance(value, str) else f'{value}x{SAMPLES}'})
    return found


def expected(setup: Setup, name: str, case: Case) -> Dict[str, Labels]:
    node = {key: value for key, value in setup.target(name, 1).items() if key != 'zone'}
    cluster = {key: value for key, value in node.items() if key != 'instance'}
    if not setup.is_ambiguous:
        cluster['cluster_id'] = name
    return {case.node_alert: node, **dict.fromkeys(case.cluster_alerts, cluster)}


def promtool(command: str, content: object) -> None:
    with tempfile.NamedTemporaryFile('w', suffix='.yml') as file:
        json.dump(content, file)
        file.flush()
        subprocess.run(['promtool', command, 'rules', file.name], check=True)


def test_alerts(alerts: List[str], setup: Setup, cases: List[Case], unit: str = 'm') -> None:
    print(f'{setup.name}: {len(cases)} clusters', flush=True)
    named = [(f'case{i}', case) for i, case in enumerate(cases)]
    firing = [expected(setup, *it) for it in named]
    checks = [{
        'expr': 'count by (job, cluster, cluster_id, instance) '
                f'(last_over_time(ALERTS{{alertname="Flotilla{alert}", alertstate="firing"}}[2d]))',
        'eval_time': f'{SAMPLES - 3}{unit}',
        'exp_samples': [{'labels': f'{{{selector(it[alert])}}}', 'value': 1}
                        for it in firing if alert in it]} for alert in alerts]
    promtool('test', {'rule_files': [RULES], 'evaluation_interval': '1' + unit, 'tests': [{
        'interval': '1' + unit, 'promql_expr_test': checks,
        'input_series': [series for it in named for series in inputs(setup, *it)]}]})


def test_dashboard() -> None:
    dashboard = json.loads((CONFIG / 'grafana.json').read_text())
    queries = [it['expr'] for panel in dashboard['panels'] for it in panel.get('targets', [])]
    for query in queries:
        chosen = r'\{job=~"\$job", cluster=~"\$cluster", instance=~"\$(instance|members)"'
        mixes = re.search(rf'\b(flotilla|raft)_\w+\b(?!{chosen})', query)
        assert not mixes, f'this query mixes clusters: {query}'
    variables = dashboard['templating']['list']
    queries += [re.sub(r'^query_result|^label_values|, \w+(?=\)$)', '', it['query']['query'])
                for it in variables if it['type'] == 'query']
    used = set(re.findall(r'\$([a-z]\w*)', ' '.join(queries)))
    assert used <= {it['name'] for it in variables}, used
    promtool('check', {'groups': [{'name': 'dashboard', 'rules': [
        {'record': f'query{i}', 'expr': re.sub(r'\$__(rate_interval|range)', '1m', query)}
        for i, query in enumerate(queries)]}]})


def main() -> None:
    if shutil.which('promtool') is None:
        print('SKIP: there is no promtool (scripts/deps.sh test)')
        sys.exit(77)
    subprocess.run(['promtool', 'check', 'rules', '--lint-fatal', RULES], check=True)
    rules = yaml.safe_load(Path(RULES).read_text())['groups'][0]['rules']
    alerts = [rule['alert'].removeprefix('Flotilla') for rule in rules if 'alert' in rule]
    tested = {a for it in CASES + HOURLY_CASES for a in [it.node_alert, *it.cluster_alerts] if a}
    assert tested == set(alerts), f'alerts and cases differ in {tested ^ set(alerts)}'
    for setup in SETUPS:
        test_alerts(alerts, setup, CASES)
        test_alerts(alerts, setup, HOURLY_CASES, unit='h')
    test_alerts(alerts, ZONES, [silent({}), silent({}, {LEADER_ID: 0}), of_cluster(
        'RegionsWithoutLeader', {LEADER_ID: 0})._replace(second={LEADER_ID: ''})])
    test_alerts(alerts, TWINS, [silent({}), of_cluster('NamespaceFull', {quota('full'): 1})])
    test_dashboard()


main()

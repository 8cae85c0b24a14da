#!/usr/bin/env bash
# Tests the web page of a node in headless Chromium, the JSON below /api that the page shows, and who may read them.
# Also checks that nodes export every metric that the alerts and the dashboard in config/monitoring use.
#
# If the machine allows it, the test runs in a network of its own, where no other machine can be reached.
if [ -z "${FLOTILLA_WEB_TEST:-}" ]; then
    own=(unshare --net)
    [ "$(id -u)" = 0 ] || own+=(--map-root-user)
    ! "${own[@]}" true 2>/dev/null || FLOTILLA_WEB_TEST=own exec "${own[@]}" bash "$0"
fi
[ -z "${FLOTILLA_WEB_TEST:-}" ] || ip link set lo up || exit 2
# shellcheck source=../setup.sh
. "$(dirname "$0")/../setup.sh"
# shellcheck source=../lib/browser.sh
. tests/lib/browser.sh
follower='' waiter=''
clean_up() {
    [ -z "$waiter" ] || kill "$waiter"
    [ -z "$follower" ] || kill "$follower"
    browser_end
}

# http I PATH [CURL_OPTION...]: sends a request to node I, and prints the response.
http() {
    local address
    address=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/$1.ready")
    # Without an address, curl would contact another host.
    [ -n "$address" ] || die "node $1 does not say where it serves HTTP"
    curl --noproxy '*' -sS --max-time 20 "${@:3}" "http://$address$2"
}
# code_of I PATH [CURL_OPTION...]: sends a request like http(), but prints only the HTTP status.
code_of() { http "$1" "$2" -o /dev/null -w '%{http_code}' "${@:3}"; }

case_of 'three nodes'
run 0 "$f" cert authority "$tmp/ca"
run 0 "$f" cert node "$tmp/ca" "$tmp/own"
mkdir -p "$tmp/policy/rules"
echo "return { isolate = 'zone' }" >"$tmp/policy/rules/apart.lua"
cluster_new "$tmp" 3 "tls = { cert_file = '$tmp/own/node.crt', key_file = '$tmp/own/node.key', ca_file = '$tmp/own/ca.crt' },
  policy = { interval_ms = 500, lua_dir = '$tmp/policy' }, storage = { ballast_bytes = 0, segment_bytes = '4MiB' }," || die 'init failed'
for i in 1 2 3; do
    sed -i "s/cluster = { /&labels = 'zone=z$i,hall=h$((i / 2))', /" "$tmp/$i.lua"
    cluster_start $i || die "node $i did not start"
done
markup="<img src=x onerror=document.title='run'>"
until_does "$f" region split "$markup"
run 0 "$f" kv put "$markup" v

case_of 'every node shows the whole cluster'
for i in 1 2 3; do
    until_says '"regions":2' http $i /api/cluster
    until_says '"alerts":[]' http $i /api/cluster # the replicas of the new region may need a moment
    says '"current":true'
    until_says "default:$markup" http $i /api/regions
done
run 0 http 1 '/api/regions?search=zebra'
says '"found":1'
run 0 http 1 /api/decisions
says "split region 1 at default:$markup"

case_of 'decisions are followed and filtered, and outlive the PD leader'
timeout 300 "$f" policy decisions --follow --by admin >"$tmp/followed" 2>&1 &
follower=$!
until_says "split 1 at 1:$markup: done after" cat "$tmp/followed"
for i in 2 1; do "$f" region transfer-leader 1 $i >/dev/null 2>&1; done # one of them may lead already
refused_move() { "$f" region move 1 2 77 2>/dev/null || cat "$tmp/followed"; }
until_says 'move 1 from 2 to 77: ' refused_move
kill $follower
follower=''
run 0 grep -c 'split 1 .*done after' "$tmp/followed"
is 1
until_says "split 1 at 1:$markup" "$f" policy decisions --kind split --region 1 --since 1h

case_of 'verbs that only read'
until_says '"status":"holds"' http 2 /api/verbs/policy.rules
until_says '"writes":[0' http 2 '/api/verbs/store.latency?id=3'
for path in 'store.drain?id=1' policy.reload policy.list/x ''; do
    run 0 code_of 1 "/api/verbs/$path"
    is 404
done
for query in limit=x 'limit=1&limit=2' who=console since=yesterday; do
    run 0 code_of 1 "/api/verbs/policy.decisions?$query"
    is 400
done
for header in 'Host: stranger.example' 'Sec-Fetch-Site: cross-site'; do
    run 0 code_of 1 /api/verbs/policy.list -H "$header"
    is 403
done

case_of 'pages that wait for a hanging store do not take all threads for verbs'
crowd() {
    kill -STOP "${cluster_pids[3]}"
    http 1 '/api/verbs/store.latency?id={3,3,3,3,3,3,3,3,3}' --parallel --parallel-immediate --max-time 0.5
    kill -CONT "${cluster_pids[3]}"
}
until_says 'too many requests are running' crowd
until_says '"writes":[0' http 1 '/api/verbs/store.latency?id=3'

case_of 'who may read it'
# DNS rebinding: the name of a foreign site resolves to this machine. The node must refuse requests for the web page and
# for assertions with such a name in their Host header.
run 0 code_of 1 /api/cluster -H 'Host: stranger.example'
is 403
run 0 code_of 1 / -H 'Host: stranger.example'
is 403
run 0 code_of 1 /assertions -H 'Host: stranger.example'
is 403
run 0 code_of 1 /assertions -H 'Host: stranger.example' --json '{}'
is 403
run 0 code_of 1 /metrics -H 'Host: proxy.example'
is 200
run 0 code_of 1 /api/cluster -H 'Sec-Fetch-Site: cross-site' -H 'Sec-Fetch-Mode: cors'
is 403
run 0 code_of 1 /api/cluster -X POST -d x
is 405
run 0 code_of 1 /api/cluster -X GET -d x
is 200
run 0 code_of 1 /api/regions?sort=colour
is 400
run 0 http 1 / -D -
says "default-src 'none'"
checks=$((checks + 1))
case $out in *Access-Control*) failed 'another site may read it' ;; esac

case_of 'metrics of the alerts and the dashboard'
mkdir -p "$tmp/shop/procedures"
echo 'return function() end' >"$tmp/shop/procedures/nothing.lua"
until_does "$f" app push "$tmp/shop" -n shop
run 0 "$f" call -n shop nothing
run 0 "$f" admin backup.record_changes time_ms=1 id=ab repository=somewhere # a repository has metrics of its own
all_metrics() { for i in 1 2 3; do http $i /metrics; done | tee "$tmp/metrics" | grep -E '^flotilla_(procedure_calls|pd_repository_gap)'; }
until_says flotilla_pd_repository_gap all_metrics
until_says '{namespace="shop",procedure="nothing",code="OK"} 1' all_metrics
run 0 "$f" backup retire somewhere
run 0 "$f" namespace drop shop --yes
# Nodes export this metric only while a client's certificate is about to expire. So its name is taken from the source.
grep -o 'flotilla_client_certificate_expiry_timestamp_seconds' runtime/node/monitoring/metrics.c | sed 's/$/ 0/' >>"$tmp/metrics"
# These exist only with quotas; tests/cluster/quotas.sh checks them.
grep -oE 'flotilla_(quota_|user_connections)[a-z_]*' runtime/node/monitoring/tenants.c | sed 's/$/ 0/' >>"$tmp/metrics"
# These exist only after Redis commands; tests/redis/metrics.sh checks them.
grep -oE 'flotilla_redis_command_[a-z_]*' runtime/node/monitoring/metrics.c | sed 's/$/ 0/' >>"$tmp/metrics"
names=$(grep -ohE '\b(flotilla|raft|assertions)_[a-z_]+' config/monitoring/* | sort -u)
for name in $names; do
    checks=$((checks + 1))
    grep -q "^${name}[ {]" "$tmp/metrics" || failed "no node exports $name"
done
[ "$(wc -w <<<"$names")" -gt 20 ] || failed "only these metrics were found: $names"

case_of 'every node has the load of the last hour'
for i in 1 2 3; do until_says '"columns":[{"at_ms":' http $i '/api/heat?of=reads'; done

case_of 'the page in a browser'
if ! command -v chromium >/dev/null || ! command -v chromedriver >/dev/null; then
    echo "SKIP: the page was not looked at: chromium and chromium-driver are missing (scripts/deps.sh test)"
    finish
    exit
fi
browser_start "$tmp/browser" || die "Chromium did not start: $(tail -3 "$tmp/browser/driver.log")"
address=$(sed -n 's/^ready.*http on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$tmp/1.ready")
browser_open "http://$address/"
rows='return document.querySelectorAll("#stores tbody tr").length + " stores, " + document.querySelectorAll("#regions tbody tr").length + " regions"'
until_says '3 stores, 2 regions' browser_js "$rows"
# $markup, the key with HTML, must be shown as text: the page has no image, and the script in the key has not run.
run 0 browser_js "return document.querySelector('#regions tbody').textContent.includes(\"default:$markup\")"
is true
# The pattern removes a prefix such as "(2) " from the title: the number of alerts, which a busy machine may cause.
run 0 browser_js 'return document.title.replace(/^.[0-9]+. /, "") + document.images.length'
is '"Flotilla0"'
run 0 browser_js 'document.querySelector("[name=search]").value = "zebra"; document.querySelector("#filter").dispatchEvent(new Event("input"))'
until_says '3 stores, 1 regions' browser_js "$rows"

case_of 'decisions, slow requests and the heat map in a browser'
text_of() { browser_js "return document.querySelector('$1').innerText"; } # only what is visible
until_says 'split region 1 at default:' text_of '#decisions tbody'
# slow_put: writes through node 1 while the two other nodes are stopped, and prints the slow requests of node 1.
slow_put() {
    local one=127.0.0.1:${cluster_ports[1]}
    "$f" region transfer-leader 1 1 >/dev/null
    kill -STOP "${cluster_pids[2]}" "${cluster_pids[3]}"
    "$f" -e "$one" kv put 0-slow v >/dev/null &
    sleep 0.4
    kill -CONT "${cluster_pids[2]}" "${cluster_pids[3]}"
    wait $!
    sleep 1.5 # the page's data may be that old
    http 1 /api/cluster
}
until_says '0-slow' slow_put
until_says '0-slow' text_of '#slow tbody'
says RawPut
until_says 'Hottest now: ' text_of '#heat-cell'
says 'writes/s'
# The cluster measures its load only every 30 s, so the colours are checked with made-up loads. The last column has the
# highest load in its upper cell, and a quarter of that in its lower cell. The script prints the opacities of these two
# cells and of an empty one, in percent. Opacity grows with the square root of the load, so a quarter gives 50.
run 0 browser_js "return import('/heat.js').then((heat) => {
    heat.showHeat({ of: 'writes', step_ms: 30000, columns: [{ at_ms: 600000, loads: [400, 100] }], rows: [{ start: '', part: 0.5 }, { start: 'm', part: 0.5 }] });
    const canvas = document.querySelector('#heat'), { width, height } = canvas;
    const rgba = canvas.getContext('2d').getImageData(0, 0, width, height).data;
    const opacity = (x, y) => Math.round(rgba[(Math.floor(y * height) * width + Math.floor(x * width)) * 4 + 3] / 2.55);
    return [opacity(0.98, 0.25), opacity(0.98, 0.75), opacity(0.5, 0.25), document.querySelector('#heat-cell').innerText].join()
})"
is '"100,50,0,Hottest now: 400 writes/s, 00:10 UTC, keys from the first key to m"'
# Each label is printed with the percent of the map that is above it. There is no room for that of the thin row m.
run 0 browser_js "return import('/heat.js').then((heat) => {
    const rows = [{ start: '', part: 0.24 }, { start: 'm', part: 0.02 }, { start: 'n', part: 0.14 }, { start: 't', part: 0.6 }];
    heat.showHeat({ of: 'writes', step_ms: 30000, columns: [{ at_ms: 600000, loads: [1, 1, 1, 1] }], rows });
    const map = document.querySelector('#heat').getBoundingClientRect();
    const above = (label) => Math.round((label.getBoundingClientRect().top - map.top) / map.height * 100);
    return [...document.querySelectorAll('#heat-keys span')].filter((s) => s.textContent).map((s) => s.textContent + ' ' + above(s)).join()
})"
is '"the first key 0,n 26,t 40"'
# A push at noon is marked in the middle of the day. One shortly before shares its label.
run 0 browser_js "return import('/heat.js').then((heat) => {
    const columns = [{ at_ms: 0, loads: [1] }, { at_ms: 86100000, loads: [1] }];
    const pushes = [{ at_ms: 42000000, revision: 2 }, { at_ms: 43200000, revision: 3 }];
    heat.showHeat({ of: 'writes', step_ms: 300000, columns, pushes, rows: [{ start: '', part: 1 }] });
    const map = document.querySelector('#heat').getBoundingClientRect(), mark = document.querySelector('#heat-pushes :last-child');
    return mark.parentNode.textContent + ' at ' + Math.round((mark.getBoundingClientRect().right - map.left) / map.width * 100)
})"
is '"revisions 2–3 at 50"'
until_says MiB text_of '#stores tbody td:nth-child(9)'

case_of 'policy, rules, zones and namespaces in a browser'
until_says "The scripts in $tmp/policy" text_of '#policy'
until_says '\tholds' text_of '#rules tbody'
says apart
says 'a zone'
until_does "$f" policy pause --for 1h --reason 'new disks'
until_says 'new disks' text_of '#policy'
until_says 'z3 2 replicas' text_of '#zones'
until_says true browser_js 'return /^z3\s+[\d.]+ ms\s+[\d.]+ ms\s*$/.test(document.querySelector("#distances tbody tr:last-child").innerText)'
run 0 browser_js 'const by = document.querySelector("#zones-by"); by.value = "hall"; by.dispatchEvent(new Event("change"))'
until_says 'h1 4 replicas' text_of '#zones'
until_says 'default\tstrong\t3\t2\t' text_of '#namespaces tbody'

case_of 'a click on a region says why it is where it is'
run 0 browser_js 'document.querySelector("#regions td.key").click()'
until_says 'votes, but does not lead' text_of '#why[open]'
until_says ' ms from the leader' text_of '#why[open]'
says apart
run 0 browser_js "return document.querySelector('#why').innerText.includes(\"$markup\") + ' ' + document.images.length"
is '"true 0"'
run 0 browser_js 'location.hash = "region=1"'
until_says 'transfer_leader 1 to ' text_of '#why[open]'
run 0 browser_js 'document.querySelector("#why-close").click()'
until_says '[false,""]' browser_js 'return [document.querySelector("#why").open, location.hash]'
until_says 'there is no region 99999' http 1 '/api/verbs/region.why?id=99999'

case_of 'charts in a browser'
is_drawn() { browser_js "return Boolean(document.querySelector('$1')?.getAttribute('d'))"; }
until_says true is_drawn '#throughput path.writes'
until_says true is_drawn '#latency-writes path.writes'
# Two made-up stores: together 100 reads took 2 to 4 us, and 100 took 8 to 16 us.
run 0 browser_js "return import('/history.js').then((charts) => {
    charts.drawLatency([{ at_ms: 600000, reads: [0, 0, 100], writes: [0] }, { at_ms: 600000, reads: [0, 0, 0, 0, 100], writes: [0] }]);
    return [...document.querySelectorAll('#latency-reads .legend b')].map((b) => parseFloat(b.innerText))
})"
is '[4,15.8]'

case_of 'a pushed policy, its automatic rollback and the history in a browser'
cp -r "$tmp/policy" "$tmp/failing"
cat >"$tmp/failing/rules/city.lua" <<'END'
-- The error has a name in UTF-8 and in Latin-1.
return { may_hold = function(store) return store.labels.zone ~= 'z3' or error 'K\195\182ln K\246ln' end }
END
mkdir "$tmp/failing/alerts"
cat >"$tmp/failing/alerts/latin.lua" <<'END'
return { severity = 'note', check = function() return { { text = 'Z\252rich', help = 'Gen\232ve', command = 'B\226le' } } end }
END
until_does "$f" policy push "$tmp/failing" --yes -m "$markup"
until_says 'Pushed scripts' text_of '#policy'
until_says 'Z\\xfcrich' text_of '#alerts'
says 'Gen\\xe8ve'
says 'B\\xe2le'
until_says 'The policy was rolled back' text_of '#alerts'
says $'K\xc3\xb6ln K\\\\xf6ln'
until_says true browser_js "return document.querySelector('#history:not([hidden]) tbody').textContent.includes(\"push$markup\")"

case_of 'procedures, and a timer that fails, on the command line and in a browser'
echo "return function(tx) log('hello') tx:schedule('k', '1s', 'expire') end" >"$tmp/shop/procedures/hold.lua"
echo "return function() error \"$markup\" end" >"$tmp/shop/procedures/expire.lua"
echo "return function(tx) return tx:get 'go' or tx:wait() end" >"$tmp/shop/procedures/pop.lua"
until_does "$f" app push "$tmp/shop" -n shop
"$f" call -n shop pop --timeout 120000 >/dev/null &
waiter=$!
run 0 "$f" call -n shop hold
until_says "expire in namespace shop: procedures/expire.lua:1: $markup" "$f" cluster alerts
until_says 'A timer fails on store' text_of '#alerts'
until_says '1 timer fails' text_of '#procedures tbody'
run 0 browser_js "return document.querySelector('#procedures').innerText.includes(\"$markup\") + ' ' + document.images.length"
is '"true 0"'
until_says 'shop: revision 1 on stores 1, 2, 3' "$f" app status -n shop
until_says $'shop\thold\t1\t0\t0\t0\t0\t0\t' "$f" app status -o raw
until_says '"waiters":1' http 1 /api/verbs/app.status
run 0 grep -h 'procedure=hold text=hello' "$tmp"/[123].log
echo 'return function(tx) tx:put("go", "1") end' >"$tmp/shop/procedures/expire.lua"
until_does "$f" app push "$tmp/shop" -n shop
has_no_timer_alert() { "$f" cluster alerts >"$tmp/alerts" && ! grep -q timer "$tmp/alerts"; }
until_does has_no_timer_alert
wait "$waiter" || failed 'the waiting call has failed'
waiter=''

case_of 'use beside limit in a browser'
run 0 browser_js 'return document.querySelector("#quotas-section").hidden'
is true
run 0 "$f" namespace limit shop --ops-per-s 5000 --reason "$markup"
until_says ' of 5,000' text_of '#quota-namespaces tbody'
run 0 browser_js "return document.querySelector('#quota-namespaces').innerText.includes(\"$markup\") + ' ' + document.images.length"
is '"true 0"'

case_of 'the busiest namespaces and users, and the user of a slow request, in a browser'
timeout 300 "$f" watch -n shop never >/dev/null 2>&1 &
waiter=$!
until_says true browser_js 'return /^shop(\t[\d.]+[^\t]*){7}\t1$/m.test(document.querySelector("#top-namespaces tbody").innerText)'
kill $waiter
waiter=''
# This cluster has no users, so one is added to the node's answers. tests/cluster/gateway_top.sh checks real ones.
run 0 browser_js "const real = fetch; window.fetch = async (path, options) => {
    const response = await real(path, options), answer = await response.json();
    answer.users?.push({ user: 'anna', requests_per_s: 12, run_ms_per_s: 34, connections: 56 });
    answer.slow?.forEach((request) => { request.user = 'anna' });
    return Response.json(answer, { status: response.status })
}; import('/top.js').then((top) => top.showTenants())"
until_says 'anna\t12\t34\t56' text_of '#top-users tbody'
until_says anna browser_js 'return document.querySelector("#slow tbody td:last-child").textContent'

case_of 'light and dark'
for scheme in light dark; do
    browser_media $scheme 1280
    browser_shot "$tmp/$scheme.png"
done
# An empty page has the mean brightness 255 in the light scheme, and 23 in the dark one. The pictures must be near these
# values, but must differ from them, which shows that the page has text and lines.
run 0 browser_brightness "$tmp/light.png"
[ "$out" -gt 200 ] && [ "$out" -lt 254 ] || failed "the light picture has the brightness $out"
run 0 browser_brightness "$tmp/dark.png"
[ "$out" -gt 24 ] && [ "$out" -lt 70 ] || failed "the dark picture has the brightness $out"
browser_media dark 390
run 0 browser_js 'return document.documentElement.scrollWidth <= 390' # on a phone, only tables scroll sideways
is true
run 0 browser_log
is '[]'
run 0 browser_hosts
is "$address"

finish

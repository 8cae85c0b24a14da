// etcdload: closed-loop load on an etcd cluster of three, for bench/run.sh cluster. Prints the same as loadgen --brief:
// operations per second, p50 ms, p99 ms, p99.9 ms, CPU microseconds of all servers per operation.
//
// Debian: golang-etcd-server-dev; built with GO111MODULE=off GOPATH=/usr/share/gocode.
package main

import (
	"context"
	"flag"
	"fmt"
	"io/ioutil"
	"math"
	"math/rand"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/pkg/transport"
)

var (
	endpoints   = flag.String("endpoints", "", "comma separated; only the leader's is used")
	op          = flag.String("op", "put", "put, new (puts of new keys), get, scan (100 rows; both linearizable), ycsb-a, -b, -c, -e, txn, watch (puts, counting the events of 100 watchers) or fill")
	callers     = flag.Int("callers", 64, "requests in flight")
	connections = flag.Int("connections", 4, "gRPC connections")
	seconds     = flag.Float64("seconds", 3, "measured seconds, after half a second of warm-up")
	size        = flag.Int("value", 128, "bytes of a value")
	keys        = flag.Int("keys", 100000, "key space")
	certs       = flag.String("certs", "", "a folder with user.crt, user.key and ca.crt, for TLS")
	pids        = flag.String("pid", "", "process ids of the servers, comma separated")
)

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcdload:", err)
		os.Exit(1)
	}
}

// CPU seconds of all servers so far: fields 14 and 15 of /proc/PID/stat, in hundredths.
func cpu() (sum float64) {
	for _, pid := range strings.Split(*pids, ",") {
		b, err := ioutil.ReadFile("/proc/" + pid + "/stat")
		if err != nil {
			continue
		}
		f := strings.Fields(string(b[strings.LastIndex(string(b), ")")+2:]))
		user, _ := strconv.ParseFloat(f[11], 64)
		system, _ := strconv.ParseFloat(f[12], 64)
		sum += (user + system) / 100
	}
	return
}

func key(i int) string { return fmt.Sprintf("k%015d", i) }

// Like fresh_text() of loadgen: unsorted keys that never repeat.
func freshKey(n uint64) string { return fmt.Sprintf("f%015d", n*2654435761%1000000000000000) }

const rows = 100

var pool []byte // random: values start at random offsets and do not compress

func value(r *rand.Rand) string {
	from := r.Intn(len(pool) - *size)
	return string(pool[from : from+*size])
}

// The mixes of loadgen: `percent` of the operations are `write`, the others `read`.
var ycsb = map[string]struct {
	percent     int
	write, read string
}{"ycsb-a": {50, "put", "get"}, "ycsb-b": {5, "put", "get"}, "ycsb-c": {0, "put", "get"}, "ycsb-e": {5, "new", "scan"}}

var weights []float64 // like zipf_weights() of loadgen; nil: all keys are equally likely

func randomKey(r *rand.Rand, count int) int {
	if weights == nil {
		return r.Intn(count)
	}
	return sort.SearchFloat64s(weights, r.Float64()*weights[count-1]) * 2654435761 % count
}

func exists(key string) clientv3.Cmp { return clientv3.Compare(clientv3.Version(key), ">", 0) }

// countEvents adds the events of a watch to `events` while the measurement runs.
func countEvents(watch clientv3.WatchChan, measuring *int32, events *int64) {
	for response := range watch {
		must(response.Err())
		if atomic.LoadInt32(measuring) == 1 {
			atomic.AddInt64(events, int64(len(response.Events)))
		}
	}
}

// runOne runs one operation of a caller. It returns true if there is nothing left to fill.
func runOne(c *clientv3.Client, r *rand.Rand, next *int64) (done bool) {
	ctx := context.Background()
	var err error
	var got *clientv3.GetResponse
	kind, length := *op, rows
	if mix, ok := ycsb[kind]; ok {
		kind, length = mix.read, 1+r.Intn(rows)
		if r.Intn(100) < mix.percent {
			kind = mix.write
		}
	}
	switch kind {
	case "fill":
		i := int(atomic.AddInt64(next, 1))
		if i >= *keys {
			return true
		}
		_, err = c.Put(ctx, key(i), value(r))
	case "new":
		_, err = c.Put(ctx, freshKey(uint64(atomic.AddInt64(next, 1))+1), value(r))
	case "txn":
		a, b := key(r.Intn(*keys/2)), key(*keys/2+r.Intn(*keys/2))
		var result *clientv3.TxnResponse
		result, err = c.Txn(ctx).If(exists(a), exists(b)).Then(clientv3.OpPut(a, value(r)), clientv3.OpPut(b, value(r))).Commit()
		if err == nil && !result.Succeeded {
			err = fmt.Errorf("a key has no value")
		}
	case "put", "watch":
		_, err = c.Put(ctx, key(randomKey(r, *keys)), value(r))
	case "get":
		got, err = c.Get(ctx, key(randomKey(r, *keys)))
		if err == nil && len(got.Kvs) != 1 {
			err = fmt.Errorf("the key has no value")
		}
	case "scan": // with an end key: this version of etcd reads everything up to the end, whatever the limit
		i := randomKey(r, *keys-rows+1)
		got, err = c.Get(ctx, key(i), clientv3.WithRange(key(i+length)), clientv3.WithLimit(int64(length)))
		if err == nil && len(got.Kvs) != length {
			err = fmt.Errorf("rows are missing")
		}
	default:
		err = fmt.Errorf("unknown operation %q", *op)
	}
	must(err)
	return false
}

func connect(at []string) *clientv3.Client {
	config := clientv3.Config{Endpoints: at, DialTimeout: 5 * time.Second}
	if *certs != "" {
		files := transport.TLSInfo{CertFile: *certs + "/user.crt", KeyFile: *certs + "/user.key", TrustedCAFile: *certs + "/ca.crt"}
		var err error
		config.TLS, err = files.ClientConfig()
		must(err)
	}
	c, err := clientv3.New(config)
	must(err)
	return c
}

func leader(all []string) []string {
	c := connect(all)
	defer c.Close()
	for _, one := range all {
		if s, err := c.Status(context.Background(), one); err == nil && s.Leader == s.Header.MemberId {
			return []string{one}
		}
	}
	must(fmt.Errorf("there is no leader"))
	return nil
}

func main() {
	flag.Parse()
	at := leader(strings.Split(*endpoints, ","))
	clients := make([]*clientv3.Client, *connections)
	for i := range clients {
		clients[i] = connect(at)
	}
	pool = make([]byte, 1<<20+*size)
	rand.Read(pool)
	if _, ok := ycsb[*op]; ok {
		for i, sum := 1, 0.0; i <= *keys; i++ {
			sum += math.Pow(float64(i), -0.99)
			weights = append(weights, sum)
		}
	}
	var next int64 = -1
	var stop, measuring int32
	var events int64
	for i := 0; *op == "watch" && i < 100; i++ {
		go countEvents(clients[i%*connections].Watch(context.Background(), "k", clientv3.WithPrefix()), &measuring, &events)
	}
	took := make([][]float64, *callers)
	var wg sync.WaitGroup
	for g := 0; g < *callers; g++ {
		wg.Add(1)
		go func(g int) {
			defer wg.Done()
			c, r := clients[g%*connections], rand.New(rand.NewSource(int64(g)))
			for atomic.LoadInt32(&stop) == 0 {
				began := time.Now()
				if runOne(c, r, &next) {
					return
				}
				if atomic.LoadInt32(&measuring) == 1 {
					took[g] = append(took[g], time.Since(began).Seconds()*1e3)
				}
			}
		}(g)
	}
	if *op == "fill" {
		wg.Wait()
		return
	}
	time.Sleep(time.Second / 2)
	used, began := cpu(), time.Now()
	atomic.StoreInt32(&measuring, 1)
	time.Sleep(time.Duration(*seconds * float64(time.Second)))
	atomic.StoreInt32(&measuring, 0)
	elapsed := time.Since(began).Seconds()
	used = cpu() - used
	atomic.StoreInt32(&stop, 1)
	wg.Wait()
	var all []float64
	for _, one := range took {
		all = append(all, one...)
	}
	if len(all) == 0 {
		must(fmt.Errorf("no request succeeded"))
	}
	sort.Float64s(all)
	n := float64(len(all))
	if *op == "watch" {
		n = float64(atomic.LoadInt64(&events))
	}
	fmt.Printf("%.0f %.3f %.3f %.3f %.1f\n", n/elapsed, all[len(all)/2], all[len(all)*99/100], all[len(all)*999/1000], used/n*1e6)
}

// The driver of the Go client for the conformance suite (../README.md).
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"flotilla"
)

// bytes is hexadecimal text in JSON.
type bytes []byte

func (b *bytes) UnmarshalText(text []byte) (err error) {
	*b, err = hex.DecodeString(string(text))
	return err
}

func hexOf(value []byte) any {
	if value == nil {
		return nil
	}
	return hex.EncodeToString(value)
}

type request struct {
	ID, Target             int64
	Op                     string
	TimeoutMs              int64 `json:"timeout_ms"`
	Endpoints, Namespace   string
	ClusterID              string `json:"cluster_id"`
	CAFile                 string `json:"ca_file"`
	CertFile               string `json:"cert_file"`
	KeyFile                string `json:"key_file"`
	User, Password         string
	Key, Value, Start, End bytes
	Expected               uint64 `json:",string"`
	Mark                   uint64 `json:",string"`
	Delta                  int64  `json:",string"`
	TTLMs                  int64  `json:"ttl_ms"`
	Name, Lease, Procedure string
	Limit                  int
	Reverse, Wait          bool
	Writes, Steps          []request
	Arguments              []bytes
}

func (r *request) keys() flotilla.Range {
	return flotilla.Range{Start: string(r.Start), End: string(r.End)}
}

type reply struct {
	ID       int64    `json:"id"`
	Error    string   `json:"error,omitempty"`
	Message  string   `json:"message,omitempty"`
	Features []string `json:"features,omitempty"`
	Kind     string   `json:"kind,omitempty"`
	Key      any      `json:"key,omitempty"`
	Value    any      `json:"value,omitempty"`
	Previous any      `json:"previous,omitempty"`
	Rows     any      `json:"rows,omitempty"`
	Results  any      `json:"results,omitempty"`
	Reads    any      `json:"reads,omitempty"`
	Result   any      `json:"result,omitempty"`
	Held     any      `json:"held,omitempty"`
	Version  uint64   `json:"version,string"`
	Token    uint64   `json:"token,string,omitempty"`
	Mark     uint64   `json:"mark,string,omitempty"`
}

var errApplication = errors.New("the application gives up")

type driver struct {
	db      *flotilla.Client // set before all requests that use it
	named   sync.Map         // watchers and leases
	running sync.Map         // the cancel functions of requests
}

func (d *driver) lease(name string) *flotilla.Lease {
	l, _ := d.named.Load(name)
	return l.(*flotilla.Lease)
}

func (d *driver) watcher(name string) *flotilla.Watcher {
	w, _ := d.named.Load(name)
	return w.(*flotilla.Watcher)
}

func (d *driver) handle(ctx context.Context, r *request, out *reply) (err error) {
	key, ttl := string(r.Key), time.Duration(r.TTLMs)*time.Millisecond
	switch r.Op {
	case "hello":
		out.Features = []string{"concurrent", "cancel", "environment"}
	case "cancel":
		if cancel, ok := d.running.Load(r.Target); ok {
			cancel.(context.CancelFunc)()
		}
	case "connect":
		cfg := flotilla.Config{CAFile: r.CAFile, CertFile: r.CertFile, KeyFile: r.KeyFile, User: r.User, Password: r.Password}
		cfg.Endpoints, cfg.Namespace, cfg.ClusterID = strings.Split(r.Endpoints, ","), r.Namespace, r.ClusterID
		d.db, err = flotilla.Connect(ctx, cfg)
	case "get":
		value, err := d.db.Get(ctx, key)
		out.Value = hexOf(value)
		return err
	case "put":
		if r.Lease != "" {
			return d.db.Put(ctx, key, r.Value, d.lease(r.Lease))
		} else if ttl != 0 {
			return d.db.Put(ctx, key, r.Value, flotilla.TTL(ttl))
		}
		return d.db.Put(ctx, key, r.Value)
	case "delete":
		return d.db.Delete(ctx, key)
	case "cas_get":
		item, err := d.db.CasGet(ctx, key)
		out.Value, out.Version = hexOf(item.Value), item.Version
		return err
	case "cas_put":
		out.Version, err = d.db.CasPut(ctx, key, r.Expected, r.Value)
	case "cas_delete":
		out.Version, err = d.db.CasDelete(ctx, key, r.Expected)
	case "scan":
		options := []flotilla.ScanOption{flotilla.Limit(r.Limit)}
		if r.Reverse {
			options = append(options, flotilla.Reverse())
		}
		out.Rows, err = rowsOf(d.db.Scan(ctx, r.keys(), options...))
	case "batch":
		out.Results = d.batch(ctx, r.Writes)
	case "txn":
		return d.db.Transact(ctx, func(tx *flotilla.Tx) (err error) {
			out.Reads, err = d.steps(tx, r.Steps)
			return err
		})
	case "call":
		var args []any
		for _, arg := range r.Arguments {
			args = append(args, arg)
		}
		results, err := d.db.Call(ctx, r.Procedure, args...)
		if err != nil {
			return err
		}
		var result []byte
		err = results.Decode(&result)
		out.Result = hexOf(result)
		return err
	case "watch":
		w, err := d.db.Watch(ctx, r.keys(), flotilla.After(r.Mark), flotilla.WithPrevious())
		d.named.Store(r.Name, w)
		return err
	case "watch_next":
		w := d.watcher(r.Name)
		e, err := w.Next(ctx)
		if err == nil {
			out.Kind, out.Key, out.Value, out.Previous = e.Kind.String(), hexOf([]byte(e.Key)), hexOf(e.Value), hexOf(e.Previous)
			out.Version, out.Mark = e.Version, w.Mark()
		}
		return err
	case "watch_close":
		d.watcher(r.Name).Close()
	case "lease", "lock":
		var l *flotilla.Lease
		if r.Op == "lease" {
			l, err = d.db.Grant(ctx, ttl)
		} else if r.Wait {
			l, err = d.db.Lock(ctx, key, nil, ttl)
		} else {
			l, err = d.db.TryLock(ctx, key, nil, ttl)
		}
		if err == nil {
			d.named.Store(r.Name, l)
			out.Token = l.Token()
		}
	case "held":
		out.Held = d.lease(r.Name).Left() > 0
	case "revoke":
		return d.lease(r.Name).Revoke(ctx)
	default:
		log.Fatalf("unknown op %q", r.Op)
	}
	return err
}

func rowsOf(it *flotilla.Iterator) ([][2]any, error) {
	rows := [][2]any{}
	for it.Next() {
		rows = append(rows, [2]any{hexOf([]byte(it.Item().Key)), hexOf(it.Item().Value)})
	}
	return rows, it.Err()
}

func (d *driver) batch(ctx context.Context, writes []request) []string {
	var batch flotilla.Batch
	for _, w := range writes {
		switch w.Op {
		case "put":
			batch.Put(string(w.Key), w.Value)
		case "delete":
			batch.Delete(string(w.Key))
		case "cas_put":
			batch.CasPut(string(w.Key), w.Expected, w.Value)
		}
	}
	results, _ := d.db.Apply(ctx, &batch) // the error is one of the results
	names := []string{}
	for _, result := range results {
		names = append(names, nameOf(result.Err))
	}
	return names
}

func (d *driver) steps(tx *flotilla.Tx, steps []request) ([]any, error) {
	reads := []any{}
	for _, step := range steps {
		switch key := string(step.Key); step.Op {
		case "get", "append":
			value, err := tx.Get(key)
			if err != nil {
				return nil, err
			}
			if reads = append(reads, hexOf(value)); step.Op == "append" {
				tx.Put(key, append(value, step.Value...))
			}
		case "scan":
			rows, err := rowsOf(tx.Scan(step.keys()))
			if err != nil {
				return nil, err
			}
			reads = append(reads, rows)
		case "put":
			tx.Put(key, step.Value)
		case "delete":
			tx.Delete(key)
		case "add":
			tx.Add(key, step.Delta)
		case "check_lease":
			tx.CheckLease(d.lease(step.Lease))
		case "fail":
			return nil, errApplication
		}
	}
	return reads, nil
}

func nameOf(err error) string {
	var e *flotilla.Error
	switch {
	case err == nil:
		return "OK"
	case err == errApplication:
		return "FAILED"
	case errors.Is(err, flotilla.ErrUndetermined):
		return "UNDETERMINED"
	case errors.As(err, &e) && !strings.HasPrefix(e.Code.Error(), "unknown"):
		return e.Code.Error()
	}
	return "UNKNOWN"
}

func main() {
	var d driver
	var writing sync.Mutex
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		r := &request{}
		if err := in.Decode(r); err == io.EOF {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(r.TimeoutMs)*time.Millisecond)
		d.running.Store(r.ID, cancel)
		go func() {
			defer cancel()
			defer d.running.Delete(r.ID)
			answer := reply{ID: r.ID}
			if err := d.handle(ctx, r, &answer); err != nil {
				answer = reply{ID: r.ID, Error: nameOf(err), Message: err.Error()}
				if e := new(flotilla.Error); errors.As(err, &e) && e.Current != nil {
					answer.Version = e.Current.Version
				}
			}
			writing.Lock()
			defer writing.Unlock()
			if err := out.Encode(answer); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

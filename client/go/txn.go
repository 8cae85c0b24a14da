package flotilla

import (
	"context"
	"errors"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"flotilla/internal/pb"
)

// The kinds of a TxnCheck and of a TxnWrite (proto/txnpb.proto).
const (
	checkVersion = 1
	checkExists  = 3
	checkValue   = 4
	checkRange   = 5
	checkKey     = 6

	writePut    = 1
	writeDelete = 2
	writeAdd    = 3
	writeTouch  = 4

	stampOfRead = 1 // the version of a checkRange or checkKey
)

// A Tx is one attempt of a transaction. Its reads see its own writes, which stay in the client until the
// commit. Methods without a result report their errors then. It is safe for use by several goroutines,
// until the function that has received it returns. After that, reads fail with [ErrTxDone], and the other
// methods panic with it.
type Tx struct {
	client   *Client
	ctx      context.Context
	deadline time.Time // zero: each request has its own
	isDone   atomic.Bool

	mu         sync.Mutex
	rows       map[string]Item // what Get has read
	reads      []*pb.TxnCheck  // hold as long as nothing that was read has changed
	conditions []*pb.TxnCheck
	writes     map[string]*pb.TxnWrite
	maxOffset  time.Duration // how far the cluster's timestamps may leap ahead; 0: not known
	err        error         // keeps the transaction from committing
	line       line
}

// A line is what the last conflict has told a transaction about its place among its rivals.
type line struct {
	place   uint64
	hasTurn bool // other writers wait for the next attempt
}

// Transact runs fn in a serializable transaction, and commits it if fn returns nil. It needs a namespace
// in txn mode.
//
// If others have changed what fn has read, Transact runs fn again, so fn should have no other effects. At
// the deadline it gives up with [ErrAborted]. If fn returns an error, nothing is written, and Transact
// returns that error, unless fn may have seen an inconsistent state: then it runs again too.
func (c *Client) Transact(ctx context.Context, fn func(tx *Tx) error) error {
	deadline := c.deadline(ctx)
	var last line
	for attempt := 0; ; attempt++ {
		if err := ctx.Err(); err != nil {
			return interrupted(err, nil)
		}
		tx := c.begin(ctx)
		tx.deadline, tx.line = deadline, last
		isOutdated, err := tx.run(fn)
		if !isOutdated {
			return err
		}
		if last = tx.line; last.hasTurn && time.Now().Before(deadline) && ctx.Err() == nil {
			continue
		}
		cause := context.DeadlineExceeded
		if pause := backoff(attempt, 2*time.Millisecond, 64*time.Millisecond, 0); pause < time.Until(deadline) {
			cause = c.wait(ctx, pause, nil)
		}
		if cause != nil {
			return interrupted(cause, errorf(ErrAborted, "others have changed the transaction's keys in each of %d attempts: read fewer keys, or allow more time", attempt+1))
		}
	}
}

func (c *Client) begin(ctx context.Context) *Tx {
	return &Tx{client: c, ctx: ctx, rows: map[string]Item{}, writes: map[string]*pb.TxnWrite{}}
}

// run makes an attempt. isOutdated means that it has written nothing, and that its reads no longer hold.
func (tx *Tx) run(fn func(*Tx) error) (isOutdated bool, err error) {
	trusted := tx.trustedReads()
	func() {
		defer tx.isDone.Store(true)
		err = fn(tx)
	}()
	if err == nil {
		if _, err = tx.commit(); err == nil || isOutage(err) || errors.Is(err, ErrInternal) {
			return false, err // the commit itself may be what has changed the reads
		} else if errors.Is(err, ErrAborted) {
			return true, err
		}
		trusted = 0 // the node has refused the commit later than the read
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if len(tx.reads) <= trusted || tx.ctx.Err() != nil {
		return false, err
	}
	if _, stale := tx.send(nil, nil); stale != nil {
		return errors.Is(stale, ErrAborted), stale
	}
	return false, err
}

// trustedReads returns how many reads alone need no request. A single read has seen one point in time,
// but only a request ends the transaction's turn.
func (tx *Tx) trustedReads() int {
	if tx.line.hasTurn {
		return 0
	}
	return 1
}

// commit fails with ErrAborted if a read no longer holds, and with ErrConflict if a condition is false.
func (tx *Tx) commit() (*pb.TxnResponse, error) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.err != nil || len(tx.writes)+len(tx.conditions) == 0 && len(tx.reads) <= tx.trustedReads() {
		return nil, tx.err
	}
	return tx.send(tx.conditions, tx.writesIn(Range{}))
}

// send sends the checks of the reads, with conditions and sorted writes. The caller holds mu.
func (tx *Tx) send(conditions []*pb.TxnCheck, writes []*pb.TxnWrite) (*pb.TxnResponse, error) {
	var done pb.TxnResponse
	o := &op{method: pb.Method_METHOD_TXN, response: &done, deadline: tx.deadline}
	request := &pb.TxnRequest{Context: &o.context, NamespaceId: tx.client.namespace, Writes: writes}
	o.context.Place = tx.line.place
	request.Checks = append(append(request.Checks, tx.reads...), conditions...)
	if len(writes) > 0 {
		request.Key, o.writes = writes[0].Key, 1
	} else {
		request.Key = request.Checks[0].Key
	}
	o.request, o.key = request, string(request.Key)
	err := tx.client.do(tx.ctx, o)
	tx.line = line{done.Place, done.HasTurn}
	switch failed := int64(done.FailedCheck); {
	case err == nil:
		return &done, nil
	case !errors.Is(err, ErrConflict):
		return nil, err
	case failed < int64(len(tx.reads)):
		return nil, errorf(ErrAborted, "keys that the transaction has read have changed")
	case failed < int64(len(request.Checks)):
		return nil, errorf(ErrConflict, "the transaction's condition on the key %q is false; nothing was written", request.Checks[failed].Key)
	}
	return nil, errorf(ErrInternal, "the node says that check %d has failed, but the transaction has %d", done.FailedCheck, len(request.Checks))
}

// writesIn returns the writes to a range, in the order of their keys. The caller holds mu.
func (tx *Tx) writesIn(r Range) (writes []*pb.TxnWrite) {
	for key, w := range tx.writes {
		if r.contains(key) {
			writes = append(writes, w)
		}
	}
	sort.Slice(writes, func(i, j int) bool { return string(writes[i].Key) < string(writes[j].Key) })
	return writes
}

// An Expiry says when a key is deleted: it is a [TTL] or a [*Lease].
type Expiry interface {
	applyTo(w *pb.TxnWrite) error
}

// TTL is the time to live of a key, from its write on. It must be at least a millisecond.
type TTL time.Duration

func (ttl TTL) applyTo(w *pb.TxnWrite) error {
	if ttl < TTL(time.Millisecond) {
		return errorf(ErrInvalidArgument, "a time to live of %v is too short: give at least 1ms, such as TTL(time.Minute)", time.Duration(ttl))
	}
	w.Expiry = &pb.TxnWrite_TtlMs{TtlMs: uint64((time.Duration(ttl)-1)/time.Millisecond + 1)}
	return nil
}

// Put sets the value of a key, with at most one expiry. Without one, the key no longer expires.
func (tx *Tx) Put(key string, value []byte, expiry ...Expiry) {
	tx.write(key, &pb.TxnWrite{Kind: writePut, Value: append([]byte{}, value...)}, expiry)
}

// Delete deletes a key.
func (tx *Tx) Delete(key string) { tx.write(key, &pb.TxnWrite{Kind: writeDelete}, nil) }

// Add adds delta to a decimal counter without reading it, so that transactions which add to the same key
// do not abort each other. An absent key counts as 0. The key keeps its expiry.
func (tx *Tx) Add(key string, delta int64) {
	tx.write(key, &pb.TxnWrite{Kind: writeAdd, Delta: delta}, nil)
}

func (tx *Tx) write(key string, w *pb.TxnWrite, expiry []Expiry) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.isDone.Load() {
		panic(ErrTxDone)
	}
	var err error
	w.Key = []byte(key)
	switch old := tx.writes[key]; {
	case len(expiry) > 1:
		err = errorf(ErrInvalidArgument, "the key %q has %d expiries: give one", key, len(expiry))
	case len(expiry) == 1 && expiry[0] != nil:
		err = expiry[0].applyTo(w)
	case w.Kind == writeAdd && old != nil && old.Kind == writeAdd:
		w.Delta, err = addChecked(old.Delta, w.Delta)
	case w.Kind == writeAdd && old != nil: // after a put or a delete, the sum is known
		old.Kind = writePut
		old.Value, err = addTo(old.Value, w.Delta)
		w = old
	}
	tx.writes[key] = w
	if tx.err == nil {
		tx.err = err
	}
}

// addTo returns a decimal value plus delta. nil counts as 0.
func addTo(value []byte, delta int64) ([]byte, error) {
	n, err := strconv.ParseInt(string(value), 10, 64)
	if value != nil && (err != nil || strings.HasPrefix(string(value), "+")) {
		return nil, errorf(ErrNotANumber, "cannot add to a value that is no decimal number of 64 bits")
	}
	n, err = addChecked(n, delta)
	return strconv.AppendInt(nil, n, 10), err
}

func addChecked(a, b int64) (int64, error) {
	if sum := a + b; sum < a == (b < 0) {
		return sum, nil
	}
	return 0, errorf(ErrOverflow, "the sum of %d and %d needs more than 64 bits", a, b)
}

// CheckVersion makes the commit fail with [ErrConflict] unless the key has this version. Version 0 means
// that the key is absent. Like all conditions, it applies to the state before the transaction's writes.
func (tx *Tx) CheckVersion(key string, version uint64) {
	tx.require(&pb.TxnCheck{Kind: checkVersion, Key: []byte(key), Version: version})
}

// CheckValue makes the commit fail with [ErrConflict] unless the key has this value.
func (tx *Tx) CheckValue(key string, value []byte) {
	tx.require(&pb.TxnCheck{Kind: checkValue, Key: []byte(key), Value: append([]byte{}, value...)})
}

// CheckExists makes the commit fail with [ErrConflict] unless the key exists.
func (tx *Tx) CheckExists(key string) { tx.require(&pb.TxnCheck{Kind: checkExists, Key: []byte(key)}) }

// CheckLease makes the commit fail with [ErrConflict] unless the lease or lock is still held.
func (tx *Tx) CheckLease(l *Lease) { tx.CheckVersion(l.key, l.token) }

func (tx *Tx) require(condition *pb.TxnCheck) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.isDone.Load() {
		panic(ErrTxDone)
	}
	tx.conditions = append(tx.conditions, condition)
}

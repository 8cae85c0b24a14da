package flotilla

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"flotilla/internal/msgpack"
	"flotilla/internal/pb"
)

const (
	waitSlice     = 3 * time.Second        // a longer wait in a procedure is a series of requests
	waitMarginMax = 500 * time.Millisecond // is kept before the deadline, for the response that ends a wait
	homesMax      = 256
)

// Results are the values that a procedure has returned. Each is nil, a bool, an int64, a uint64 (only
// above the range of int64), a float64, a string, a []any, a map[string]any, or a map[any]any if not all
// of its keys are strings.
type Results []any

// Decode stores the results in the variables that the pointers point to. It converts numbers where that
// is exact, strings to []byte, lists to slices, and maps to maps and structs. Missing results count as nil,
// which sets the zero value.
func (r Results) Decode(pointers ...any) error {
	for i, pointer := range pointers {
		var value any
		if i < len(r) {
			value = r[i]
		}
		if err := msgpack.Assign(pointer, value); err != nil {
			return fmt.Errorf("flotilla: could not decode result %d: %w", i+1, err)
		}
	}
	return nil
}

// Call runs a stored procedure of the namespace's app, exactly once.
//
// Arguments may be nil, booleans, numbers, strings, byte slices, slices, maps, structs, and pointers to
// these. A struct is a map of its exported fields. The tag `flotilla:"name"` renames a field, and
// `flotilla:"-"` leaves it out.
//
// If the procedure returns nil and a reason, the error is [ErrCallRefused], with that Reason. If it is
// still in tx:wait() shortly before the deadline, the error is [ErrCallWaits].
func (c *Client) Call(ctx context.Context, procedure string, args ...any) (Results, error) {
	return c.CallAt(ctx, "", procedure, args...)
}

// CallAt is like Call, but runs the procedure in the region of the key home, which should be the first key
// that it uses. Call guesses that key from earlier calls, and a wrong guess costs a round trip.
func (c *Client) CallAt(ctx context.Context, home, procedure string, args ...any) (Results, error) {
	packed, err := msgpack.Encode(args)
	if err != nil {
		return nil, errorf(ErrInvalidArgument, "could not encode the arguments of %s: %v", procedure, err)
	}
	name, isFinal, isFound := procedureName{c.namespace, procedure}, home != "", false
	if !isFinal {
		home = c.homes.guess(name, args)
	}
	deadline := c.deadline(ctx)
	waitUntil := deadline.Add(-clamp(time.Until(deadline)/4, 0, waitMarginMax))
	request := &pb.CallRequest{NamespaceId: c.namespace, Procedure: []byte(procedure), Arguments: packed}
	for {
		var done pb.CallResponse
		o := &op{method: pb.Method_METHOD_CALL, request: request, response: &done, deadline: deadline, key: home, isKeyless: home == "", writes: 1}
		request.Context, request.Key = &o.context, []byte(home)
		isRetry := false
		o.prepare = func(*route) error {
			if isRetry && !isFinal && home != "" && !o.isInDoubt {
				return errBadGuess
			}
			if isRetry = true; done.Place != 0 {
				request.Place = done.Place
			}
			request.HomeIsFinal, request.IsRepeat = isFinal || o.isInDoubt, o.isInDoubt
			request.WaitMs = uint32(clamp(time.Until(waitUntil), 0, waitSlice).Milliseconds())
			return nil
		}
		err := c.do(ctx, o)
		if done.Place != 0 {
			request.Place = done.Place
		}
		if isFound && done.Hlc != 0 {
			c.homes.remember(name, home, args)
		}
		switch {
		case err == errBadGuess:
			c.homes.remember(name, "", nil)
			home = ""
		case errors.Is(err, codeCallElsewhere):
			if isFinal || len(done.Home) == 0 {
				return nil, errorf(ErrInternal, "the node names a home that the call of %s cannot have", procedure)
			}
			home, isFinal, isFound = string(done.Home), true, true
		case errors.Is(err, ErrCallWaits):
			pause := clamp(time.Duration(done.Status.GetBackoffMs())*time.Millisecond, time.Millisecond, waitSlice)
			cause := context.DeadlineExceeded
			if pause < time.Until(waitUntil) {
				cause = c.wait(ctx, pause, nil)
			}
			if cause != nil && done.IsInLine {
				return nil, interrupted(cause, errorf(ErrServerIsBusy, "%s was still queued behind other calls; nothing was written", procedure))
			}
			if cause != nil {
				return nil, interrupted(cause, errorf(ErrCallWaits, "%s was still waiting; nothing was written", procedure))
			}
		case err == nil:
			results, err := msgpack.Decode(done.Result)
			if err != nil {
				return nil, errorf(ErrResultLost, "%s has committed, but its result is malformed: %v", procedure, err)
			}
			return results, nil
		default:
			if e := refusal(err, ErrCallRefused); e != nil {
				if reason, _ := msgpack.Decode(done.Result); len(reason) > 0 {
					e.Reason, e.Message = reason[0], fmt.Sprintf("%s has refused: %v", procedure, reason[0])
				}
			}
			return nil, err
		}
	}
}

// errBadGuess means that the region of a guessed home does not serve, and the call may not need it.
var errBadGuess = errors.New("the guessed home is unavailable")

type procedureName struct {
	namespace uint32
	name      string
}

// homes has the last home that a node has named for each procedure, and which argument was part of it.
// After "stock/apple" for reserve("apple"), the guess for reserve("pear") is "stock/pear".
type homes struct {
	mu       sync.Mutex
	patterns map[procedureName]homePattern
}

type homePattern struct {
	before, after string
	argument      int // index of the one between them; -1: none
}

func (h *homes) guess(name procedureName, args []any) string {
	h.mu.Lock()
	p, ok := h.patterns[name]
	h.mu.Unlock()
	if !ok || p.argument < 0 || p.argument >= len(args) {
		return p.before
	} else if home := p.before + keyText(args[p.argument]) + p.after; len(home) <= keySizeMax {
		return home
	}
	return ""
}

func (h *homes) remember(name procedureName, home string, args []any) {
	p, longest := homePattern{before: home, argument: -1}, 0
	for i, arg := range args {
		text := keyText(arg)
		if at := strings.LastIndex(home, text); at >= 0 && len(text) > longest {
			p, longest = homePattern{home[:at], home[at+len(text):], i}, len(text)
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.patterns == nil || len(h.patterns) >= homesMax {
		h.patterns = map[procedureName]homePattern{}
	}
	h.patterns[name] = p
}

// keyText returns an argument as a procedure would put it into a key, or "".
func keyText(arg any) string {
	switch arg := arg.(type) {
	case []byte:
		return string(arg)
	case string, int, int32, int64, uint, uint32, uint64:
		return fmt.Sprint(arg)
	}
	return ""
}

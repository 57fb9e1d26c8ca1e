package kvd

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// This file adds the tokens of the enclosing locks to a request: those that its context
// carries, and those of `kvctl lock`. kvctl and the Python client have the same rules.

const maxFences = 17 // The option fence, and 16 in the option under.

var (
	fencePattern       = regexp.MustCompile(`(?s)^(.+):([1-9]\d{0,17})(?:,\d+)?$`)
	outerFencesPattern = regexp.MustCompile(`^(?:[1-9]\d{0,17}:(?:[0-9a-fA-F]{2})+(?:,|$))*$`)
	keyReadMethods     = map[string]bool{"kv.get": true, "kv.range": true, "kv.count": true}
)

// held is a lock's name and token.
type held struct {
	name  data
	token int64
}

func (h held) MarshalJSON() ([]byte, error) { return json.Marshal([]any{h.name, h.token}) }

// fencedError returns ErrFenced. cause is the error of the request's context, or nil.
func (h held) fencedError(cause error) error {
	return &Error{Code: "FENCED", Message: fmt.Sprintf("%q is no longer held with token %d", h.name, h.token), cause: cause}
}

// holdersKey is the key of a context's []*holder, innermost first.
type holdersKey struct{}

func holdersOf(ctx context.Context) []*holder {
	holders, _ := ctx.Value(holdersKey{}).([]*holder)
	return holders
}

// carrying returns a context with h and the locks of parent, which parent does not cancel.
func carrying(parent context.Context, h *holder) context.Context {
	holders := []*holder{h}
	for _, outer := range holdersOf(parent) {
		if outer.Reason() != ErrReleased { // Otherwise a chain of hand-over-hand locks would grow without limit.
			holders = append(holders, outer)
		}
	}
	return context.WithValue(context.Background(), holdersKey{}, holders)
}

// inheritedLocks returns the locks of the enclosing `kvctl lock` commands, innermost first.
func inheritedLocks() ([]held, error) {
	text := os.Getenv("KVCTL_FENCE")
	if text == "" {
		return nil, nil
	}
	inner, outer := fencePattern.FindStringSubmatch(text), os.Getenv("KVCTL_OUTER_FENCES")
	if inner == nil {
		return nil, &Error{Code: "BAD_REQUEST",
			Message: fmt.Sprintf("KVCTL_FENCE is %q, not NAME:TOKEN; pass it on as kvctl lock sets it, or unset it", text)}
	}
	if !outerFencesPattern.MatchString(outer) {
		return nil, &Error{Code: "BAD_REQUEST", Message: "KVCTL_OUTER_FENCES is malformed; pass it on as kvctl lock sets it"}
	}
	token, _ := strconv.ParseInt(inner[2], 10, 64) // The patterns admit only what can be parsed.
	locks := []held{{data(inner[1]), token}}
	for _, item := range strings.FieldsFunc(outer, func(r rune) bool { return r == ',' }) {
		digits, hexName, _ := strings.Cut(item, ":")
		token, _ := strconv.ParseInt(digits, 10, 64)
		name, _ := hex.DecodeString(hexName)
		locks = append(locks, held{data(name), token})
	}
	return locks, nil
}

// Unfenced returns a client with the same connections whose requests carry no token of an
// enclosing lock, whether from their context or from KVCTL_FENCE.
func (c *Client) Unfenced() *Client {
	return &Client{transport: c.transport, session: c.session, isUnfenced: true}
}

// enclosingLocks returns the tokens for a request, innermost first, or ErrFenced if one of
// the holds has ended.
func (c *Client) enclosingLocks(ctx context.Context) (locks []held, err error) {
	if c.isUnfenced {
		return nil, nil
	}
	for i, h := range holdersOf(ctx) {
		if i > 0 && h.Reason() == ErrReleased { // The program has given up an outer lock, and kept the inner one.
			continue
		}
		isShared, err := c.sharesCluster(ctx, h.client.transport)
		if err != nil {
			return nil, err
		}
		if !isShared { // A token means nothing to another cluster.
			continue
		}
		if h.Reason() != nil {
			return nil, h.held().fencedError(ctx.Err())
		}
		locks = append(locks, h.held())
	}
	inherited, err := inheritedLocks()
	return append(locks, inherited...), err
}

// sharesCluster reports whether this client is of the cluster of another, which holds a lock.
func (t *transport) sharesCluster(ctx context.Context, other *transport) (bool, error) {
	if t.token.Load() == nil {
		if _, err := t.call(ctx, request{method: "hello", params: params{}}, &struct{}{}); err != nil {
			return false, err
		}
	}
	return clusterOf(*t.token.Load()) == clusterOf(*other.token.Load()), nil
}

// callFenced is like call, with the tokens of the enclosing locks.
func (c *Client) callFenced(ctx context.Context, q request, out any) error {
	if !q.isFenceable() {
		_, err := c.call(ctx, q, out)
		return err
	}
	deadline := time.Now().Add(firstOf(q.timeout, c.config.Timeout))
	locks, err := c.enclosingLocks(ctx)
	if err != nil {
		return c.explainCancellation(ctx, err)
	}
	earlier, last, err := q.fenced(locks)
	if err != nil {
		return err
	}
	for _, read := range earlier {
		read.timeout = longer(until(deadline), 1)
		if _, err := c.call(ctx, read, &struct{}{}); err != nil {
			return c.explainCancellation(ctx, err)
		}
	}
	last.timeout = longer(until(deadline), 1)
	_, err = c.call(ctx, last, out)
	return c.explainCancellation(ctx, err)
}

// explainCancellation makes a request that the end of its context's lock has canceled fail with ErrFenced.
func (c *Client) explainCancellation(ctx context.Context, err error) error {
	holders := holdersOf(ctx)
	isCanceled := errors.Is(err, context.Canceled) && errors.Is(err, ErrNotApplied)
	if isCanceled && !c.isUnfenced && len(holders) > 0 && holders[0].Reason() != nil {
		return holders[0].held().fencedError(context.Canceled)
	}
	return err
}

// isFenceable is false for weaker reads, the reads of a cache, and the gets of fill tokens.
func (q *request) isFenceable() bool {
	level := q.params["level"]
	if q.isStream || level != nil && fmt.Sprint(level) != "linearizable" {
		return false
	}
	if q.method == "kv.get" {
		return !q.params.hasAny("fill", "fill_ms")
	}
	return keyReadMethods[q.method] || idemMethods[q.method]
}

// fenced returns the requests that carry out q with its own tokens and the enclosing ones.
//
// Where a read cannot carry a token, an earlier read shows the token to the same groups. They
// then refuse the lock's former holders before the program sees a value.
func (q request) fenced(enclosing []held) (earlier []request, last request, err error) {
	fences, isValid := q.params.fences()
	for _, lock := range enclosing {
		if !containsFence(fences, lock) {
			fences = append(fences, lock)
		}
	}
	if len(fences) == 0 || !isValid { // Replacing an empty fence would hide that its lock was not acquired.
		return nil, q, nil
	}
	if len(fences) > maxFences {
		return nil, q, &Error{Code: "TOO_LARGE",
			Message: fmt.Sprintf("%s is within %d locks; nest at most %d", q.method, len(fences), maxFences)}
	}
	var isSnapshot bool
	q.params.decode("snapshot", &isSnapshot)
	switch {
	case q.write:
		q.params = q.params.withFences(fences)
	case q.method == "kv.txn":
		earlier = q.params.readsBeforeTxn(fences)
		if earlier != nil {
			fences = nil
		}
		q.params = q.params.withFences(fences)
	case isSnapshot:
		earlier = firstKeys(q.params.only("prefix", "begin", "end"), fences)
		q.params = q.params.withFences(nil)
	default:
		for _, fence := range fences[1:] {
			read := request{method: q.method, params: q.params.withFences([]any{fence})}
			if q.method == "kv.range" {
				read.params["limit"] = 1
			}
			earlier = append(earlier, read)
		}
		q.params = q.params.withFences(fences[:1])
	}
	return earlier, q, nil
}

// readsBeforeTxn returns nil unless a read-only transaction has a range, which would need a
// {tag} with a fence.
func (p params) readsBeforeTxn(fences []any) (reads []request) {
	gets := map[string][][]json.RawMessage{}
	for _, branch := range []string{"then", "else"} {
		for _, op := range p.entries(branch) {
			if len(op) >= 3 && string(op[0]) == `"range"` {
				reads = append(reads, firstKeys(params{"begin": op[1], "end": op[2]}, fences)...)
			} else {
				gets[branch] = append(gets[branch], op)
			}
		}
	}
	if reads == nil {
		return nil
	}
	// Either branch may run, so the gets of both are made. Together they could exceed the limit of one list.
	if len(gets["then"])+len(p.entries("compare")) > 0 {
		rest := p.only("compare").withFences(fences)
		rest["then"] = gets["then"]
		reads = append(reads, request{method: "kv.txn", params: rest})
	}
	if len(gets["else"]) > 0 {
		reads = append(reads, request{method: "kv.txn", params: params{"then": gets["else"]}.withFences(fences)})
	}
	return reads
}

func firstKeys(bounds params, fences []any) (reads []request) {
	for _, fence := range fences {
		p := bounds.withFences([]any{fence})
		p["limit"] = 1
		reads = append(reads, request{method: "kv.range", params: p})
	}
	return reads
}

// fences returns the tokens in the options fence and under, which Call passes on in any type.
func (p params) fences() (fences []any, isValid bool) {
	var fence, under []json.RawMessage
	if _, hasFence := p["fence"]; hasFence {
		p.decode("fence", &fence)
		if len(fence) == 0 {
			return nil, false
		}
		fences = append(fences, p["fence"])
	}
	if _, hasUnder := p["under"]; hasUnder {
		p.decode("under", &under)
		if under == nil || (fence == nil && len(under) > 0) {
			return nil, false
		}
	}
	for _, other := range under {
		fences = append(fences, other)
	}
	return fences, true
}

func containsFence(fences []any, wanted held) bool {
	for _, fence := range fences {
		if lock, isHeld := fence.(held); isHeld && lock == wanted {
			return true
		}
	}
	return false
}

// withFences returns a copy that has exactly these tokens.
func (p params) withFences(fences []any) params {
	out := params{}
	for name, value := range p {
		if name != "fence" && name != "under" {
			out[name] = value
		}
	}
	if len(fences) > 0 {
		out["fence"] = fences[0]
	}
	if len(fences) > 1 {
		out["under"] = fences[1:]
	}
	return out
}

func (p params) only(names ...string) params {
	out := params{}
	for _, name := range names {
		if value, has := p[name]; has {
			out[name] = value
		}
	}
	return out
}

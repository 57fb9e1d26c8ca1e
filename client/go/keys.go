package kvd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

// Item is a key and its value. Snapshots, transactions and quorum reads do not report TTL
// and Leased.
type Item struct {
	Key, Value string
	Rev        int64
	TTL        time.Duration // The remaining time, or the TTL of the key's lease; 0 if none.
	Leased     bool
}

// An Option changes a request. The cluster refuses an option that the method does not take.
type Option func(params)

// TTL makes the key of a write expire after 1 ms to 30 days.
func TTL(d time.Duration) Option { return func(p params) { p["ttl_ms"] = ttlMilliseconds(d) } }

// ttlMilliseconds gives an invalid TTL for a number without a unit, such as TTL(60).
func ttlMilliseconds(d time.Duration) int64 {
	if d < time.Millisecond {
		return 0
	}
	return milliseconds(d)
}

// KeepTTL makes the option TTL of an Incr or CAS apply only if the key has no TTL or lease.
func KeepTTL() Option { return func(p params) { p["keep_ttl"] = true } }

// DropTTL makes an Incr or CAS remove the key's TTL or lease.
func DropTTL() Option { return func(p params) { p["keep_ttl"] = false } }

// IfRev makes a Put or Delete fail with ErrConflict unless the key has this revision. 0
// requires a missing key.
func IfRev(rev int64) Option { return func(p params) { p["if_rev"] = rev } }

// Quorum makes a Get ask a quorum of replicas instead of the leader.
func Quorum() Option { return func(p params) { p["level"] = "quorum" } }

// Stale lets any replica serve a Get, Range or Count. If maxAge is not 0, it limits the staleness.
func Stale(maxAge time.Duration) Option {
	return func(p params) { p["level"], p["max_age_ms"] = "stale", milliseconds(maxAge) }
}

// Between restricts a Range, Count or Snapshot to [begin, end). An empty bound is unlimited.
func Between(begin, end string) Option {
	return func(p params) { p["begin"], p["end"] = data(begin), data(end) }
}

// Prev adds the previous values to the events of WatchWith and WatchPrefixWith.
func Prev() Option { return func(p params) { p["prev"] = true } }

// Consistent adds events of type mark to WatchWith and WatchPrefixWith. The events up to a
// mark give a state that existed.
func Consistent() Option { return func(p params) { p["consistent"] = true } }

// Idem names a write. Repeating it within a day has no effect, even in another process.
func Idem(id string) Option { return func(p params) { p["idem"] = data(id) } }

func (p params) with(options []Option) params {
	for _, option := range options {
		option(p)
	}
	return p
}

type session struct {
	turn  chan struct{} // Is full during a request.
	mutex sync.Mutex
	token string
}

// Session returns a client whose reads use any replica, but see at least what it has
// written or read. Its requests take turns. token is "", or the Token of another session.
func (c *Client) Session(token string) *Client {
	return &Client{transport: c.transport, session: &session{turn: make(chan struct{}, 1), token: token},
		isUnfenced: c.isUnfenced}
}

// Token returns the token of a Session, and otherwise "".
func (c *Client) Token() string {
	if c.session == nil {
		return ""
	}
	c.session.mutex.Lock()
	defer c.session.mutex.Unlock()
	return c.session.token
}

// do calls a method on keys.
func (c *Client) do(ctx context.Context, q request) (r reply, err error) {
	if c.session == nil {
		_, err = c.callWithin(ctx, q, &r)
	} else {
		err = c.callInSession(ctx, q, &r)
	}
	return r, err
}

func (c *Client) callInSession(ctx context.Context, r request, out *reply) error {
	if !r.isStream { // A stream could keep the turn for much longer than the timeout.
		timeout, began := firstOf(r.timeout, c.config.Timeout), time.Now()
		hasTurn := enter(ctx, c.session.turn, timeout*4/5)
		if !hasTurn && ctx.Err() != nil {
			return r.named(c.explainCancellation(ctx, canceledError(ctx)))
		} else if !hasTurn {
			return r.named(&Error{Code: "BUSY", Message: r.method + " timed out behind other requests of its session", unavailable: true})
		}
		defer func() { <-c.session.turn }()
		r.timeout = longer(timeout-time.Since(began), 1)
	}
	sent := c.Token()
	r.params["token"] = sent
	if readMethods[r.method] && r.params["level"] == nil {
		r.params["level"] = "session"
	}
	if _, err := c.callWithin(ctx, r, out); err != nil || out.Token == "" {
		return err
	}
	c.session.mutex.Lock()
	defer c.session.mutex.Unlock()
	if !r.isStream || c.session.token == sent { // A stream's token lacks the writes that overtook it.
		c.session.token = out.Token
	}
	return nil
}

func (c *Client) write(ctx context.Context, method, key string, p params) (r reply, err error) {
	p["key"] = data(key)
	r, err = c.do(ctx, request{method: method, params: p, write: true})
	if err == nil && p["if_rev"] != nil && r.Swapped != nil && !*r.Swapped {
		return reply{}, &Error{Code: "CONFLICT", Message: fmt.Sprintf("%q has revision %d, not %d", key, r.Rev, p["if_rev"])}
	}
	return r, err
}

// Get reads a key, or fails with ErrNotFound. By default the read is linearizable.
func (c *Client) Get(ctx context.Context, key string, options ...Option) (Item, error) {
	p := params{"key": data(key), "long_ttl": true}.with(options)
	r, err := c.do(ctx, request{method: "kv.get", params: p})
	if err == nil && !r.Found {
		err = &Error{Code: "NOT_FOUND", Message: fmt.Sprintf("%q does not exist", key)}
	}
	return r.item(key), err
}

// Put sets a key and returns its revision.
func (c *Client) Put(ctx context.Context, key, value string, options ...Option) (int64, error) {
	r, err := c.write(ctx, "kv.put", key, params{"value": data(value)}.with(options))
	return r.Rev, err
}

// Delete deletes a key and reports whether it existed.
func (c *Client) Delete(ctx context.Context, key string, options ...Option) (bool, error) {
	r, err := c.write(ctx, "kv.del", key, params{}.with(options))
	return r.Deleted.number != 0, err
}

// CAS sets a key if it has the expected value. To require a missing key, use Put with IfRev(0).
// Without options, the key keeps its TTL or lease.
func (c *Client) CAS(ctx context.Context, key, expected, value string, options ...Option) (bool, error) {
	r, err := c.write(ctx, "kv.cas", key, params{"expected": data(expected), "new": data(value)}.with(options))
	return r.Swapped != nil && *r.Swapped, err
}

// Incr adds to an integer value and returns the sum. A missing key counts as 0.
// Without options, the key keeps its TTL or lease.
func (c *Client) Incr(ctx context.Context, key string, delta int64, options ...Option) (int64, error) {
	r, err := c.write(ctx, "kv.incr", key, params{"delta": delta}.with(options))
	return r.Value.number, err
}

// Snapshot reads the keys with the prefix at one point in time. A watch from pos reports
// exactly the later changes. It fails with ErrTooLarge above 10,000 keys or 2 MiB.
func (c *Client) Snapshot(ctx context.Context, prefix string, options ...Option) (items []Item, pos string, err error) {
	r, err := c.do(ctx, snapshotRequest(prefix, options))
	return r.items(), r.Token, err
}

func snapshotRequest(prefix string, options []Option) request {
	p := params{"prefix": data(prefix), "snapshot": true, "level": "linearizable"}
	return request{method: "kv.range", params: p.with(options)}
}

// Count returns the number of keys with the prefix. A linearizable count of up to 10,000 is one
// point in time. A larger one may or may not include keys that are written or deleted meanwhile.
func (c *Client) Count(ctx context.Context, prefix string, options ...Option) (count int64, err error) {
	p := params{"prefix": data(prefix), "partial": true}.with(options)
	for {
		page, err := c.do(ctx, request{method: "kv.count", params: p})
		if err != nil {
			return 0, err
		}
		count += page.Count
		if !page.More {
			return count, nil
		}
		p["begin"] = page.Next
	}
}

// DeletePrefix deletes the keys with a prefix, which must not be empty, and returns their
// number. It works in steps: after ErrUnknown, at least that number is deleted.
func (c *Client) DeletePrefix(ctx context.Context, prefix string) (deleted int64, err error) {
	size := newWindow(c.config.Timeout)
	size.bytes /= 8
	for begin := data(""); ; {
		p := params{"prefix": data(prefix), "begin": begin, "limit": size.keys()}
		r, err := c.do(ctx, request{method: "kv.delrange", params: p, write: true})
		var failure *Error
		if errors.As(err, &failure) && deleted > 0 {
			message := fmt.Sprintf("%d keys were deleted before %s: %s", deleted, failure.Code, failure.Message)
			return deleted, &Error{Code: "UNKNOWN", Message: message, unknown: true, cause: failure.cause}
		}
		deleted, begin = deleted+r.Deleted.number, r.Next
		if err != nil || !r.More {
			return deleted, err
		}
		r.arrival.bytes = size.bytes                               // The size of the reply says nothing about that of the step.
		size.distance = shorter(size.distance, c.config.Timeout/4) // More is the step's own work.
		size.noteReply(r.arrival)
	}
}

package kvd

import (
	"context"
	"time"
)

// This file sends a large request only where a small one is served, because its copies
// would share a narrow link. See docs/failover.md ("Large requests").

// check is a small read of a large request's first key.
type check struct {
	address *address  // Where it starts.
	until   time.Time // When its owner ends it.
	cancel  context.CancelFunc
	done    chan struct{}

	// These are valid once it is done.
	first, responder *attempt
}

func (r *retry) startCheck(to *address, limit time.Duration) {
	ctx, cancel := context.WithCancel(r.ctx)
	c := &check{address: to, until: time.Now().Add(limit), cancel: cancel, done: make(chan struct{})}
	compare := []any{[]any{"rev", data(r.params.firstKey()), "=", 0}}
	q := request{method: "kv.txn", params: params{"compare": compare}, timeout: r.timeout, serves: c}
	r.check = c
	go func() {
		defer close(c.done)
		_, _ = r.call(ctx, q, &struct{}{}) // Only its responder matters.
	}()
}

// endCheck returns the check that it has ended, or nil.
func (r *retry) endCheck() *check {
	c := r.check
	if c != nil {
		r.check = nil
		c.cancel()
		<-c.done
	}
	return c
}

// advanceLarge starts a check, or acts on its result. next is the preferred untried address.
func (r *retry) advanceLarge(next *address, untried int) {
	var upload *attempt
	for _, a := range r.open {
		if !a.sent().IsZero() {
			upload = a
		}
	}
	c, spare := r.endCheck(), r.left()-r.timeout/10
	needsCheck := c == nil && spare > 0
	switch {
	case needsCheck && upload != nil:
		r.startCheck(upload.address, spare)
	case needsCheck && r.started > 0:
		r.startCheck(next, spare)
	case needsCheck && r.pool.isQuiet(next):
		r.startCheck(next, shorter(spare, r.timeout/3))
	case c == nil || c.responder == nil || r.refused[c.responder.address]:
		r.start(&attempt{address: next, share: r.share(untried)})
	case upload != nil && c.responder == c.first: // The copy may still be in a proxy's buffer.
		r.pauseUntil = time.Now().Add(shorter(r.timeout/10, spare))
	case r.tried[c.responder.address]: // The others cannot serve, so the round is over.
		r.endRound()
	default:
		r.start(&attempt{address: c.responder.address, share: r.share(untried)})
	}
}

// startAsCheck starts an attempt of the read that is a check.
func (r *retry) startAsCheck(next *address) {
	a := &attempt{address: next, share: shorter(longer(r.prompt(), r.timeout/10), r.timeout/3)}
	if r.started == 0 {
		a.address, r.serves.first = r.serves.address, a
	}
	r.start(a)
}

func (c *check) note(a *attempt) {
	if c.responder == nil && !nodeFailures[a.status] { // A missing permission to read is a response too.
		c.responder = a
	}
}

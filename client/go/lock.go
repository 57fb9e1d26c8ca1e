package kvd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// One node holds a waiting acquire for a time between these, or a third of a short TTL.
const minLockPoll, maxLockPoll = 250 * time.Millisecond, 5 * time.Second

// holder acquires a lock, and renews it until it is lost or released.
type holder struct {
	client   *Client
	name     string
	owner    string
	token    int64
	ttl      time.Duration
	expires  bool            // It is lost when no keepalive was confirmed for ttl.
	life     context.Context // Is canceled once the hold ends.
	cancel   context.CancelFunc
	attempts attemptClock
	logged   chan struct{} // Is closed once the end is logged.
	until    atomic.Pointer[time.Time]

	ctx         context.Context // For the program's work. It also ends with the loss of an outer lock.
	unbind      context.CancelFunc
	outerTokens []any           // Those that enclosed the acquire.
	values      context.Context // Provides the values of ctx.

	mutex    sync.Mutex
	failure  error // Of the last renewal.
	reason   error
	contexts map[*context.CancelFunc]bool // A loss cancels all of them, and a release those with true.
}

// attemptClock numbers the acquires and releases of one owner; see docs/locks.md.
type attemptClock struct {
	skew  *atomic.Int64
	mutex sync.Mutex
	last  int64
	keeps bool // Stamps equal the last one, until that is refused.
}

// repeat lets a waiter's next requests keep their stamp. Such a request needs no log entry,
// but it cannot join the queue.
func (c *attemptClock) repeat(keeps bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.keeps = keeps
}

func (c *attemptClock) next() int64 {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if !c.keeps {
		c.last++
		if now := time.Now().UnixMicro() + c.skew.Load(); now > c.last {
			c.last = now
		}
	}
	return c.last
}

// correct adopts the number in a refusal: the node's clock if isAhead, and else a lower bound.
func (c *attemptClock) correct(number int64, isAhead bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if isAhead {
		c.skew.Store(number - time.Now().UnixMicro())
	}
	if isAhead || number > c.last {
		c.last = number
	}
	c.keeps = false
}

// Lock is a held lock, semaphore permit or leadership. It is reported lost no later than
// its lease can have ended, even if no node responds.
type Lock struct{ *holder }

// Lease is a lease for keys, which are deleted when it ends. It is renewed through any
// outage, and reported lost when the cluster refuses a renewal.
type Lease struct{ *holder }

// Lock waits for a lock until ctx ends. Once it is held, the end of ctx has no effect on it.
// The lock's Context carries its token, and those of the locks that ctx carries. If waiting
// within those locks is a deadlock, the wait may fail with ErrDeadlock.
//
// If ctx ends the wait, the error is that of ctx. It is also ErrLocked if another client held
// the lock, or ErrUnavailable if no node responded in time. The same applies to the other waits.
func (c *Client) Lock(ctx context.Context, name string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, "lock.acquire", name, ttl, params{})
}

// TryLock is like Lock, but fails with ErrLocked instead of waiting.
func (c *Client) TryLock(ctx context.Context, name string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, "lock.acquire", name, ttl, params{"wait_ms": 0})
}

// Semaphore waits for one permit of a semaphore.
func (c *Client) Semaphore(ctx context.Context, name string, permits int, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, "sem.acquire", name, ttl, params{"permits": permits})
}

// Campaign waits until this client is the leader of an election, and publishes value.
func (c *Client) Campaign(ctx context.Context, name, value string, ttl time.Duration) (*Lock, error) {
	return c.lock(ctx, "election.campaign", name, ttl, params{"value": data(value)})
}

// Leader returns the value that an election's leader has published, or ErrNotFound.
func (c *Client) Leader(ctx context.Context, name string) (string, error) {
	var r struct{ Holders []struct{ Value data } }
	if _, err := c.callWithin(ctx, request{method: "election.leader", params: params{"name": data(name)}}, &r); err != nil {
		return "", err
	}
	if len(r.Holders) == 0 {
		return "", &Error{Code: "NOT_FOUND", Message: fmt.Sprintf("%q has no leader", name)}
	}
	return string(r.Holders[0].Value), nil
}

// Lease waits for the lock name, and holds it as a lease for keys.
func (c *Client) Lease(ctx context.Context, name string, ttl time.Duration) (*Lease, error) {
	h := &holder{client: c, name: name, ttl: ttl}
	if err := h.start(ctx, "lock.acquire", params{}); err != nil {
		return nil, err
	}
	return &Lease{h}, nil
}

func (c *Client) lock(ctx context.Context, method, name string, ttl time.Duration, p params) (*Lock, error) {
	h := &holder{client: c, name: name, ttl: ttl, expires: true}
	if err := h.start(ctx, method, p); err != nil {
		return nil, err
	}
	return &Lock{h}, nil
}

func (h *holder) start(ctx context.Context, method string, p params) error {
	if h.ttl < 100*time.Millisecond {
		return &Error{Code: "BAD_REQUEST", Message: fmt.Sprintf("the TTL %v is below 100ms", h.ttl)}
	}
	h.owner, h.attempts.skew = randomID(), &h.client.clockSkew
	if ctx.Err() != nil { // No request is sent, so the error says nothing about the lock.
		return h.client.explainCancellation(ctx, canceledError(ctx))
	}
	sent, err := h.acquire(ctx, method, p)
	if failure := h.client.ended(ctx); failure != nil { // A grant is of no use any more.
		err = failure
	}
	if err != nil {
		h.abandon()
		return err
	}
	end := sent.Add(h.ttl)
	h.until.Store(&end)
	h.logged, h.contexts = make(chan struct{}), map[*context.CancelFunc]bool{}
	h.life, h.cancel = context.WithCancel(context.Background())
	h.ctx, h.unbind = h.life, h.cancel
	if h.expires { // A lease for keys fences no requests.
		h.protect(ctx)
	}
	go h.renew(sent)
	return nil
}

// protect creates the context of a lock that was acquired with parent, and watches its expiry.
func (h *holder) protect(parent context.Context) {
	locks := []enclosure{{holder: h}}
	h.outerTokens, _ = inheritedLocks() // If they are malformed, no write carries them.
	h.values = parent
	// A chain of hand-over-hand locks must keep neither the contexts nor the tokens of released locks.
	for _, outer := range h.client.enclosures(parent) {
		if outer.ctx == parent {
			h.values = outer.values
		}
		if outer.Reason() != ErrReleased {
			locks = append(locks, enclosure{outer.holder, true})
			h.outerTokens = append(h.outerTokens, outer.held())
		}
	}
	h.ctx, h.unbind = enclose(withValues{context.Background(), h.values}, locks)
	h.client.holds.add(h)
	go func() {
		for h.life.Err() == nil {
			sleepUntil(h.life, h.checkExpiry())
		}
	}()
}

// abandon gives up the place in the queue, or a grant whose response was lost. After a
// second, it continues in the background.
func (h *holder) abandon() {
	err := h.release(context.Background(), request{timeout: shorter(h.client.config.Timeout, time.Second)}, &struct{}{})
	if errors.Is(err, ErrUnavailable) && h.client.hasReached.Load() {
		go h.release(context.Background(), request{}, &struct{}{})
	}
}

func (h *holder) acquire(ctx context.Context, method string, p params) (time.Time, error) {
	p["name"], p["owner"], p["ttl_ms"] = data(h.name), h.owner, milliseconds(h.ttl)
	if host, err := os.Hostname(); err == nil && p["value"] == nil {
		p["value"] = fmt.Sprintf("%s:%d", host, os.Getpid()) // For kvctl locks.
	}
	q := request{method: method, params: p, attempts: &h.attempts}
	mayWait, slice := p["wait_ms"] == nil, never
	if end, ok := ctx.Deadline(); ok { // Three nodes get a poll and a share each.
		slice = longer(time.Until(end)/6, minLockPoll)
	}
	poll := shorter(shorter(h.ttl/3, maxLockPoll), slice)
	// The place in the queue lasts for one TTL, so another node must be asked before that.
	share := shorter(shorter(longer(h.ttl/3, minLockPoll), h.client.config.Timeout/3), slice)
	news := waitNews{dueAt: time.Now().Add(poll + share)}
	// If ctx ends too soon to tell a wait from a silent node, the first request does not wait.
	for waits := mayWait && slice > minLockPoll; ; waits = mayWait {
		if waits { // A request that ends before its wait_ms keeps the place in the queue.
			q.wait, q.nodeTime, q.maxShare = 24*time.Hour, poll, share
		}
		var r struct {
			Acquired bool
			Token    int64
			Place    int64
			Deadlock string
		}
		sent, err := h.client.callWithin(ctx, q, &r)
		h.attempts.repeat(mayWait && err == nil && !r.Acquired && r.Place > 0)
		h.token = r.Token
		if err == nil { // On a slow link, the next response takes as long as this one.
			news = waitNews{isHeld: !r.Acquired, dueAt: time.Now().Add(longer(time.Since(sent), poll) + share)}
		}
		for err == nil && r.Acquired && -until(sent) > h.ttl/2 { // The grant was slow, or the process was paused.
			sent, err = h.keepAlive(ctx)
		}
		hasExpired := r.Acquired && errors.Is(err, ErrFenced)
		switch {
		case r.Deadlock != "":
			return sent, q.named(&Error{Code: "DEADLOCK", Message: r.Deadlock + "; release the enclosing locks before you retry"})
		case mayWait && (h.client.outlasts(err) || hasExpired):
		case hasExpired:
			return sent, &Error{Code: "LOCKED", Message: fmt.Sprintf("%q expired before its grant arrived; raise its TTL", h.name)}
		case err != nil || r.Acquired:
			news.explain(err, h.name)
			return sent, err
		case !mayWait:
			return sent, &Error{Code: "LOCKED", Message: fmt.Sprintf("%q is held by another client", h.name)}
		}
	}
}

// waitNews is what a waiter has last heard about its lock.
type waitNews struct {
	isHeld bool      // By another client.
	dueAt  time.Time // Without another response until then, the cluster counts as unavailable.
}

// explain adds the reason to the error of a wait that its context has ended.
func (n waitNews) explain(err error, name string) {
	var failure *Error
	if !errors.As(err, &failure) || failure.cause == nil || reasons[failure.Code] != nil {
		return
	}
	isOverdue := until(n.dueAt) <= 0
	if n.isHeld && !isOverdue {
		failure.locked = true
		failure.Code, failure.Message = "CANCELED", fmt.Sprintf("%v: %q is held by another client", failure.cause, name)
		return
	}
	// A cancellation during the first poll shows neither.
	failure.unavailable = isOverdue || failure.cause == context.DeadlineExceeded
}

// releaseReply is the result of a release.
type releaseReply struct {
	Released      *bool
	mayBeRepeated bool // Another attempt may have released the lock.
}

// release sends a release with the settings in q.
func (h *holder) release(ctx context.Context, q request, out any) error {
	q.method, q.params, q.attempts = "lock.release", params{"name": data(h.name), "owner": h.owner}, &h.attempts
	_, err := h.client.call(ctx, q, out)
	return err
}

func (h *holder) keepAlive(ctx context.Context) (time.Time, error) {
	p := params{"name": data(h.name), "token": h.token}
	q := request{method: "lock.keepalive", params: p, timeout: shorter(h.ttl/2, h.client.config.Timeout)}
	return h.client.call(ctx, q, &struct{}{})
}

// verify reports whether the cluster confirms the hold, and ends the hold if the cluster denies it.
func (h *holder) verify(ctx context.Context) bool {
	_, err := h.keepAlive(ctx)
	if errors.Is(err, ErrFenced) {
		h.end(err)
	}
	return err == nil
}

func (h *holder) renew(confirmed time.Time) {
	for {
		sleepUntil(h.life, confirmed.Add(h.ttl/3))
		if h.Reason() != nil {
			return
		}
		sent, err := h.keepAlive(h.life)
		h.checkExpiry()
		if !h.client.outlasts(err) && err != nil {
			h.end(err)
		}
		h.mutex.Lock()
		h.failure = err
		h.mutex.Unlock()
		if err == nil {
			end := sent.Add(h.ttl)
			h.until.Store(&end)
			confirmed = sent
		}
	}
}

// checkExpiry ends a lock whose lease can have ended, and returns that time.
func (h *holder) checkExpiry() time.Time {
	h.mutex.Lock()
	end, failure := *h.until.Load(), h.failure
	h.mutex.Unlock()
	if h.expires && until(end) <= 0 {
		if failure != nil {
			h.end(fmt.Errorf("%w; the last one got %v", ErrExpired, failure))
		} else {
			h.end(fmt.Errorf("%w; the process may have been paused or suspended", ErrExpired))
		}
	}
	return end
}

// end is the only place where a hold ends. The first reason counts, and end reports whether this is it.
func (h *holder) end(reason error) (isFirst bool) {
	h.mutex.Lock()
	isFirst = h.reason == nil
	if isFirst { // All this precedes the log line, which may block.
		h.reason = reason
		if reason != ErrReleased {
			h.client.holds.noteLoss(h)
		}
		for cancel, endsWithRelease := range h.contexts {
			if endsWithRelease || reason != ErrReleased {
				(*cancel)()
			}
		}
		h.cancel()
	}
	h.mutex.Unlock()
	if isFirst {
		h.unbind()
		if reason != ErrReleased {
			h.client.config.warn("lost the lock %q with token %d: %v", h.name, h.token, reason)
		}
		close(h.logged)
	}
	return isFirst
}

func (h *holder) held() held { return held{data(h.name), h.token} }

// fencedError returns ErrFenced for a hold that has ended. cause is the error of the request's context, or nil.
func (h *holder) fencedError(cause error) *Error {
	format := "the lock %q with token %d was lost; release it, and then acquire it again"
	if h.Reason() == ErrReleased {
		format = "the lock %q with token %d was released; acquire it again"
	}
	return &Error{Code: "FENCED", Message: fmt.Sprintf(format, h.name, h.token), cause: cause}
}

// Token returns the fencing token.
func (h *holder) Token() int64 { return h.token }

// Lost returns a channel that is closed once the lock or lease is lost or released.
func (h *holder) Lost() <-chan struct{} { return h.life.Done() }

// Context returns a context that is canceled when Lost is closed, or an outer lock is lost. That
// of a Lock has the values of the context that acquired the lock, but not its deadline. Calls
// with it, or with one that derives from it, carry the lock's token and end with the lock.
func (h *holder) Context() context.Context { return h.ctx }

// Err returns nil while the lock or lease is held, and then an error that is ErrFenced.
func (h *holder) Err() error {
	if h.Reason() == nil {
		return nil
	}
	return h.fencedError(nil)
}

// Reason returns nil while the lock or lease is held, and then why it ended: ErrReleased,
// ErrExpired, or a node's refusal, such as ErrFenced or ErrDenied. Use errors.Is.
func (h *holder) Reason() error {
	h.checkExpiry() // After a pause of the process, no timer may have fired yet.
	h.mutex.Lock()
	defer h.mutex.Unlock()
	return h.reason
}

// Release releases the lock or lease. If a lock was lost before, the error is ErrLockLost. After
// another error, it expires after its TTL instead. Release takes no context, so that it also works
// after the caller's context has ended.
func (h *holder) Release() error { return h.ReleaseContext(context.Background()) }

// ReleaseContext is like Release, but gives up when ctx ends. The renewals end in any case. Of a
// context that carries a lock, only the deadline counts.
func (h *holder) ReleaseContext(ctx context.Context) error {
	if len(enclosuresOf(ctx)) > 0 { // This release may cancel it, and so may the loss of a lock.
		deadline, _ := ctx.Deadline()
		limited, cancel := context.WithDeadline(context.Background(), firstOf(deadline, time.Now().Add(never)))
		defer cancel()
		ctx = limited
	}
	h.checkExpiry()
	isFirst := h.end(ErrReleased)
	h.client.holds.remove(h)
	var result releaseReply
	var failure *Error
	err := h.release(ctx, request{write: true}, &result)
	if errors.As(err, &failure) {
		failure.unknown = failure.unknown || failure.unavailable || failure.cause != nil
		h.client.config.warn("cannot release the lock %q, so it expires after its TTL: %v", h.name, err)
	}
	select {
	case <-h.logged: // The program may exit next.
	case <-ctx.Done():
	}
	wasGone := isFirst && result.Released != nil && !*result.Released && !result.mayBeRepeated
	if h.expires && (wasGone || h.Reason() != ErrReleased) {
		return &Error{Code: "LOCK_LOST", unknown: true, Message: fmt.Sprintf("the lock %q with token %d was lost before "+
			"its release, so its work may be incomplete; check what was written before you repeat it", h.name, h.token)}
	}
	return err
}

// Bind puts the lock on an existing context. The result has the deadline of ctx, and the values and
// tokens of both ctx and the lock's Context, and ends with either. Call cancel once the work is done.
func (l *Lock) Bind(ctx context.Context) (bound context.Context, cancel context.CancelFunc) {
	return enclose(withValues{ctx, l.ctx}, joined(enclosuresOf(l.ctx), enclosuresOf(ctx)))
}

// Lease returns the same hold as a Lease, whose keys are deleted when the lock ends.
func (l *Lock) Lease() *Lease { return &Lease{l.holder} }

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (l *Lock) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	if err := l.Err(); err != nil {
		return TxnResult{}, err
	}
	result, hasEnded, err := l.client.Fence(l.name, l.token).run(ctx, compares, then)
	if hasEnded {
		l.end(err)
		return result, l.Err()
	}
	return result, err
}

// Update is like Client.Update while the lock is held, or fails with ErrFenced.
func (l *Lock) Update(ctx context.Context, keys []string, change func(values map[string]string) error) error {
	return l.client.update(ctx, keys, change, l.Txn)
}

// Get reads a key while the lock is held, or fails with ErrFenced or ErrNotFound. No former
// holder can write the key afterwards.
func (l *Lock) Get(ctx context.Context, key string) (Item, error) {
	result, err := l.Txn(ctx, nil, OpGet(key))
	return itemOf(key, result, err)
}

// Put sets a key while the lock is held, or fails with ErrFenced.
func (l *Lock) Put(ctx context.Context, key, value string) error {
	_, err := l.Txn(ctx, nil, OpPut(key, value))
	return err
}

// Delete deletes a key while the lock is held, or fails with ErrFenced.
func (l *Lock) Delete(ctx context.Context, key string) error {
	_, err := l.Txn(ctx, nil, OpDelete(key))
	return err
}

// Put sets a key that has the lease's {tag} or name, and returns its revision.
func (l *Lease) Put(ctx context.Context, key, value string) (int64, error) {
	rev, err := l.client.Put(ctx, key, value, func(p params) { p["lease"] = l.held() })
	if errors.Is(err, ErrFenced) && !l.verify(ctx) && l.Err() != nil { // Otherwise an enclosing lock has ended.
		return 0, l.Err()
	}
	return rev, err
}

package kvd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
)

// lockPoll is the longest time that one node holds a waiting acquire.
const lockPoll = 5 * time.Second

// holder acquires a lock, and renews it until it is lost or released.
type holder struct {
	client  *Client
	name    string
	owner   string
	token   int64
	ttl     time.Duration
	expires bool            // It is lost when no keepalive was confirmed for ttl.
	ctx     context.Context // Is canceled once the lock is lost.
	cancel  context.CancelFunc

	mutex   sync.Mutex
	attempt int64 // -1: the cluster refuses this machine's clock.
	until   time.Time
	timer   *time.Timer
}

// Lock is a held lock, semaphore permit or leadership. It is reported lost no later than
// its lease can have ended, even if no node responds.
type Lock struct{ *holder }

// Lease is a lease for keys, which are deleted when it ends. It is renewed through any
// outage, and reported lost when the cluster refuses a renewal.
type Lease struct{ *holder }

// Lock waits for a lock until ctx ends. Once it is held, ctx has no effect on it.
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
	if _, err := c.call(ctx, request{method: "election.leader", params: params{"name": data(name)}}, &r); err != nil {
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
	h.owner = randomID()
	sent, err := h.acquire(ctx, method, p)
	if err != nil {
		// A request without a response may have been granted.
		_ = h.release(shorter(h.client.config.Timeout, time.Second))
		return err
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	if h.expires {
		h.until = sent.Add(h.ttl)
		h.timer = time.AfterFunc(time.Until(h.until), h.cancel)
	}
	go h.renew(sent)
	return nil
}

func (h *holder) nextAttempt(p params) {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.attempt < 0 {
		return
	}
	h.attempt++
	if now := time.Now().UnixMicro(); now > h.attempt {
		h.attempt = now
	}
	p["attempt"] = h.attempt
}

func (h *holder) acquire(ctx context.Context, method string, p params) (time.Time, error) {
	p["name"], p["owner"], p["ttl_ms"] = data(h.name), h.owner, milliseconds(h.ttl)
	if host, err := os.Hostname(); err == nil && p["value"] == nil {
		p["value"] = fmt.Sprintf("%s:%d", host, os.Getpid()) // For kvctl locks.
	}
	q := request{method: method, params: p, prepare: h.nextAttempt}
	if p["wait_ms"] == nil {
		// A request that ends before its wait_ms keeps the place in the queue.
		q.wait = shorter(h.ttl/3, lockPoll)
		p["wait_ms"], p["deadline_ms"] = milliseconds(24*time.Hour), milliseconds(q.wait)
	}
	for hasAnswer := false; ; {
		var r struct {
			Acquired bool
			Token    int64
		}
		var failure *Error
		sent, err := h.client.call(ctx, q, &r)
		switch {
		case err == nil && r.Acquired:
			h.token = r.Token
			return sent, nil
		case err == nil && q.wait > 0:
			hasAnswer = true
		case err == nil:
			return sent, &Error{Code: "LOCKED", Message: fmt.Sprintf("%q is held by another client", h.name)}
		case errors.As(err, &failure) && failure.Code == "SESSION_EXPIRED" && h.attempt >= 0:
			h.attempt = -1 // The owner is unique anyway.
		case !hasAnswer || !errors.Is(err, ErrUnavailable):
			return sent, err
		}
	}
}

func (h *holder) release(timeout time.Duration) error {
	p := params{"name": data(h.name), "owner": h.owner}
	q := request{method: "lock.release", params: p, timeout: timeout, prepare: h.nextAttempt}
	_, err := h.client.call(context.Background(), q, &struct{}{})
	return err
}

func (h *holder) keepalive(ctx context.Context) (time.Time, error) {
	p := params{"name": data(h.name), "token": h.token}
	timeout := shorter(h.ttl/2, h.client.config.Timeout)
	return h.client.call(ctx, request{method: "lock.keepalive", params: p, timeout: timeout}, &struct{}{})
}

func (h *holder) renew(confirmed time.Time) {
	defer h.cancel()
	for {
		sleep(h.ctx, time.Until(confirmed.Add(h.ttl/3)))
		if h.Err() != nil {
			return
		}
		sent, err := h.keepalive(h.ctx)
		if errors.Is(err, ErrUnavailable) {
			continue
		}
		if err != nil || h.Err() != nil {
			return
		}
		if confirmed = sent; h.expires {
			h.mutex.Lock()
			h.until = sent.Add(h.ttl)
			h.timer.Reset(time.Until(h.until))
			h.mutex.Unlock()
		}
	}
}

func (h *holder) held() []any { return []any{data(h.name), h.token} }

// Token returns the fencing token.
func (h *holder) Token() int64 { return h.token }

// Lost returns a channel that is closed once the lock or lease is lost or released.
func (h *holder) Lost() <-chan struct{} { return h.ctx.Done() }

// Context returns a context that is canceled when Lost is closed.
func (h *holder) Context() context.Context { return h.ctx }

// Err returns nil while the lock or lease is held, and then an error that is ErrFenced.
func (h *holder) Err() error {
	h.mutex.Lock()
	defer h.mutex.Unlock()
	if h.expires && !time.Now().Before(h.until) {
		h.cancel() // After a pause of the process, the timer may not have fired yet.
	}
	if h.ctx.Err() == nil {
		return nil
	}
	return &Error{Code: "FENCED", Message: fmt.Sprintf("%q is no longer held with token %d", h.name, h.token)}
}

// Release releases the lock or lease. After an error, it expires after its TTL instead.
// It takes no context, so that it also works after the caller's context has ended.
func (h *holder) Release() error {
	h.cancel()
	var failure *Error
	err := h.release(0)
	if errors.As(err, &failure) && failure.unavailable {
		failure.unknown = true
	}
	return err
}

// Txn runs a transaction while the lock is held, or fails with ErrFenced.
func (l *Lock) Txn(ctx context.Context, compares []Compare, then ...Op) (TxnResult, error) {
	if err := l.Err(); err != nil {
		return TxnResult{}, err
	}
	isHeld := Compare{"lock", data(l.name), "=", l.token}
	result, err := l.client.Txn(ctx, Txn{If: append([]Compare{isHeld}, compares...), Then: then})
	if err != nil || result.Succeeded {
		return result, err
	}
	if len(compares) > 0 {
		// If the lock is still held, the caller's comparison was false.
		if _, err = l.keepalive(ctx); !errors.Is(err, ErrFenced) {
			return result, err
		}
	}
	l.cancel()
	return result, l.Err()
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
	return l.client.Put(ctx, key, value, func(p params) { p["lease"] = l.held() })
}

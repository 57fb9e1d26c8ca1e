package kvd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
)

// queueing answers like a node whose lock another client holds.
func queueing(_ string, p params) (int, string) {
	time.Sleep(durationOf(p["deadline_ms"]) / 2)
	return 200, `{"place":1}`
}

// failing returns a node that queues its first waiter, and then behaves like later.
func failing(later node) node {
	var count atomic.Int64
	return func(method string, p params) (int, string) {
		if count.Add(1) == 1 {
			return queueing(method, p)
		}
		return later(method, p)
	}
}

func TestEndedWaitSaysWhetherTheLockWasHeld(t *testing.T) {
	t.Parallel()
	leaderless := func(string, params) (int, string) { return refuse(503, "NO_LEADER", "") }
	waits := []func(*Client, context.Context) error{
		func(c *Client, ctx context.Context) error { _, err := c.Lock(ctx, "l", time.Hour); return err },
		func(c *Client, ctx context.Context) error { _, err := c.Semaphore(ctx, "l", 2, time.Hour); return err },
		func(c *Client, ctx context.Context) error { _, err := c.Campaign(ctx, "l", "", time.Hour); return err },
		func(c *Client, ctx context.Context) error { _, err := c.Lease(ctx, "l", time.Hour); return err },
	}
	parallel(len(waits), func(w int) {
		nodes := []node{queueing, silent, leaderless, failing(silent), failing(leaderless)}
		parallel(len(nodes), func(n int) {
			c := fake(t, func(method string, p params) (int, string) {
				if method == "lock.release" { // Otherwise it would continue for a minute.
					return 200, "{}"
				}
				return nodes[n](method, p)
			})
			err := waits[w](c, within(t, 3*time.Second))
			want(t, errors.Unwrap(err) == context.DeadlineExceeded, true)
			want(t, err, ErrNotApplied)
			want(t, [2]bool{errors.Is(err, ErrLocked), errors.Is(err, ErrUnavailable)}, [2]bool{n == 0, n != 0})
		})
	})
}

func TestCanceledWaitClaimsOnlyWhatItHasSeen(t *testing.T) {
	for _, answers := range []int64{0, 1} {
		answers := answers
		ctx, cancel := context.WithCancel(ctx)
		var count atomic.Int64
		_, err := fake(t, func(method string, _ params) (int, string) {
			if method == "lock.acquire" && count.Add(1) > answers {
				cancel()
				return 0, ""
			}
			return 200, `{"place":1}`
		}).Lock(ctx, "l", time.Hour)
		cancel()
		want(t, err, context.Canceled)
		want(t, [2]bool{errors.Is(err, ErrLocked), errors.Is(err, ErrUnavailable)}, [2]bool{answers == 1, false})
	}
}

func TestWaitThatNeverBeganClaimsNothing(t *testing.T) {
	_, err := fake(t, serving).Lock(within(t, -1), "l", time.Hour)
	want(t, err, context.DeadlineExceeded)
	want(t, err, ErrNotApplied)
	want(t, errors.Is(err, ErrLocked) || errors.Is(err, ErrUnavailable), false)
}

// The client's timeout alone would allow the silent node 20 s.
func TestWaiterLeavesASilentNodeWithinItsTTL(t *testing.T) {
	t.Parallel()
	const ttl = 6 * time.Second
	c, began := fake(t, silent, serving), time.Now()
	lock := must(c.Lock(ctx, "l", ttl))
	want(t, time.Since(began) < ttl, true)
	want(t, lock.Release(), nil)
}

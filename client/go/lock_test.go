package kvd

import (
	"context"
	"errors"
	"fmt"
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

func TestALostLockStopsWritesWithoutATokenUntilItsRelease(t *testing.T) {
	c := fake(t, granting(func(_ string, p params) (int, string) {
		return 200, fmt.Sprintf(`{"found":true,"succeeded":true,"results":%s}`, map[bool]string{true: "[]", false: "[{}]"}[p["then"] == nil])
	}))
	t.Setenv("KVCTL_FENCE", "deploy:99")
	outer, other := must(c.Lock(ctx, "outer", time.Hour)), must(c.Lock(ctx, "other", time.Hour))
	lease := must(c.Lease(ctx, "lease", time.Hour))
	want(t, put(ctx, c), nil)
	lost := must(c.Lock(outer.Context(), "lost", 20*time.Second))
	suspend(t, 20*time.Second) // No timer has fired yet.
	refused := func() []error {
		return []error{put(ctx, c), put(ctx, c.Session("")), put(outer.Context(), c), outer.Put(ctx, "k", ""),
			errorOnly(c.DeletePrefix(ctx, "k")), c.Fence("deploy", 99).Put(ctx, "k", ""),
			c.Call(ctx, "kv.put", params{"key": "k", "fence": []any{"deploy", 99}}, nil)}
	}
	for _, err := range refused() {
		want(t, errors.Is(err, ErrFenced) && errors.Is(err, ErrNotApplied), true)
		says(t, err, `"lost"`, "release")
	}
	want(t, put(other.Context(), c), nil)
	want(t, other.Put(ctx, "k", ""), nil)
	want(t, put(ctx, c.Unfenced()), nil)
	want(t, errorOnly(c.Get(ctx, "k")), nil)
	want(t, errorOnly(lease.Put(ctx, "k", "")), nil)
	want(t, errorOnly(c.Txn(ctx, Txn{Then: []Op{OpPutLeased("k", "", lease)}})), nil)
	want(t, errorOnly(c.Txn(ctx, Txn{Then: []Op{OpPut("k", "")}, Else: []Op{OpPutLeased("k", "", lease)}})), ErrFenced)
	t.Setenv("KVCTL_FENCE", "")
	want(t, put(ctx, c), ErrFenced)

	want(t, lost.Release(), ErrLockLost)
	lease.end(ErrExpired)
	want(t, fmt.Sprint(refused()), fmt.Sprint(make([]error, 7)))
	want(t, lease.Release(), nil)
}

func TestALossStopsTheRetriesOfAWrite(t *testing.T) {
	for body, outcome := range map[string]error{"not_done": ErrFenced, "unknown": ErrUnknown} {
		body := fmt.Sprintf(`{"error":"TIMEOUT","outcome":%q}`, body)
		var lock atomic.Pointer[Lock]
		var attempts atomic.Int64
		c := fake(t, granting(func(string, params) (int, string) {
			if attempts.Add(1) > 1 {
				return 200, "{}"
			}
			lock.Load().end(ErrExpired)
			return 503, body
		}))
		lock.Store(must(c.Lock(ctx, "l", time.Hour)))
		err := put(ctx, c)
		want(t, err, outcome)
		says(t, err, `"k"`, `"l"`)
		want(t, attempts.Load(), int64(1))
	}
}

func wantLoss(t *testing.T, err error) {
	t.Helper()
	for target, matches := range map[error]bool{ErrLockLost: true, ErrFenced: true, ErrUnknown: true, ErrNotApplied: false} {
		want(t, fmt.Sprint(target, errors.Is(err, target)), fmt.Sprint(target, matches))
	}
}

func TestReleaseReportsALossThatOnlyTheClusterKnows(t *testing.T) {
	c, p := cluster(t)
	former := must(c.Lock(ctx, p, time.Hour))
	must(0, c.Call(ctx, "lock.revoke", params{"name": p, "token": former.Token()}, nil))
	successor := must(c.Lock(ctx, p, time.Hour))
	wantLoss(t, former.Release())
	want(t, successor.Put(ctx, p, ""), nil)
	want(t, successor.Release(), nil)
	want(t, successor.Release(), nil) // A deferred release often follows an explicit one.
}

func TestRepeatedReleaseIsNoLoss(t *testing.T) {
	c := fake(t, func(method string, _ params) (int, string) {
		return 200, map[string]string{"lock.acquire": granted, "lock.release": "{"}[method]
	}, func(string, params) (int, string) { return 200, `{"released":false}` })
	want(t, must(c.Lock(ctx, "l", time.Hour)).Release(), nil)
}
